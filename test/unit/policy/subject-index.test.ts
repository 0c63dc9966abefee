import { expect } from "chai";
import * as fc from "fast-check";
import { type Fact, factName } from "../../../facts/fact.ts";
import { type FactChange, FactView } from "../../../facts/view.ts";
import type { Task } from "../../../inventory/task.ts";
import { type SubjectDelta, SubjectIndex } from "../../../policy/subject-index.ts";
import type { IndexedSubject } from "../../../policy/subjects.ts";
import { endpointFact } from "../../support/cluster/endpoints.ts";
import { joinFacts, nodeFact, overlaysFact, sampleTask, taskFact } from "../../support/cluster/facts.ts";
import { fakeClock } from "../../support/fake-clock.ts";
import { SEED } from "../../support/seed.ts";

const put = (fact: Fact): FactChange => ({ type: "put", fact });
const remove = (fact: Fact): FactChange => ({ type: "remove", owner: fact.owner, name: factName(fact) });

function task(owner: string, id: string, addresses: readonly string[], at = 1000, rest: Partial<Task> = {}) {
  return taskFact(
    owner,
    sampleTask({ id, name: id, addresses: addresses.map((address) => ({ address })), ...rest }),
    1,
    at,
  );
}

function follow(view = new FactView("a")) {
  view.apply([put(overlaysFact("a"))]);
  const clock = fakeClock();
  const index = new SubjectIndex({ view, clock });
  const deltas: SubjectDelta[] = [];
  index.subscribe((delta) => deltas.push(delta));
  return { view, clock, index, deltas };
}

