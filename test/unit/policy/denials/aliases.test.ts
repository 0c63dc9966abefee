import { expect } from "chai";
import * as v from "valibot";
import { FactView } from "../../../../facts/view.ts";
import { LIST_DENIALS } from "../../../../policy/agent/audit/gather.ts";
import { addTaskAliases } from "../../../../policy/denials/aliases.ts";
import { formatParty, matchesFilter } from "../../../../policy/denials/denial.ts";
import { API_ID, API_TASK } from "../../../support/agent/sample-workloads.ts";
import { endpointFact } from "../../../support/cluster/endpoints.ts";
import { nodeFact, sampleTask, taskFact } from "../../../support/cluster/facts.ts";
import { denial, party } from "../../../support/policy/denials.ts";

const container = endpointFact("n2", API_ID.slice(0, 12), { overlay: "dcos", addresses: ["9.0.1.9"] });
const FACTS = [
  nodeFact("n2"),
  taskFact("n2", sampleTask()),
  taskFact("n2", { ...API_TASK, name: "orders", identity: { labels: { "dcos.task": "orders" } } }),
  { ...container, body: { ...container.body, name: "shop-api-1" } },
];
const DENIALS = [
  denial({ client: party("app", { framework: "marathon" }) }),
  denial({ client: party("orders", { framework: "docker" }) }),
];

function listClients(task: string): string[] {
  const view = new FactView();
  view.apply(FACTS.map((fact) => ({ type: "put", fact })));
  const filter = v.parse(LIST_DENIALS.request, addTaskAliases(view.snapshot().inventory, { task }));
  return DENIALS.filter((each) => matchesFilter(each, filter, 0)).map(({ client }) => formatParty(client));
}

describe("the task filter for denials", () => {
  it("accepts any name of a workload", () => {
    for (const word of [API_ID, API_ID.slice(0, 12), "shop-api-1", "shop-api-1@n2.example", "orders"])
      expect(listClients(word), word).to.deep.equal(["orders.docker"]);
    expect(listClients("app.1")).to.deep.equal(["app.marathon"]);
  });

  it("matches an address only if the denial has it", () => {
    expect(listClients("9.0.1.9")).to.deep.equal([]);
  });
});
