import { expect } from "chai";
import * as v from "valibot";
import type { Fact } from "../../../../facts/fact.ts";
import { FactView } from "../../../../facts/view.ts";
import { COMPOSE_PROJECT } from "../../../../inventory/identity.ts";
import { LIST_DENIALS } from "../../../../policy/agent/audit/gather.ts";
import { decideDenial, formatParty, matchesFilter, resolveTask } from "../../../../policy/denials/denial.ts";
import { packDenials, unpackDenials } from "../../../../policy/denials/packed.ts";
import { mergeReplicas } from "../../../../policy/denials/replicas.ts";
import type { Policy } from "../../../../policy/model.ts";
import { composeReplica } from "../../../support/agent/sample-workloads.ts";
import { nodeFact, taskOf } from "../../../support/cluster/facts.ts";
import { denial, party } from "../../../support/policy/denials.ts";

function container(name: string, qualified: string, framework = "docker") {
  const [service = "", serviceGroup = ""] = qualified.split(".");
  return party(name, { framework, service, serviceGroup });
}

describe("the task filter for denials", () => {
  const SHOP = composeReplica("n2", "app", "db.shop", "9.0.1.9");
  const HELLO = composeReplica("n2", "hello-db-1", "db.hello", "9.0.1.10", {
    "dcos.task": "db",
    "dcos.framework": "shop",
  });
  const DENIALS = [container("app", "db.shop"), container("app", "web.blog"), container("db", "db.hello", "shop")].map(
    (client) => denial({ client, server: party("cache", { framework: "data" }) }),
  );

  function listClients(task: string, facts: readonly Fact[] = [SHOP, HELLO]): string[] {
    const view = new FactView();
    view.apply([nodeFact("n2"), ...facts].map((fact) => ({ type: "put", fact })));
    const filter = v.parse(LIST_DENIALS.request, resolveTask(view.snapshot().inventory, { task }));
    return DENIALS.filter((each) => matchesFilter(each, filter, 0)).map(({ client }) => formatParty(client));
  }

  it("selects one service by any name of a workload, although others have its container name or its label", () => {
    for (const word of ["db.shop", "shop", taskOf(SHOP).id, taskOf(SHOP).id.slice(0, 12), "app@n2.example"])
      expect(listClients(word), word).to.deep.equal(["db.shop"]);
  });

  it("accepts the former name of a relabeled container if no service has it", () => {
    expect(listClients("db.shop", [HELLO])).to.include("db.hello");
  });

  it("matches an address only if the denial has it", () => {
    expect(listClients("9.0.1.9")).to.deep.equal([]);
  });
});

describe("a stored denial of a container that labels have renamed", () => {
  it("is judged by the policies that select its own name", async () => {
    const server = { ...container("db", "db.hello", "shop"), origin: { runtime: "docker", name: "hello-db-1" } };
    const tasks = { name: { values: ["hello-db-1"], negated: false } };
    const policies: Policy[] = [{ name: "db", mode: "enforce", tasks, ingress: [], tests: [] }];
    const stored = unpackDenials(await packDenials([denial({ server })], 1000));
    expect(Array.from(stored, (each) => decideDenial(policies, each).outcome)).to.deep.equal(["refused"]);
  });
});

describe("the denials of replicas", () => {
  const ENTRIES = [container("app", "web.shop"), container("app", "web.blog"), container("shop-web-2", "web.shop")].map(
    (client, index) => ({ denial: denial({ client, count: 10 ** index }), nodes: [`n${index}`] }),
  );
  const merge = async (policies: readonly Policy[]) =>
    (await mergeReplicas(ENTRIES, policies)).map(({ denial, nodes }) => [
      formatParty(denial.client),
      denial.count,
      ...nodes,
    ]);

  it("are added up, unlike those of another project with the same container name", async () => {
    expect(await merge([])).to.deep.equal([
      ["web.shop", 101, "n0", "n2"],
      ["web.blog", 10, "n1"],
    ]);
  });

  it("stay apart if a policy now allows only one of them", async () => {
    const selector = { name: { values: ["shop-web-2"], negated: false } };
    const ingress = [{ peers: [{ kind: "tasks", selector } as const] }];
    expect(await merge([{ name: "db", mode: "enforce", tasks: {}, ingress, tests: [] }])).to.have.length(3);
  });

  it("belong to the project, even if an earlier release recorded the label dcos.framework as the group", async () => {
    const client = {
      ...container("db", "db.shop", "shop"),
      labels: { [COMPOSE_PROJECT]: "hello", "dcos.framework": "shop" },
    };
    const stored = await packDenials([denial({ client })], 1000);
    expect(Array.from(unpackDenials(stored), (each) => formatParty(each.client))).to.deep.equal(["db.hello"]);
  });
});
