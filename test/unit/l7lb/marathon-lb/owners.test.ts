import { expect } from "chai";
import type { Task } from "../../../../inventory/task.ts";
import { sampleTask } from "../../../support/cluster/facts.ts";
import { TableCluster } from "../../../support/services/cluster.ts";
import { composeTask, type Labels } from "../../../support/services/tasks.ts";

const [SALES, MARKETING] = ["9.0.1.1", "9.0.1.2"];
const VHOST = { HAPROXY_0_VHOST: "shop.example" };

const inProject = (project: string, address: string, labels: Labels): Task =>
  composeTask(project, "web", { HAPROXY_GROUP: "external", ...labels }, { address });

/** Starts the project `sales`, and then the project `marketing` on another node. */
function start(later: Labels, first: Labels = VHOST, groups?: readonly string[]) {
  const cluster = new TableCluster(2, groups);
  cluster.start(0, inProject("sales", SALES, first));
  cluster.start(1, inProject("marketing", MARKETING, later));
  const { labels } = cluster.first;
  const listRefusals = () =>
    [...labels.problems()].flatMap(({ application, problem, isNote }) => (isNote ? [] : `${application} ${problem}`));
  const listShared = () => labels.sharedClaims().map(({ target }) => target);
  return { cluster, node: cluster.first, listRefusals, listShared };
}

describe("hostnames and service ports of several groups", () => {
  for (const [title, labels] of Object.entries({
    "the same hostname": { HAPROXY_0_VHOST: "Shop.Example" },
    "a higher weight": { ...VHOST, HAPROXY_0_BACKEND_WEIGHT: "9" },
    "an auto pool rule": { "edgelb.expose": "true", "edgelb.web.frontend.rules": "hostEq:shop.example" },
  })) {
    it(`refuses ${title}, until a binding transfers the hostname`, () => {
      const { cluster, node, listRefusals } = start(labels);
      expect(node.route("shop.example")).to.deep.equal([SALES]);
      expect(listRefusals()).to.deep.equal([
        "web.marketing is refused: the hostname shop.example belongs to web.sales",
      ]);
      cluster.bind("shop.example", "marketing");
      expect(node.route("shop.example")).to.deep.equal([MARKETING]);
      expect(listRefusals()).to.deep.equal(['web.sales is refused: shop.example is bound to group "marketing"']);
    });
  }

  for (const path of ["/API", "/%61pi"]) {
    it(`refuses ${path} beside another group's /api`, () => {
      const { listRefusals } = start({ ...VHOST, HAPROXY_0_PATH: path }, { ...VHOST, HAPROXY_0_PATH: "/api" });
      expect(listRefusals().join()).to.match(/^web\.marketing is refused: the hostname shop\.example\/api belongs/);
    });
  }

  for (const [title, labels] of Object.entries({
    "another path": { ...VHOST, HAPROXY_0_PATH: "/login" },
    "a wildcard above the hostname": { HAPROXY_0_VHOST: "*.example" },
  })) {
    it(`reports ${title}, and refuses it once the hostname is bound`, () => {
      const { cluster, listRefusals, listShared } = start(labels);
      expect([listShared(), listRefusals()]).to.deep.equal([["shop.example"], []]);
      cluster.bind("shop.example", "marketing", "sales");
      expect([listShared(), listRefusals()]).to.deep.equal([[], []]);
      cluster.bind("shop.example", "sales");
      expect(listRefusals()).to.deep.equal(['web.marketing is refused: shop.example is bound to group "sales"']);
    });
  }

  it("does not let a weight hide another group's longer path", () => {
    const { node } = start({ ...VHOST, HAPROXY_0_BACKEND_WEIGHT: "99" }, { ...VHOST, HAPROXY_0_PATH: "/api" });
    const { routes } = node.labels.assembled().pool;
    const byWeight = routes.toSorted((a, b) => b.weight - a.weight).map(({ path }) => path);
    expect(byWeight).to.deep.equal(["/api", "/"]);
  });

  it("keeps the other hostnames of a refused label", () => {
    const { node } = start({ HAPROXY_0_VHOST: "shop.example,blog.example" });
    expect([node.route("shop.example"), node.route("blog.example")]).to.deep.equal([[SALES], [MARKETING]]);
  });

  it("keeps a hostname while its owner has an invalid label", () => {
    const { node } = start(VHOST, { ...VHOST, HAPROXY_0_AUTH: "invalid" });
    expect(node.route("shop.example")).to.deep.equal([]);
  });

  it("gives a service port to the first group", () => {
    const port = { HAPROXY_0_PORT: "10001" };
    const { cluster, node } = start(port, port);
    expect(node.connect(10001)).to.deep.equal([SALES]);
    cluster.bind(":10001", "marketing");
    expect(node.connect(10001)).to.deep.equal([MARKETING]);
  });

  it("treats the default backend like the wildcard *", () => {
    const { cluster, node } = start({ HAPROXY_0_PORT: "80", HAPROXY_0_MODE: "http" });
    expect(node.connect(80)).to.deep.equal([MARKETING]);
    cluster.bind("shop.example", "sales");
    expect(node.connect(80)).to.deep.equal([]);
    cluster.bind("*", "marketing");
    expect(node.connect(80)).to.deep.equal([MARKETING]);
  });

  it("lets each load balancer group have its own owner, unless one load balancer serves both", () => {
    const internal = { ...VHOST, HAPROXY_GROUP: "internal" };
    expect(start(internal, VHOST, ["internal"]).node.route("shop.example")).to.deep.equal([MARKETING]);
    const { node, listRefusals } = start(internal, VHOST, ["external", "internal"]);
    expect([node.route("shop.example"), listRefusals().length]).to.deep.equal([[SALES], 1]);
  });

  it("does not report different hostnames or the wildcard *", () => {
    expect(start({ HAPROXY_0_VHOST: "blog.example,*" }).listShared()).to.deep.equal([]);
  });

  it("keeps marathon-lb's precedence among Mesos applications, but not over a project", () => {
    const cluster = new TableCluster(1);
    const application = (name: string, weight: string): Task =>
      sampleTask({
        id: `${name}.instance-1`,
        name,
        framework: { id: name, name },
        l7: { values: { HAPROXY_GROUP: "external", ...VHOST, HAPROXY_0_BACKEND_WEIGHT: weight } },
      });
    const listBackends = () =>
      cluster.first.labels
        .assembled()
        .pool.routes.toSorted((a, b) => b.weight - a.weight)
        .map(({ backend }) => backend.split(/[._:]/)[0]);
    for (const task of [application("old", "1"), application("new", "2")]) cluster.start(0, task);
    cluster.start(0, inProject("sales", SALES, { ...VHOST, HAPROXY_0_BACKEND_WEIGHT: "3" }));
    expect(listBackends()[0]).to.equal("new");
    expect(listBackends()).to.not.include("web");
  });
});
