import { expect } from "chai";
import { serializeBackup } from "../../cluster/allocation/backup.ts";
import { createBackup } from "../../cluster/backup/create.ts";
import { formatClusterBackup, parseClusterBackup } from "../../cluster/backup/format.ts";
import { planRestore } from "../../cluster/backup/restore.ts";
import { contactKind } from "../../cluster/definition/kinds/contact.ts";
import { overlayKind } from "../../cluster/definition/kinds/overlay.ts";
import { settingKind } from "../../cluster/definition/kinds/setting.ts";
import { heldAllocations } from "../../cluster/masters/records.ts";
import { replaceDurably } from "../../lib/storage/durable.ts";
import { PolicyStore } from "../../policy/agent/policy-store.ts";
import { parsePolicy } from "../../policy/document.ts";
import { SEED } from "../support/seed.ts";
import { type Agent, SECRET_FILE, startAgent } from "./operations/agent.ts";
import { Network } from "./operations/network.ts";
import { FIRST_SECRET } from "./operations/replica.ts";
import { Scenario } from "./operations/scenario.ts";

const FUTURE_RECORD = { kind: "future", key: "k", rank: [], version: 1, author: "n1", value: "kept" };

function restore({ definition, member }: Agent, text: string) {
  const plan = planRestore(parseClusterBackup(Buffer.from(text), "backup"), definition, member.view.snapshot());
  definition.merge(plan.records);
  return plan.summary;
}

describe("restoring a backup into a running cluster", () => {
  let scenario: Scenario;
  let original: Agent;
  const backups = { current: "", released: "" };

  beforeEach(async () => {
    scenario = new Scenario(SEED);
    await scenario.join();
    original = scenario.agent("n1");
    original.definition.put(overlayKind, "red", { spec: { subnet: "10.64.0.0/16", prefix: 24 } });
    original.definition.merge([FUTURE_RECORD]);
    await scenario.network.time.complete(original.pools.write("web", "old"));
    for (const through of ["n1", "n2"]) await scenario.join(through);
    const backup = createBackup(original.definition, original.member.view.snapshot()) ?? expect.fail("no backup");
    backups.current = formatClusterBackup(backup);
    backups.released = serializeBackup(backup.allocations);
  });

  for (const format of ["current", "released"] as const) {
    it(`gives reinstalled hosts their subnets from a backup in the ${format} format`, async () => {
      const network = new Network(SEED);
      const hosts = [1, 2, 3].map((number) => Object.assign(network.addHost(), { id: `new-${number}` }));
      const start = async (index: number): Promise<Agent> => {
        const host = hosts[index] ?? expect.fail("no host");
        await replaceDurably(host.disk.files(), SECRET_FILE, FIRST_SECRET);
        const agent = await startAgent(network, host, hosts.slice(0, index));
        await network.time.run(10_000);
        return agent;
      };
      expect(restore(await start(0), backups[format])).to.deep.include({ nodes: 3, skipped: [] });
      await start(2);
      const last = await start(1);
      const allocations = ({ definition }: Agent) => heldAllocations(definition).map(({ id: _, ...rest }) => rest);
      expect(allocations(last)).to.have.deep.members(allocations(original));
      expect([...last.member.view.snapshot().assignments.keys()]).to.have.members(hosts.map(({ id }) => id));
      expect(last.definition.record({ name: "future" }, "k")?.value).to.equal(
        format === "current" ? "kept" : undefined,
      );
    });
  }

  it("keeps a rebuilt cluster's later changes if the restore is repeated", async () => {
    for (let value = 1300; value <= 1400; value += 1) original.definition.put(settingKind, "overlay_mtu", { value });
    const backup = createBackup(original.definition, original.member.view.snapshot()) ?? expect.fail("no backup");
    const network = new Network(SEED);
    const host = Object.assign(network.addHost(), { id: "new" });
    await replaceDurably(host.disk.files(), SECRET_FILE, FIRST_SECRET);
    const rebuilt = await startAgent(network, host, []);
    await network.time.run(10_000);
    restore(rebuilt, formatClusterBackup(backup));
    expect(rebuilt.definition.get(settingKind, "overlay_mtu")).to.deep.equal({ value: 1400 });
    rebuilt.definition.put(settingKind, "overlay_mtu", { value: 1280 });
    const { skipped } = restore(rebuilt, formatClusterBackup(backup));
    expect(skipped.map(({ object }) => object)).to.deep.equal(["setting overlay_mtu"]);
    expect(rebuilt.definition.get(settingKind, "overlay_mtu")).to.deep.equal({ value: 1280 });
  });

  for (const writer of ["n1", "n2"]) {
    it(`names the policies that ${writer} has changed or removed since the backup`, () => {
      const policy = (name: string, mode = "enforce") => parsePolicy({ name, mode, tasks: { name }, ingress: [] });
      const put = ["changed", "kept", "removed"].map((name) => policy(name));
      new PolicyStore(original.definition).write({ put, remove: [] });
      const backup = createBackup(original.definition, original.member.view.snapshot()) ?? expect.fail("no backup");
      const agent = scenario.agent(writer);
      agent.definition.merge(original.definition.records());
      const store = new PolicyStore(agent.definition);
      store.write({ put: [policy("changed", "audit"), policy("new")], remove: ["removed"] });
      const { skipped } = restore(agent, formatClusterBackup(backup));
      expect(skipped.map(({ object }) => object)).to.deep.equal(["policy changed", "policy removed"]);
      expect(store.names()).to.deep.equal(["changed", "kept", "new"]);
    });
  }

  it("keeps and lists the changes made after the backup", async () => {
    await scenario.network.time.complete(original.pools.write("web", "new"));
    await scenario.powerOff("n3");
    await scenario.network.time.run(10_000);
    await scenario.network.time.complete(original.masters.commands.forget(["n3"]));
    expect(original.definition.get(contactKind, "n3")).to.equal(undefined);
    expect(restore(original, backups.current).skipped.map(({ object }) => object)).to.deep.equal([
      "pool web",
      "node n3",
    ]);
    expect(original.pools.latest().get("web")?.document).to.equal("new");
  });
});
