import { expect } from "chai";
import { byLevel } from "../support/level.ts";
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
  const id = running[Math.floor(random() * running.length)] ?? "";
  const steps = [
    () => scenario.join(id),
    () => scenario.promote(id),
    () => scenario.rotate(id),
    () => scenario.changePools(id),
    () => scenario.reboot(id),
    () => (running.length > 2 ? scenario.powerOff(id) : scenario.changePools(id)),
    () => scenario.partition(running.filter(() => random() < 0.4)),
    () => scenario.wait30Days(),
  ];
  await steps[Math.floor(random() * steps.length)]?.();
}

describe("promotions, partitions, secret rotations and long absences", () => {
  it("lose nothing, and report the subnet that both sides of a 30-day partition allocated", async () => {
    const scenario = await startCluster(SEED);
    await scenario.partition(["n1"]);
    await scenario.promote("n2");
    for (const id of ["n1", "n2"]) await scenario.join(id);
    for (const id of ["n1", "n3"]) await scenario.changePools(id);
    await scenario.rotate("n3");
    await scenario.wait30Days();
    for (const id of scenario.running()) await scenario.powerOff(id);
    expect(await scenario.recoverAndVerify()).to.equal(1);
    expect(scenario.agent("n1").masters.role).to.equal("agent");
    expect(scenario.agent("n1").keyring.primary).not.to.equal(FIRST_SECRET);
  });

  for (let seed = SEED; seed < SEED + byLevel(4, 60); seed += 1) {
    it(`lose nothing and report every duplicate subnet in a random order (seed ${seed})`, async () => {
      const scenario = await startCluster(seed);
      for (let step = 0; step < STEPS; step += 1) await runRandomStep(scenario);
      await scenario.recoverAndVerify();
    });
  }
});