describe("subject index", () => {
  it("makes one subject per network, with the task's labels, groups and container ports", () => {
    const { view, index } = follow();
    const identity = { labels: { role: "db" }, groups: ["prod"] };
    view.apply([put(task("b", "db", ["9.0.1.6", "fd01::6", "10.255.0.6"], 1000, { identity }))]);
    expect(index.at("fd01::6")).to.deep.include({
      framework: "marathon",
      name: "db",
      node: "b",
      network: "dcos",
      addresses: ["9.0.1.6", "fd01::6"],
      ports: [{ protocol: "tcp", container: 80, name: "http", vips: ["/app:80"] }],
      ...identity,
    });
    expect(index.at("10.255.0.6")).to.deep.include({ network: "closed", ...identity });
    expect([...index.onNode("b")]).to.have.length(2);
  });

  it("gives an address to the later of two holders, and back when the later one ends", () => {
    const { view, index, deltas } = follow();
    const later = task("c", "new", ["9.0.1.6"], 2000);
    view.apply([put(later)]);
    view.apply([put(task("b", "old", ["9.0.1.6", "fd01::6"], 1000))]);
    expect(index.at("9.0.1.6")?.name).to.equal("new");
    expect(index.at("fd01::6")?.addresses).to.deep.equal(["fd01::6"]);
    view.apply([remove(later)]);
    const moved = deltas.at(-1)?.addresses.find(({ address }) => address === "9.0.1.6");
    expect([moved?.before?.name, moved?.after?.name]).to.deep.equal(["new", "old"]);
  });

  it("keeps the workloads of an unreachable node until the node is forgotten", () => {
    const { view, index, deltas } = follow();
    const container = endpointFact("b", "web", { overlay: "dcos", addresses: ["9.0.1.7"] });
    view.apply([put(task("b", "db", ["9.0.1.6"])), put(container)]);
    view.apply([{ type: "owner", owner: "b", liveness: "unreachable" }]);
    expect([...index.all()].map(({ node }) => node)).to.deep.equal(["b", "b"]);
    expect(deltas.flatMap(({ addresses }) => addresses).every(({ after }) => after !== undefined)).to.equal(true);
    view.apply([{ type: "owner", owner: "b", liveness: "forgotten" }]);
    expect([...index.all()]).to.deep.equal([]);
  });

  it("gives a Docker task's identity to the addresses that only its container lists", () => {
    const { view, index } = follow();
    const id = "ab".repeat(32);
    const networks = [
      { overlay: "dcos", addresses: ["9.0.1.6"] },
      { overlay: "closed", addresses: ["10.255.0.6"] },
    ];
    const framework = { id: "docker.b.shop", name: "shop" };
    const container = endpointFact("b", id.slice(0, 12), ...networks);
    view.apply([put(container)]);
    expect(index.at("10.255.0.6")).to.include({ kind: "container", framework: "docker" });
    view.apply(joinFacts(container, task("b", id, ["9.0.1.6"], 1, { framework, runtime: "docker" })).map(put));
    expect([...index.all()].map((each) => `${each.kind} ${each.framework}`)).to.deep.equal(["task shop", "task shop"]);
  });

  it("lets a task file describe a container of the same node, even if the container is newer", () => {
    const { view, index } = follow();
    const container = endpointFact("b", "cni.1", { overlay: "dcos", addresses: ["9.0.1.6"] });
    view.apply([put(task("b", "db", ["9.0.1.6"], 1)), put(container)]);
    expect([...index.all()].map(({ name }) => name)).to.deep.equal(["db"]);
  });

  it("identifies a Podman container by its name, not by an alias", () => {
    const { view, index } = follow();
    const framework = { id: "file.b.podman", name: "podman" };
    const names = ["web", "alias"].map((name, n) =>
      task("b", `0123456789ab.${n}`, ["9.0.1.6"], n, { framework, name }),
    );
    view.apply(joinFacts(...names).map(put));
    expect(index.at("9.0.1.6")?.name).to.equal("web");
  });

  it("merges the tasks of a pod into one workload that a health check does not change", () => {
    const { view, index, deltas } = follow();
    const member = (id: string, port: number, at: number) =>
      task("b", id, ["9.0.1.6"], 1000, {
        at,
        executor: "pod",
        identity: { labels: { role: id, [id]: "yes" } },
        ports: [{ protocol: "tcp", container: port, vips: [] }],
      });
    view.apply([put(member("db", 5432, 1)), put(member("web", 80, 2))]);
    expect(index.at("9.0.1.6")?.labels).to.deep.equal({ role: "db", db: "yes", web: "yes" });
    expect(index.at("9.0.1.6")?.ports.map(({ container }) => container)).to.deep.equal([5432, 80]);
    view.apply([put(member("db", 5432, 3))]);
    expect(deltas).to.have.length(1);
    view.apply([remove(member("web", 80, 2))]);
    expect(index.at("9.0.1.6")?.labels).to.deep.equal({ role: "db", db: "yes" });
  });

  it("omits host-mode tasks, ended tasks and the local bridges of other nodes", () => {
    const { view, index } = follow();
    view.apply([
      put(task("a", "own", ["172.17.0.2"], 1000, { mode: "bridge" })),
      put(task("b", "other", ["172.17.0.2", "172.17.0.3"], 2000, { mode: "bridge" })),
      put(task("b", "host", ["10.0.0.1"], 1000, { mode: "host" })),
      put(task("b", "ended", ["9.0.1.6"], 1000, { state: "terminal" })),
    ]);
    expect([...index.all()].map(({ name }) => name)).to.deep.equal(["own"]);
    expect([...index.hostModeTasks()].map(({ name }) => name)).to.deep.equal(["host"]);
  });

  it("finds the node of a task that only a Mesos master reports", () => {
    const { view, index } = follow();
    view.apply([put(task("m", "db", ["9.0.1.6"], 1000, { observer: "master", state: "preparing", at: 5 }))]);
    expect(index.at("9.0.1.6")?.node).to.equal("S0");
    view.apply([put(nodeFact("b"))]);
    expect(index.at("9.0.1.6")?.node).to.equal("b");
  });

  it("keeps labels when a later report lacks them, in either order", () => {
    const labelled = task("m", "db", ["9.0.1.6"], 1000, { observer: "master", at: 5, identity: { groups: ["x"] } });
    const old = task("b", "db", ["9.0.1.7"], 1000, { at: 9 });
    for (const facts of [
      [labelled, old],
      [old, labelled],
    ]) {
      const { view, index } = follow();
      for (const fact of facts) view.apply([put(fact)]);
      expect(index.at("9.0.1.7")?.groups).to.deep.equal(["x"]);
      expect(view.getFact("b", factName(old))).to.equal(old);
      view.apply([{ type: "owner", owner: "b", liveness: "unreachable" }, put(nodeFact("b"))]);
      expect(index.at("9.0.1.7")).to.deep.include({ groups: ["x"] });
    }
  });

  it("reports no change for a health check result", () => {
    const { view, deltas } = follow();
    view.apply([put(task("b", "db", ["9.0.1.6"]))]);
    view.apply([put(task("b", "db", ["9.0.1.6"], 2000, { health: "healthy" }))]);
    expect(deltas).to.have.length(1);
  });

  it("loads a large view in batches, and is complete only after the last batch", async () => {
    const view = new FactView("a");
    view.apply(Array.from({ length: 1200 }, (_, n) => put(task("b", `t${n}`, [`9.0.${n >> 8}.${n & 255}`]))));
    const { index, clock } = follow(view);
    index.markViewComplete();
    expect([...index.all()].length).to.be.below(1200);
    expect(index.isComplete).to.equal(false);
    await clock.advance(10);
    expect([[...index.all()].length, index.isComplete]).to.deep.equal([1200, true]);
  });

  it("notifies subscribers when it becomes complete", () => {
    const { index, deltas } = follow();
    index.markViewComplete();
    expect([deltas.length, index.isComplete]).to.deep.equal([1, true]);
  });

  it("equals a freshly built index after any changes, and so does the sum of its deltas", async () => {
    const owner = fc.constantFrom("a", "b", "c");
    const addresses = fc.subarray(["9.0.0.1", "9.0.0.2", "10.255.0.1", "172.17.0.2"], { minLength: 1 });
    const fact = fc
      .tuple(owner, fc.constantFrom("x", "y"), addresses, fc.nat(3), fc.boolean())
      .map(([node, name, list, at, isTask]): Fact => {
        const endpoint = endpointFact(node, name, { overlay: "dcos", addresses: list });
        return isTask
          ? task(node, `${node}${name}`, list, at, at % 2 ? { executor: "pod" } : {})
          : { ...endpoint, observedAt: at };
      });
    const liveness = fc.constantFrom("alive", "unreachable", "returning", "forgotten");
    const change = fc.oneof(
      { arbitrary: fact.map(put), weight: 3 },
      fact.map(remove),
      fc.record({ type: fc.constant("owner" as const), owner, liveness }),
    );
    const byAddress = (index: SubjectIndex) =>
      new Map([...index.all()].flatMap((each) => each.addresses.map((address) => [address, each] as const)));
    const property = fc.property(fc.array(fc.array(change, { maxLength: 3 }), { maxLength: 15 }), (batches) => {
      const { view, index, deltas } = follow();
      for (const batch of batches) view.apply(batch);
      const replayed = new Map<string, IndexedSubject>();
      for (const { address, before, after } of deltas.flatMap((delta) => delta.addresses)) {
        expect(before).to.equal(replayed.get(address));
        if (after === undefined) replayed.delete(address);
        else replayed.set(address, after);
      }
      const fresh = byAddress(follow(view).index);
      expect(byAddress(index)).to.deep.equal(fresh);
      expect(replayed).to.deep.equal(fresh);
    });
    await fc.assert(property, { seed: SEED, numRuns: 200 });
  });
});
