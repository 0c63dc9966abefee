import { expect } from "chai";
import { TableCluster } from "../../support/services/cluster.ts";
import { composeTask } from "../../support/services/tasks.ts";

const [SHOP, STAGING] = ["9.0.1.1", "9.0.1.2"];

describe("the task names of two projects", () => {
  function start(labels: Record<string, string>, name?: string): TableCluster {
    const cluster = new TableCluster(2);
    cluster.start(0, composeTask("shop", "db", labels, { address: SHOP, ...(name && { name }) }));
    cluster.start(1, composeTask("staging", "db", labels, { address: STAGING, ...(name && { name }) }));
    return cluster;
  }
  const resolve = (cluster: TableCluster, ...names: string[]) => names.map((name) => cluster.first.resolve(name));

  it("gives a name from equal labels to the first project, and each project its own name", () => {
    const cluster = start({ "dcos.task": "db", "dcos.framework": "common" });
    expect(resolve(cluster, "db.common", "db.shop", "db.staging")).to.deep.equal([[SHOP], [SHOP], [STAGING]]);
    cluster.bind("db.common.containerip.dcos.thisdcos.directory", "staging");
    expect(resolve(cluster, "db.common")).to.deep.equal([[STAGING]]);
  });

  it("does not merge containers that have the same name", () => {
    const cluster = start({ VIP_0: "/db:80" }, "database");
    expect(resolve(cluster, "database.docker", "db.staging")).to.deep.equal([[SHOP], [STAGING]]);
  });
});
