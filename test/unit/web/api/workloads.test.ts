import { expect } from "chai";
import { COMPOSE_PROJECT, COMPOSE_SERVICE } from "../../../../inventory/identity.ts";
import { networkView } from "../../../../web/api/networks.ts";
import { nodeView } from "../../../../web/api/nodes.ts";
import { searchView } from "../../../../web/api/search.ts";
import { servicesView } from "../../../../web/api/services.ts";
import { workloadView } from "../../../../web/api/workload.ts";
import { workloadsView } from "../../../../web/api/workloads.ts";
import { ROOT } from "../../../support/agent/api-state.ts";
import { endpointFact, withContainer } from "../../../support/cluster/endpoints.ts";
import { PageCluster } from "../../../support/web/page-cluster.ts";

const ID = "0123456789ab";
const KEY = `a1~${ID}`;
const query = (parameters: Record<string, string> = {}): URLSearchParams => new URLSearchParams(parameters);

describe("an unlabeled container in the web UI", () => {
  let cluster: PageCluster;
  let initial: number[];

  const count = async (): Promise<number[]> => [
    (await workloadsView(cluster.state, query())).total,
    (await workloadsView(cluster.state, query({ node: "a1" }))).total,
    nodeView(cluster.state, query({ id: "a1" })).node?.tasks ?? 0,
    networkView(cluster.state, query({ name: "dcos" })).network?.tasks ?? 0,
  ];

  before(async () => {
    cluster = new PageCluster({ nodes: 4, tasks: 8, vips: 2 });
    initial = await count();
    const fact = endpointFact("a1", ID, { overlay: "dcos", addresses: ["9.0.1.200", "fd01::9"], aliases: ["db"] });
    const identity = { labels: { [COMPOSE_PROJECT]: "hello", [COMPOSE_SERVICE]: "db" } };
    cluster.view.apply([{ type: "put", fact: withContainer(fact, { name: "hello-db-1", identity }) }]);
  });
  after(() => cluster.stop());

  it("counts in the list, on its node and in its network", async () => {
    expect(await count()).to.deep.equal(initial.map((total) => total + 1));
  });

  it("is found by every name, and by a part of one", async () => {
    const names = ["db", "db.hello", "hello-db-1", "hello-db-1.docker", "db@a1", ID, ID.padEnd(64, "c")];
    for (const search of [...names, "9.0.1.200", "FD01:0::9", "HELLO-d"]) {
      expect((await searchView(cluster.state, query({ search }))).found[0], search).to.include({
        link: `tasks/${KEY}`,
      });
      const keys = (await workloadsView(cluster.state, query({ search }))).rows.map(({ key }) => key);
      expect(keys, search).to.include(KEY);
    }
    expect((await searchView(cluster.state, query({ search: "db.hello@a2" }))).total).to.equal(0);
  });

  it("is listed under its project, which search finds", async () => {
    const { rows, groups } = await servicesView(cluster.state, query({ group: "hello" }));
    expect(rows.map(({ name, link }) => [name, link])).to.deep.equal([["db", `tasks/${KEY}`]]);
    expect(groups[0]).to.include({ name: "hello", workloads: 1, nodes: 1 });
    const { found } = await searchView(cluster.state, query({ search: "hello" }));
    expect(found[0]).to.include({ kind: "group", link: "services?group=hello" });
  });

  it("has a detail view", async () => {
    const { task } = await workloadView(cluster.state, query({ key: KEY }), ROOT);
    expect(task?.shortNames).to.include.members(["hello-db-1.dcos", "db.dcos"]);
    expect(task).to.deep.include({
      name: "db",
      group: "hello",
      instance: "hello-db-1",
      runtime: "docker",
      addresses: ["9.0.1.200", "fd01::9"],
      labels: [`${COMPOSE_PROJECT}=hello`, `${COMPOSE_SERVICE}=db`],
    });
  });
});

describe("thousands of workloads in the web UI", () => {
  it("are listed as pages of services, with a failing replica's service first", async () => {
    const cluster = new PageCluster({ nodes: 20, tasks: 2000, vips: 250 });
    try {
      cluster.change(7, "unhealthy");
      const { rows, total, groups } = await servicesView(cluster.state, query());
      expect([rows.length, total, groups.map(({ workloads }) => workloads)]).to.deep.equal([100, 250, [2000]]);
      const link = "tasks?group=marathon&service=images";
      expect(rows[0]).to.include({ state: "1 of 8: unhealthy", ready: 7, replicas: 8, link });
      expect((await workloadsView(cluster.state, new URLSearchParams(link.split("?")[1]))).total).to.equal(8);
    } finally {
      await cluster.stop();
    }
  });
});
