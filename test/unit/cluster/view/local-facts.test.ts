import { expect } from "chai";
import { LocalFacts } from "../../../../cluster/view/local-facts.ts";
import { decodeSnapshot, encodeSnapshot } from "../../../../gossip/snapshot.ts";
import { keyOfTask } from "../../../../inventory/task.ts";
import { sampleTask } from "../../../support/cluster/facts.ts";

const QUIET = { debug: () => {}, info: () => {}, warn: () => {}, error: () => {} };
const clock = { now: () => 1_800_000_000_000 };

function facts(previousState?: LocalFacts): LocalFacts {
  const state = previousState && decodeSnapshot(encodeSnapshot(previousState.state()), "test");
  return new LocalFacts({ id: "n1", previousState: state, clock, log: QUIET });
}

function publish({ publisher }: LocalFacts, ...ids: readonly string[]): void {
  for (const id of ids) {
    const body = sampleTask({ id });
    publisher.workloads.putTask(keyOfTask(body), body);
  }
  publisher.flush();
}

const tasksOf = ({ view }: LocalFacts) =>
  [...view.snapshot().inventory.registrations.values()].map(({ body }) => body.id).sort();

describe("LocalFacts", () => {
  it("applies writes and withdrawals to the view immediately", () => {
    const own = facts();
    publish(own, "a", "b");
    expect(tasksOf(own)).to.deep.equal(["a", "b"]);
    own.publisher.workloads.removeTask(keyOfTask(sampleTask({ id: "a" })));
    own.publisher.flush();
    expect(tasksOf(own)).to.deep.equal(["b"]);
  });

  it("restores facts after a restart, then withdraws any that were not republished", () => {
    const before = facts();
    publish(before, "a", "b", "c");
    publish(before, "a");
    const after = facts(before);
    expect(tasksOf(after)).to.deep.equal(["a", "b", "c"]);
    publish(after, "b", "d");
    after.withdrawStale(["node"]);
    expect(tasksOf(after)).to.deep.equal(["a", "b", "c", "d"]);
    after.withdrawStale(["workload"]);
    expect(tasksOf(after)).to.deep.equal(["b", "d"]);
    expect(tasksOf(facts(after))).to.deep.equal(["b", "d"]);
  });
});
