import { expect } from "chai";
import { overlayKind } from "../../cluster/definition/kinds/overlay.ts";
import { formatPrefix } from "../../lib/address.ts";
import { messageOf } from "../../lib/error.ts";
import { restAtFullLevel } from "../support/level.ts";
import { SEED } from "../support/seed.ts";
import { FIRST_SECRET } from "./operations/replica.ts";
import { Scenario } from "./operations/scenario.ts";

const STEPS = 20;

async function startCluster(seed: number): Promise<Scenario> {
  const scenario = new Scenario(seed);
  for (const through of [undefined, "n1", "n1"]) await scenario.join(through);
  return scenario;
}

async function runRandomStep(scenario: Scenario): Promise<void> {
  const { random } = scenario.network;
  const running = scenario.running();
  const pickNode = (): string => running[Math.floor(random() * running.length)] ?? "";
  const id = pickNode();
  const steps = [
    () => scenario.join(id),
    () => scenario.promote(id),
    () => scenario.rotate(id),
    () => scenario.changePools(id),
    () => scenario.reboot(id),
    () => scenario.interrupt(id, pickNode(), pickNode()),
    () => (running.length > 2 ? scenario.powerOff(id) : scenario.changePools(id)),
    () => scenario.partition(running.filter(() => random() < 0.4)),
    () => scenario.wait30Days(),
  ];
  await steps[Math.floor(random() * steps.length)]?.();
}

restAtFullLevel();

describe("promotions, partitions, secret rotations and long absences", () => {
  it("lose nothing, and allocate no subnet twice in a 30-day partition", async () => {
    const scenario = await startCluster(SEED);
    await scenario.partition(["n1"]);
    await scenario.promote("n2");
    for (const id of ["n1", "n2"]) await scenario.join(id);
    for (const id of ["n1", "n3"]) await scenario.changePools(id);
    await scenario.rotate("n3");
    await scenario.wait30Days();
    for (const id of scenario.running()) await scenario.powerOff(id);
    expect(await scenario.recoverAndVerify()).to.equal(0);
    expect(scenario.agent("n1").masters.role).to.equal("agent");
    expect(scenario.agent("n1").keyring.primary).not.to.equal(FIRST_SECRET);
  });

  for (const creators of [
    ["n1", "n2"],
    ["n2", "n1"],
  ]) {
    it(`keep a new node's other subnets if ${creators.join(" and then ")} create a network of the same name`, async () => {
      const scenario = await startCluster(SEED);
      const { time } = scenario.network;
      await scenario.partition(["n1"]);
      await scenario.promote("n2");
      for (const id of ["n1", "n2"]) await scenario.join(id);
      const create = async (id: string, name: string, subnet: string): Promise<void> => {
        const { definition, host } = scenario.agent(id);
        Object.assign(host, { clockSkewMs: 0 });
        await definition.changes.open({ tried: "create", force: false }).store("network", () => {
          definition.put(overlayKind, name, { spec: { subnet, prefix: 24, enabled: true } });
          return [name];
        });
        await time.run(10_000);
      };
      for (const id of creators) await create(id, "same", `10.${id === "n1" ? 201 : 202}.0.0/16`);
      await create("n1", "left", "10.203.0.0/16");
      const readSubnet = (holder: string, id: string) =>
        scenario.agent(holder).masters.leader()?.registry.records.get(id)?.subnets.get("left");
      const before = readSubnet("n1", "n4");
      expect(await scenario.recoverAndVerify()).to.equal(0);
      expect(scenario.agent("n2").masters.report().conflicts).to.deep.equal([]);
      const winner = creators[1] === "n1" ? "10.201." : "10.202.";
      for (const { subnets } of scenario.agent("n3").masters.allocatedNodes().values())
        expect(formatPrefix(subnets.get("same")?.v4 ?? expect.fail("no subnet"))).to.include(winner);
      expect(readSubnet("n2", "n4")).to.deep.equal(before).and.not.equal(undefined);
    });
  }

  it("make a removed master step down, and keep it out after a reboot and 30 days", async () => {
    const scenario = await startCluster(SEED);
    const { time } = scenario.network;
    await time.complete(scenario.agent("n2").trust.commands.remove("n1"));
    await time.run(60_000);
    expect(scenario.agent("n1").masters.leader()).to.equal(undefined);
    await scenario.promote("n3");
    await scenario.reboot("n1");
    await scenario.wait30Days();
    const { masters, keyring } = scenario.agent("n1");
    expect([masters.role, keyring.newest]).to.deep.equal(["agent", FIRST_SECRET]);
    expect(await time.complete(masters.commands.promote("n1").catch(messageOf))).to.include("was removed");
    expect(scenario.agent("n2").member.isAlive("n1")).to.equal(false);
    expect([...scenario.agent("n2").masters.allocatedNodes().keys()]).to.have.members(["n2", "n3"]);
  });

  for (let seed = SEED; seed < SEED + 60; seed += 1) {
    it(`lose nothing and report every duplicate subnet in a random order (seed ${seed})`, async () => {
      const scenario = await startCluster(seed);
      for (let step = 0; step < STEPS; step += 1) await runRandomStep(scenario);
      await scenario.recoverAndVerify();
    });
  }
});
