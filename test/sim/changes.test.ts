import { expect } from "chai";
import { register } from "../../cluster/allocation/register.ts";
import { buildRegistry, createDraft } from "../../cluster/allocation/registry.ts";
import { serializeNetwork } from "../../cluster/allocation/stored.ts";
import { listVoters } from "../../cluster/definition/changes/majority.ts";
import { listConflicts } from "../../cluster/definition/changes/objects.ts";
import { ACTIVE_NETWORK_KEY, activeNetworkKind } from "../../cluster/definition/kinds/allocation.ts";
import { contactKind } from "../../cluster/definition/kinds/contact.ts";
import { settingKind } from "../../cluster/definition/kinds/setting.ts";
import { storeAllocation } from "../../cluster/masters/records.ts";
import { messageOf } from "../../lib/error.ts";
import { byLevel } from "../support/level.ts";
import { SEED } from "../support/seed.ts";
import { TEST_LIMIT_MS } from "../support/wait.ts";
import { node, network as overlayNetwork } from "../unit/cluster/allocation/fixture.ts";
import { runHistory } from "./operations/change-history.ts";
import { Network } from "./operations/network.ts";
import { type Replica, startReplica } from "./operations/replica.ts";

const HISTORIES = byLevel(300, 10_000);

describe("operators' changes", () => {
  async function runHistories(count: number, recordsChanges: boolean): Promise<string[]> {
    const violations: string[] = [];
    for (let seed = SEED; seed < SEED + count; seed++) violations.push(...(await runHistory({ seed, recordsChanges })));
    return violations;
  }

  it("are in effect, knowingly replaced or reported after partitions, crashes and clock steps", async function () {
    this.timeout(TEST_LIMIT_MS);
    expect(await runHistories(HISTORIES, true)).to.deep.equal([]);
  });

  it("are lost without change records", async () => {
    const violations = (await runHistories(100, false)).join("\n");
    for (const subject of ["setting", "binding", "policy", "pool"])
      expect(violations).to.match(new RegExp(`${subject}: .* was lost silently`));
    expect(violations).to.match(/policy: .* has overridden the last change/);
  });

  describe("on four nodes that need a majority", () => {
    let network: Network;
    let nodes: [Replica, Replica, Replica, Replica];

    /** Returns the receipt or the error message. */
    async function set({ definition }: Replica, value: string, force = false, onAdmitted = () => {}): Promise<unknown> {
      const change = definition.changes.open({ tried: "set the key", force });
      const result = change
        .admit()
        .then(async () => {
          onAdmitted();
          await change.store("setting", () => {
            definition.put(settingKind, "key", { value });
            return ["key"];
          });
          return change.confirm();
        })
        .catch(messageOf);
      await network.time.run(60_000);
      return result;
    }
    const readAll = () => nodes.map(({ definition }) => definition.get(settingKind, "key")?.value);
    const divide = (...sides: number[]): void => {
      for (const [index, { host }] of nodes.entries()) host.side = sides[index] ?? 0;
    };

    beforeEach(async () => {
      network = new Network(SEED);
      const start = () =>
        startReplica(network, Object.assign(network.addHost(), { clockSkewMs: 0 }), {
          seeds: network.hosts.slice(0, 1),
        });
      nodes = [await start(), await start(), await start(), await start()];
      const active = {
        epoch: 1,
        leader: "n1",
        network: serializeNetwork(overlayNetwork()),
        tunnel: { vni: 1, port: 1 },
      };
      nodes[0].definition.put(activeNetworkKind, ACTIVE_NETWORK_KEY, active);
      await network.time.run(5000);
    });

    it("are refused in a minority before gossip has noticed the partition, and the leader's side wins a tie", async () => {
      divide(0, 0, 1, 1);
      expect(await set(nodes[2], "minority")).to.include("reaches only 2 of 4 nodes");
      expect(await set(nodes[1], "leader")).to.deep.equal({ storedOn: ["n2", "n1"], nodes: 4, hasMajority: true });
      expect(readAll()).to.deep.equal(["leader", "leader", undefined, undefined]);
      divide(0, 1, 1, 1);
      expect(await set(nodes[0], "alone")).to.include("reaches only 1 of 4 nodes");
    });

    it("are still refused in a minority that new hosts join, and these vote once the partition has ended", async () => {
      divide(0, 1, 1, 1);
      for (let count = 0; count < 3; count++)
        await startReplica(network, Object.assign(network.addHost(), { clockSkewMs: 0 }), { seeds: [nodes[0].host] });
      await network.time.run(30_000);
      expect(await set(nodes[0], "grown")).to.include("reaches only 1 of 4 nodes");
      expect(await set(nodes[1], "majority")).to.include({ hasMajority: true });
      divide();
      await network.time.run(180_000);
      expect(listVoters(nodes[3].definition).size).to.equal(7);
    });

    const startJoiner = ({ host }: Replica, side: number) =>
      startReplica(network, Object.assign(network.addHost(), { clockSkewMs: 0, side }), { seeds: [host] });

    it("are refused by a host that was cut off before it met the cluster, and it brings no vote to a minority", async () => {
      divide(0, 0, 1, 1);
      const joiner = await startJoiner(nodes[2], 2);
      await network.time.run(60_000);
      expect(await set(joiner, "lone")).to.include("has not completed its join");
      joiner.host.side = 1;
      await network.time.run(180_000);
      expect(joiner.definition.syncState).to.equal("synced");
      expect(await set(nodes[2], "minority")).to.include("reaches only 2 of 4 nodes");
    });

    it("count a new host only once the leader has allocated its addresses, even if it claims a vote", async () => {
      const draft = createDraft(buildRegistry(overlayNetwork(), []));
      const allocate = ({ host }: Replica): void => {
        register(draft, node(host.id, host.ip), () => undefined);
        storeAllocation(nodes[0].definition, draft.records.get(host.id) ?? expect.fail(), 1);
      };
      for (const each of nodes) allocate(each);
      const [joiner, claimant] = [await startJoiner(nodes[2], 0), await startJoiner(nodes[2], 0)];
      claimant.definition.put(contactKind, claimant.host.id, claimant.host.endpoint);
      await network.time.run(30_000);
      expect(nodes[2].definition.get(contactKind, joiner.host.id)).to.equal(undefined);
      expect(listVoters(nodes[2].definition).size).to.equal(4);
      allocate(joiner);
      await network.time.run(120_000);
      expect(listVoters(nodes[2].definition).size).to.equal(5);
    });

    it("are not confirmed if the majority is lost before it has stored them", async () => {
      expect(await set(nodes[3], "late", false, () => divide(0, 0, 0, 1))).to.include("only 1 of 4 nodes have stored");
    });

    it("can be forced, and the earlier one is then a conflict on all nodes until the next change", async () => {
      divide(0, 0, 0, 1);
      for (const value of ["first", "second"])
        expect(await set(nodes[3], value, true)).to.deep.equal({ storedOn: ["n4"], nodes: 4, hasMajority: false });
      await set(nodes[0], "third");
      divide();
      await network.time.run(180_000);
      expect(readAll()).to.deep.equal(Array(4).fill("third"));
      for (const { definition } of nodes) {
        const [conflict] = listConflicts(definition);
        expect(conflict).to.include({ subject: "setting", key: "key", value: '"third"' });
        expect(conflict?.discarded.map(({ node, value }) => [node, value])).to.deep.equal([["n4", '"second"']]);
      }
      await set(nodes[2], "third");
      expect(nodes.flatMap(({ definition }) => listConflicts(definition))).to.deep.equal([]);
    });
  });
});
