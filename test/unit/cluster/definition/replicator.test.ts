import { expect } from "chai";
import { Replicator } from "../../../../cluster/definition/replicator.ts";
import type { KnownMember } from "../../../../cluster/membership/member.ts";
import { PROTOCOL } from "../../../../cluster/membership/protocol.ts";
import type { Rpc } from "../../../../cluster/rpc/rpc.ts";
import { FactView } from "../../../../facts/view.ts";
import { memoryDefinition, SILENT_LOG } from "../../../support/cluster/definition.ts";
import { nodeFact } from "../../../support/cluster/facts.ts";
import { fakeClock } from "../../../support/fake-clock.ts";
import { seededRandom } from "../../../support/random.ts";
import { SEED } from "../../../support/seed.ts";

describe("the replicator", () => {
  it("slows down if every peer of a large cluster refuses its calls", async () => {
    const [clock, view] = [fakeClock(), new FactView()];
    const members = Array.from(
      { length: 1000 },
      (_, number): KnownMember => ({ id: `n${number}`, address: "10.0.0.1:62501", status: "alive", since: 1 }),
    );
    const facts = members.map(({ id }) => nodeFact(id));
    view.apply(facts.map((fact) => ({ type: "put", fact: { ...fact, body: { ...fact.body, protocol: PROTOCOL } } })));
    const rpc = { call: () => Promise.reject(new Error("refused")), handle: () => () => {} } as unknown as Rpc;
    const replicator = new Replicator({
      definition: memoryDefinition("self"),
      rpc,
      member: { view, members: () => members, expectsOthers: () => true },
      isMembershipSettled: () => true,
      log: SILENT_LOG,
      clock,
      random: seededRandom(SEED),
    });
    await clock.advance(30_000);
    const before = replicator.exchanges.failed;
    await clock.advance(30_000);
    replicator.stop();
    // There are three rounds, each with ten retries and ten new peers.
    expect(replicator.exchanges.failed - before).to.equal(60);
  });
});
