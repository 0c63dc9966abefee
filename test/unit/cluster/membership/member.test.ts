import { expect } from "chai";
import { ClusterMember } from "../../../../cluster/membership/member.ts";
import { encodeFact } from "../../../../facts/codec.ts";
import { type Fact, factName } from "../../../../facts/fact.ts";
import { deriveClusterKey } from "../../../../gossip/key.ts";
import { memberRecord } from "../../../../gossip/member.ts";
import type { Message } from "../../../../gossip/message.ts";
import type { NodeState } from "../../../../gossip/state.ts";
import { systemClock } from "../../../../lib/clock.ts";
import { createJsonLog } from "../../../../lib/log.ts";
import { nodeFact, sampleTask, taskFact } from "../../../support/cluster/facts.ts";
import { seededRandom } from "../../../support/random.ts";
import { SEED } from "../../../support/seed.ts";

const random = seededRandom(SEED);

const SECRET = new Uint8Array(32).fill(7);

describe("ClusterMember", () => {
  const lines: string[] = [];

  /** Starts a member on an ephemeral port, with no peers. */
  async function start(state: NodeState | undefined, seeds: readonly string[] = []): Promise<ClusterMember> {
    const key = deriveClusterKey(SECRET, undefined);
    return await ClusterMember.start({
      id: "n1",
      address: "127.0.0.1:1",
      listen: "127.0.0.1:0",
      seeds,
      keys: { primary: key, others: [] },
      state,
      clock: systemClock,
      random,
      onChange: () => {},
      log: createJsonLog(
        "test",
        "warn",
        () => new Date(),
        (line) => lines.push(line),
      ),
    });
  }

  it("restores all saved facts immediately, including its own", async () => {
    const before = await start(undefined);
    before.publisher.put(nodeFact("n1"));
    before.publisher.put(taskFact("n1", sampleTask()));
    before.publisher.flush();
    const state = before.gossip.state();
    before.stop(false);
    const after = await start(state);
    const { nodes, inventory } = after.view.snapshot();
    after.stop(false);
    expect(lines).to.deep.equal([]);
    expect([...nodes.keys()]).to.deep.equal(["n1"]);
    expect([...inventory.registrations.values()].map(({ body }) => body)).to.deep.equal([sampleTask()]);
  });

  it("trusts a saved view without other nodes only if it has no seeds", async () => {
    const state = { savedAt: 1, generation: 1, members: [], logs: [] };
    const members = [await start(undefined), await start(state), await start(state, ["127.0.0.1:2"])];
    for (const member of members) member.stop(false);
    expect(members.map(({ savedView }) => savedView)).to.deep.equal(["none", "cluster", "own"]);
  });

  describe("with a peer that returns after an absence", () => {
    const ADDRESS = "127.0.0.1:2";
    const facts = [nodeFact("n2"), taskFact("n2", sampleTask({ observer: "node" }))];
    let member: ClusterMember;

    /** Delivers a packet from the peer and returns the number of visible tasks. */
    function receive(sender: ReturnType<typeof memberRecord>, log?: readonly Fact[]): number {
      const entries = log?.map((fact, at) => ({ key: factName(fact), version: at + 1, value: encodeFact(fact) })) ?? [];
      const range = { from: 0, to: entries.length, latest: entries.length, floor: 0 };
      const delta = { owner: "n2", generation: sender.generation, ...range, entries };
      const messages: Message[] = log === undefined ? [] : [{ type: "delta", delta }];
      member.gossip.receive("datagram", ADDRESS, { sender, messages });
      member.flush();
      return member.view.snapshot().inventory.registrations.size;
    }

    const peer = (generation: number, incarnation = 0) => memberRecord("n2", ADDRESS, generation, incarnation, "alive");

    beforeEach(async () => {
      member = await start(undefined);
      expect(receive(peer(1), facts)).to.equal(1);
    });

    afterEach(() => member.stop(false));

    const leave = () => expect(receive(memberRecord("n2", ADDRESS, 1, 0, "left"))).to.equal(0);

    it("saves the peer's facts only once the first sync has ended", async () => {
      const [early, late] = [await start(member.stateToSave(false)), await start(member.stateToSave(true))];
      for (const each of [early, late]) each.stop(false);
      const describe = ({ savedView, view }: ClusterMember) => [
        savedView,
        view.snapshot().inventory.registrations.size,
      ];
      expect([early, late].map(describe)).to.deep.equal([
        ["own", 0],
        ["cluster", 1],
      ]);
      expect(late.stateToSave(false).logs.map(({ owner }) => owner)).to.include("n2");
    });

    it("never shows the tasks of the peer's previous boot", () => {
      leave();
      const counts: number[] = [];
      member.view.subscribe((_, { workloads }) => counts.push(workloads.size));
      receive(peer(2));
      expect(member.view.snapshot().nodes.get("n2")?.liveness).to.equal("alive");
      receive(peer(3));
      receive(peer(3), [nodeFact("n2")]);
      expect(new Set(counts)).to.deep.equal(new Set([0]));
    });

    it("shows the tasks when the peer's new run confirms them, even if no fact has changed", () => {
      leave();
      expect(receive(peer(2))).to.equal(0);
      expect(receive(peer(2), facts)).to.equal(1);
    });

    it("shows the tasks immediately if the peer has not restarted", () => {
      leave();
      expect(receive(peer(1, 1))).to.equal(1);
    });

    it("keeps the tasks if the peer restarts before its absence is detected", () => {
      expect(receive(peer(2))).to.equal(1);
    });
  });
});
