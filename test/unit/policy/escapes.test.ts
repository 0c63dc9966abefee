import { expect } from "chai";
import type { Fact } from "../../../facts/fact.ts";
import { FactView } from "../../../facts/view.ts";
import type { Task } from "../../../inventory/task.ts";
import { runSliced } from "../../../lib/scheduling/time-slice.ts";
import { parsePolicy } from "../../../policy/document.ts";
import { findEscapes, listExposures } from "../../../policy/escapes.ts";
import { SubjectIndex } from "../../../policy/subject-index.ts";
import { endpointFact, localEndpointFact, withContainer } from "../../support/cluster/endpoints.ts";
import { overlaysFact, sampleTask, taskFact } from "../../support/cluster/facts.ts";
import { fakeClock } from "../../support/fake-clock.ts";

const ON_OVERLAY = endpointFact("a", "db", { overlay: "dcos", addresses: ["9.0.1.6"] });
const ON_BOTH = {
  ...withContainer(ON_OVERLAY, { otherNetworks: [{ network: "bridge", hasGateway: false }] }),
  version: 2,
};

function task(fields: Partial<Task>): Fact {
  return taskFact("a", sampleTask({ id: "db", name: "db", addresses: [{ address: "10.0.0.1" }], ...fields }));
}

function createView(...facts: readonly Fact[]): FactView {
  const view = new FactView("a");
  view.apply([overlaysFact("a"), ...facts].map((fact) => ({ type: "put", fact })));
  return view;
}

async function listEscaped(fact: Fact, fields: object = {}): Promise<string[]> {
  const exposures = [...createView(fact).snapshot().inventory.values()].flatMap(listExposures);
  const policy = parsePolicy({ name: "db", tasks: { name: "db" }, ingress: [], ...fields });
  const escapes = await runSliced(findEscapes([policy], exposures), fakeClock());
  return escapes.map(({ message }) => message.replace(/.*: /, ""));
}

describe("escapes from a policy", () => {
  it("include a second network, a single-host network and the host's network", async () => {
    const local = localEndpointFact("a", "db", { network: "back", addresses: ["172.18.0.2"], aliases: [] });
    expect(await listEscaped(ON_BOTH)).to.deep.equal(["db.docker on bridge"]);
    expect(await listEscaped(local)).to.deep.equal(["db.docker on back"]);
    expect(await listEscaped(task({ mode: "host" }))).to.deep.equal(["db.marathon"]);
  });

  it("do not exist on overlays, for ended tasks, in the audit mode, or if the selector names the network", async () => {
    expect(await listEscaped(ON_OVERLAY)).to.deep.equal([]);
    expect(await listEscaped(task({ mode: "host", state: "terminal" }))).to.deep.equal([]);
    expect(await listEscaped(ON_BOTH, { mode: "audit" })).to.deep.equal([]);
    expect(await listEscaped(ON_BOTH, { tasks: { name: "db", network: "dcos" } })).to.deep.equal([]);
  });

  it("of other nodes are in the index once it has caught up with a large change", async () => {
    const [view, clock] = [createView(), fakeClock()];
    const index = new SubjectIndex({ view, clock, self: "b" });
    const facts = Array.from({ length: 1200 }, (_, number) => task({ id: `db${number}`, mode: "host" }));
    view.apply(facts.map((fact) => ({ type: "put", fact })));
    const counted = index.loaded.then(() => [index.exposures().length, index.localExposures().length]);
    await Promise.resolve();
    await clock.advance(1);
    expect(await counted).to.deep.equal([facts.length, 0]);
  });

  it("wake the reconciler of the container's node, although no address changes", () => {
    const view = createView(ON_OVERLAY);
    const seen = ["a", "b"].map((self) => {
      const index = new SubjectIndex({ view, clock: fakeClock(), self });
      const counts: number[] = [];
      index.subscribe(() => counts.push(index.localExposures().length));
      return counts;
    });
    for (const fact of [ON_BOTH, { ...ON_OVERLAY, version: 3 }]) view.apply([{ type: "put", fact }]);
    expect(seen).to.deep.equal([[1, 0], []]);
  });
});
