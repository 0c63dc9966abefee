import { expect } from "chai";
import { TableCluster } from "../../../support/services/cluster.ts";
import { composeTask, type Labels } from "../../../support/services/tasks.ts";

const [FIRST, SECOND] = ["9.0.1.1", "9.0.1.2"];
const VHOST = { HAPROXY_0_VHOST: "shop.example" };

const replica = (name: string, address: string, labels: Labels = VHOST, isPaused = false) => {
  const [service = "", project = ""] = name.split(".");
  return composeTask(project, service, labels, { name: `${project}-${service}-${address}`, address, isPaused });
};

describe("services that may use the same route", () => {
  let cluster: TableCluster;
  const listProblems = () => [...cluster.first.labels.problems()].map((each) => [each.application, each.isNote]);
  beforeEach(() => {
    cluster = new TableCluster(1);
    cluster.start(0, replica("web.shop", FIRST));
  });

  it("serves the older service of a group while it is ready, and reports the other", () => {
    cluster.start(0, replica("app.shop", SECOND));
    expect(cluster.first.route("shop.example")).to.deep.equal([FIRST]);
    expect(listProblems()).to.deep.equal([["app.shop", undefined]]);
    cluster.start(0, replica("web.shop", FIRST, VHOST, true));
    expect(cluster.first.route("shop.example")).to.deep.equal([SECOND]);
  });

  it("never mixes the replicas that have different hostnames", () => {
    cluster.start(0, replica("web.shop", SECOND, { HAPROXY_0_VHOST: "blog.example" }));
    const reached = ["shop.example", "blog.example"].map((host) => cluster.first.route(host));
    expect([reached, listProblems()]).to.deep.equal([[[FIRST], [SECOND]], []]);
  });

  it("balances the groups that a binding lists if their labels are equal", () => {
    cluster.bind("shop.example", "shop", "canary");
    cluster.start(0, replica("web.canary", SECOND));
    expect([cluster.first.route("shop.example"), listProblems()]).to.deep.equal([[FIRST, SECOND], []]);
    cluster.start(0, replica("web.canary", SECOND, { ...VHOST, HAPROXY_0_BACKEND_NETWORK_ALLOWED_ACL: "10.0.0.0/8" }));
    expect([cluster.first.route("shop.example"), listProblems()]).to.deep.equal([[FIRST], [["web.canary", true]]]);
  });
});
