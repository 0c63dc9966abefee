import { expect } from "chai";
import { COMPOSE_PROJECT, COMPOSE_SERVICE } from "../../../../inventory/identity.ts";
import { networkView } from "../../../../web/api/networks.ts";
import { nodeView } from "../../../../web/api/nodes.ts";
import { searchView } from "../../../../web/api/search.ts";
import { workloadView } from "../../../../web/api/workload.ts";
import { workloadsView } from "../../../../web/api/workloads.ts";
import { endpointFact } from "../../../support/cluster/endpoints.ts";
import { PageCluster } from "../../../support/web/page-cluster.ts";

const ID = "0123456789ab";
const KEY = `a1~${ID}`;
const query = (parameters: Record<string, string> = {}): URLSearchParams => new URLSearchParams(parameters);

describe("an unlabeled container in the web UI", () => {
  let cluster: PageCluster;
  let initial: number[];

  const count = (): number[] => [
    workloadsView(cluster.state, query()).total,
    workloadsView(cluster.state, query({ node: "a1" })).total,
    nodeView(cluster.state, query({ id: "a1" })).node?.tasks ?? 0,
    networkView(cluster.state, query({ name: "dcos" })).network?.tasks ?? 0,
  ];

  before(() => {
    cluster = new PageCluster({ nodes: 4, tasks: 8, vips: 2 });
    initial = count();
    const fact = endpointFact("a1", ID, { overlay: "dcos", addresses: ["9.0.1.200", "fd01::9"], aliases: ["db"] });
    const identity = { labels: { [COMPOSE_PROJECT]: "hello", [COMPOSE_SERVICE]: "db" } };
    cluster.view.apply([{ type: "put", fact: { ...fact, body: { ...fact.body, name: "hello-db-1", identity } } }]);
  });
  after(() => cluster.stop());

  it("counts in the list, on its node and in its network", () => {
    expect(count()).to.deep.equal(initial.map((total) => total + 1));
  });

  it("is found by every name, and by a part of one", () => {
    const names = ["db", "db.hello", "hello-db-1", "hello-db-1.docker", "db@a1", ID, ID.padEnd(64, "c")];
    for (const search of [...names, "9.0.1.200", "FD01:0::9", "HELLO-d"]) {
      expect(searchView(cluster.state, query({ search })).found[0], search).to.include({ link: `tasks/${KEY}` });
      const keys = workloadsView(cluster.state, query({ search })).rows.map(({ key }) => key);
      expect(keys, search).to.include(KEY);
    }
    expect(searchView(cluster.state, query({ search: "db.hello@a2" })).total).to.equal(0);
  });

  it("has a detail view", () => {
    const { task } = workloadView(cluster.state, query({ key: KEY }));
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
