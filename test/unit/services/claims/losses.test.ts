import { expect } from "chai";
import type { Task } from "../../../../inventory/task.ts";
import { explainMissingVip } from "../../../../l4lb/trace-absent.ts";
import { observeBalancer } from "../../../../l7lb/agent/findings.ts";
import { BALANCER_RULES } from "../../../../l7lb/agent/rules/balancers.ts";
import { formatPools } from "../../../../l7lb/cli/l7.ts";
import { listBackendEntries } from "../../../../l7lb/report.ts";
import { selectRoute } from "../../../../l7lb/trace.ts";
import { listRefusedClaims, listReservations } from "../../../../services/claims/api/claims.ts";
import { RESERVATION_MS } from "../../../../services/claims/recorder.ts";
import { parseTarget } from "../../../../services/claims/target.ts";
import { drainChange } from "../../../support/cluster/facts.ts";
import { TableCluster } from "../../../support/services/cluster.ts";
import { composeTask, type Labels } from "../../../support/services/tasks.ts";

describe("the operator's control of claims", () => {
  let cluster: TableCluster;
  let count = 0;
  beforeEach(() => {
    [cluster, count] = [new TableCluster(2), 0];
  });
  function start(project: string, host: string, labels: Labels = {}): Task {
    const task = composeTask(project, "web", { HAPROXY_0_VHOST: host, ...labels }, { address: `9.0.1.${++count}` });
    cluster.start(0, task);
    return task;
  }
  /** Returns the projects that receive a request. */
  function reach(host: string, path = "/"): string {
    const { labels } = cluster.first;
    const backend = labels.backend(selectRoute({ host, path }, labels.assembled().pool.routes)?.backend ?? "");
    const { inventory } = cluster.first.view.snapshot();
    return (backend?.servers ?? [])
      .map(({ ip }) => inventory.claimants(ip)[0]?.group)
      .sort()
      .join();
  }
  const refused = (includesBound = false) => listRefusedClaims(cluster.claims, includesBound);
  /** Runs the first refused claim's command: 0 transfers it, and 1 shares it. */
  function follow(index: number): string[] {
    const command = cluster.readCommands(refused(true)[0]?.remedy ?? "")[index] ?? expect.fail("no such command");
    const losses = cluster.preview(...command);
    cluster.bind(...command);
    return losses;
  }

  /** Returns the lines of `l7 ls` for a HAProxy that is in sync. */
  function listServices(): string {
    const entries = listBackendEntries({
      pool: () => cluster.first.labels.assembled().pool,
      balancer: () => undefined,
    });
    const backends = entries.map((each) => ({
      ...each,
      servers: each.servers.map((server) => ({ ...server, haproxy: "ok" })),
    }));
    return JSON.stringify(formatPools([{ name: "external", counters: {}, backends, problems: [] } as never]));
  }

  it("accepts a route as a target, in the form of its claim", () => {
    const texts = ["Shop.example./API", "shop.example/", "*.example/%61pi", "10.1.2.0/24", "shop.example"];
    expect(texts.map(parseTarget).join(" ")).to.equal(
      "shop.example/api shop.example/ *.example/api 10.1.2.0/24 shop.example",
    );
    for (const text of [
      "http://shop.example/",
      ":80/a",
      "a.example/b?c",
      "a.example/../b",
      "10.1.2.3/33",
      "10.1.2/24",
      "db.shop.l4lb.thisdcos.directory/a",
    ])
      expect(() => parseTarget(text), text).to.throw("in a binding");
  });

  it("transfers a hostname, and back, with the printed commands", () => {
    for (const project of ["prod", "stage"]) start(project, "h.example");
    expect(refused()[0]?.remedy).to.include("label of web.stage").and.include("binding set h.example stage`");
    expect([follow(0), reach("h.example")]).to.deep.equal([["web.prod loses the hostname h.example"], "stage"]);
    expect(refused()).to.deep.equal([]);
    expect([follow(0), reach("h.example")]).to.deep.equal([["web.stage loses the hostname h.example"], "prod"]);
    expect([follow(1), reach("h.example")]).to.deep.equal([[], "prod,stage"]);
  });

  it("shares the claim of a `claim-refused` or `name-taken` finding with `dcos-net binding add`", () => {
    for (const project of ["prod", "stage"]) start(project, "h.example", { VIP_0: "/api:80" });
    for (const { remedy } of refused()) cluster.bind(...(cluster.readCommands(remedy)[1] ?? [""]));
    expect([reach("h.example"), cluster.first.balance("api.docker").length, refused()]).to.deep.equal([
      "prod,stage",
      2,
      [],
    ]);
  });

  it("keeps a transfer after its binding is removed", () => {
    for (const project of ["prod", "stage"]) start(project, "h.example");
    follow(0);
    expect(cluster.preview("h.example")).to.deep.equal([]);
    cluster.bind("h.example");
    expect([reach("h.example"), refused()[0]?.cause]).to.deep.equal([
      "stage",
      "the hostname h.example belongs to web.stage",
    ]);
  });

  for (const [path, other] of [
    ["/api", "/"],
    ["/", "/api"],
  ] as const)
    it(`decides ${path} without an effect on ${other}`, () => {
      start("site", "m.example", { HAPROXY_0_PATH: other });
      for (const project of ["one", "two"]) start(project, "m.example", { HAPROXY_0_PATH: path });
      expect(() => cluster.preview("m.example", "one", "two")).to.throw("web.site loses the hostname m.example");
      follow(0);
      expect([reach("m.example", path), reach("m.example", other)]).to.deep.equal(["two", "site"]);
      follow(1);
      expect([reach("m.example", path), reach("m.example", other)]).to.deep.equal(["one,two", "site"]);
      expect(cluster.first.labels.sharedClaims()).to.deep.equal([]);
    });

  for (const wildcard of ["*.w.example", "*"])
    it(`decides a name without an effect on ${wildcard}`, () => {
      start("any", wildcard);
      for (const project of ["one", "two"]) start(project, "x.w.example");
      expect(() => cluster.preview("x.w.example", "two")).to.throw(`web.any loses the hostname ${wildcard};`);
      follow(0);
      expect([reach("x.w.example"), reach("y.w.example")]).to.deep.equal(["two", "any"]);
    });

  it("restores a wildcard that a forced binding has cut off, without sharing the bound name", () => {
    start("any", "*.w.example");
    start("one", "x.w.example");
    cluster.bind("x.w.example", "one");
    expect([reach("y.w.example"), refused().length]).to.deep.equal(["", 1]);
    follow(0);
    expect([reach("x.w.example"), reach("y.w.example")]).to.deep.equal(["one", "any"]);
    expect(cluster.bindings.findExact("x.w.example")?.frameworks).to.deep.equal(["one"]);
  });

  it("protects the claims below a wildcard or a subnet, and the service on the shared HTTP port", () => {
    for (const project of ["one", "two"]) start(project, "x.w.example", { VIP_0: "11.9.0.1:80" });
    for (const target of ["*.example", "11.9.0.0/24"])
      expect(() => cluster.preview(target, "two"), target).to.throw(/web.one loses.*not the target's own/);
    start("rest", "rest.example", { HAPROXY_0_PORT: "80" });
    expect(() => cluster.preview("x.w.example", "two")).to.throw("web.rest loses the service port 80");
    expect(follow(0)).to.deep.equal(["web.one loses the hostname x.w.example"]);
  });

  it("refuses a misspelled group, and reports a binding that excludes every claimant", () => {
    start("shop", "s.example");
    for (const name of ["web.shop", "Shop", "shpo"])
      expect(() => cluster.preview("s.example", name), name).to.throw('did you mean the group "shop"');
    expect(cluster.preview("unused.example", "future")).to.deep.equal([]);
    expect(cluster.preview("s.example", "shop", "future")).to.deep.equal([]);
    cluster.bind("s.example", "web.shop");
    expect(refused().map(({ service, isServed }) => [service, isServed])).to.deep.equal([["web.shop", false]]);
    follow(0);
    expect(reach("s.example")).to.equal("shop");
  });

  it("tells how long a reservation lasts, and whether its owner runs", () => {
    const describeAll = () =>
      listReservations(cluster.claims).map(({ title, owner, until }) => `${title} ${owner} ${until}`);
    const old = start("old", "mv.example");
    expect(describeAll()).to.deep.equal([]);
    const end = new Date(cluster.clock.now() + RESERVATION_MS).toISOString().replace(/\.\d+/, "");
    cluster.stop(0, old);
    start("new", "mv.example");
    expect(refused()[0]?.detail).to.equal(`, which has no task; the claim is reserved until ${end}`);
    expect(describeAll()).to.deep.equal([`hostname mv.example web.old ${end}`]);
    cluster.start(0, old);
    cluster.stop(0, old);
    start("old", "legacy.example");
    cluster.wait(2 * RESERVATION_MS);
    expect(refused()[0]?.detail).to.equal(
      ", which runs without that label; the claim is reserved until an operator decides",
    );
    expect([follow(0), reach("mv.example"), describeAll()]).to.deep.equal([[], "new", []]);
  });

  it("lists each group of a shared hostname with its own tasks and the route", () => {
    for (const project of ["prod", "stage"]) start(project, "h.example");
    follow(1);
    const text = listServices();
    for (const name of ["prod", "stage"])
      expect(text).to.match(RegExp(`web\\.${name}:0\\W+http\\W+1/1\\W[^/]*h\\.example`));
    expect(text).to.include("web.prod:0 shares its requests with web.stage:0");
  });

  it("points to the drain of a hostname's only task", () => {
    start("ad", "ad.example");
    const [key = ""] = cluster.first.view.snapshot().inventory.registrations.keys();
    cluster.first.view.apply([drainChange("n1", "task", key, 1)]);
    cluster.wait(1);
    const report = { name: "external", pool: () => cluster.first.labels.assembled().pool, balancer: () => undefined };
    const balancers = [observeBalancer({ ...report, problems: () => [] })];
    const [finding] = BALANCER_RULES.flatMap((rule) => [...rule.find({ balancers } as never)]);
    expect(finding?.remedy).to.include("drain task SERVICE --off");
  });

  it("blames the claim for a virtual IP whose owner has stopped", () => {
    const [owner] = ["prod", "stage"].map((project) => start(project, `${project}.example`, { VIP_0: "/web:80" }));
    cluster.stop(0, owner as Task);
    const tasks = [...cluster.first.view.snapshot().inventory.registrations.values()];
    const input = { tasks, table: { unserved: () => [], problemsOf: () => [] } };
    expect(explainMissingVip("web.docker", {} as never, [], input as never).text).to.include("belongs to web.prod");
  });

  it("does not list a service as served if its only host is unreachable", () => {
    cluster.start(1, composeTask("shop", "web", { HAPROXY_0_VHOST: "s.example" }));
    cluster.first.view.apply([{ type: "host", owner: "n1", state: "silent" }]);
    expect(listServices()).to.match(/0\/1\W.*unreachable/);
  });
});
