import { expect } from "chai";
import type { ApiState } from "../../../../agent/http/state.ts";
import type { NodeFact } from "../../../../facts/fact.ts";
import { limitDescription } from "../../../../l7lb/api/balancer-description.ts";
import type { BalancerDescription } from "../../../../l7lb/api/balancer-query.ts";
import type { BackendEntry, PoolProblem, ServerEntry } from "../../../../l7lb/report.ts";
import { NetError } from "../../../../lib/error.ts";
import { createBidReader } from "../../../../services/claims/bids.ts";
import { l7RouteView, l7View } from "../../../../web/api/l7.ts";
import { overviewView } from "../../../../web/api/overview.ts";
import { searchView } from "../../../../web/api/search.ts";
import { servicesView } from "../../../../web/api/services.ts";
import { vipView } from "../../../../web/api/vips.ts";
import { sampleTask } from "../../../support/cluster/facts.ts";
import { composeTask } from "../../../support/services/tasks.ts";
import { retry } from "../../../support/wait.ts";
import { PageCluster } from "../../../support/web/page-cluster.ts";

const query = (parameters: Record<string, string> = {}): URLSearchParams => new URLSearchParams(parameters);
const INVALID: PoolProblem = { object: "/admin", at: "HAPROXY_0_AUTH", problem: "is invalid", remedy: "correct it" };

function backend(server: Partial<ServerEntry> = {}): BackendEntry {
  const servers = [{ task: "shop.1", ip: "9.0.1.6", port: 80, weight: 1, haproxy: "ok", ...server } as const];
  return { name: "shop_0", mode: "http", reachedBy: ["shop.test"], servers };
}

function report(backends: BackendEntry[], problems: PoolProblem[] = []): BalancerDescription {
  return { groups: ["external"], pools: [{ name: "external", backends, problems }], omitted: 0 };
}

describe("layer 7 in the web UI of a node without a load balancer", () => {
  let cluster: PageCluster;
  beforeEach(() => {
    cluster = new PageCluster({ nodes: 5, tasks: 0, vips: 1 });
  });
  afterEach(() => cluster.stop());

  function addApplication(name: string, labels: Record<string, string> = {}, framework = "marathon"): void {
    const l7 = { values: { HAPROXY_GROUP: "external", HAPROXY_0_VHOST: `${name}.test`, ...labels } };
    cluster.add(sampleTask({ id: `${name}.1`, name, l7, framework: { id: framework, name: framework } }));
  }

  /** Gives each node a load balancer that responds with a report or an error. */
  function withBalancers(responses: Record<string, BalancerDescription | Error>): ApiState {
    for (const id of Object.keys(responses)) {
      const fact = cluster.state.facts().nodes.get(id)?.fact as NodeFact;
      const l7 = { roles: [], attributes: {}, templates: false };
      const body = { ...fact.body, name: id, l7 };
      cluster.view.apply([{ type: "put", fact: { ...fact, version: 2, body } }]);
    }
    const call = async (node: string, { name }: { readonly name: string }): Promise<never> => {
      const response = responses[node];
      if (response instanceof Error) throw response;
      return (name === "l7.trace" ? { hops: [{ hop: "label", ok: false, text: "closed" }] } : response) as never;
    };
    return { ...cluster.state, rpc: () => ({ call }) };
  }

  const listRows = async (state: ApiState) => {
    const { rows } = await retry(async () => {
      const view = await l7View(state, query());
      expect(view.coverage.isPending).to.equal(false);
      return view;
    });
    return rows.map(({ name, condition, state: text, nodes }) => [name, condition, text, nodes.total]);
  };

  it("merges the nodes that agree, and names a node that differs", async () => {
    addApplication("shop");
    const down = backend({ connectError: "ECONNREFUSED" });
    const state = withBalancers({ a1: report([backend()]), a2: report([backend({ port: 81 })]), a3: report([down]) });
    const cause = "on a3: no working backends: HAProxy cannot connect: ECONNREFUSED";
    expect(await listRows(state)).to.deep.equal([["shop.marathon", "failing", cause, 3]]);
  });

  it("names each node that is unreachable, starting or cut short", async () => {
    addApplication("shop");
    addApplication("wiki");
    const unsupported = new NetError("unsupported", { tried: "call", reason: "no such method" });
    const state = withBalancers({ a1: { ...report([backend()]), omitted: 2 }, a2: report([]), a3: unsupported });
    cluster.lose("a2");
    expect(await listRows(state)).to.deep.equal([
      ["wiki.marathon", "unknown", "not served by the load balancers that responded", 0],
      ["shop.marathon", "ok", "ok", 1],
    ]);
    expect((await l7View(state, query())).coverage.gaps).to.deep.equal([
      "a1: 2 items did not fit in the response; run `dcos-net l7 ls` on the node",
      "a2: the node is unreachable",
      "a3: the node's load balancer has not started",
    ]);
    expect((await overviewView(state, query())).routeCoverage.gaps).to.have.length(3);
  });

  it("lists applications with wrong labels, and blames only the one that has the label", async () => {
    addApplication("shop", { HAPROXY_0_TIMEOUT: "soon" });
    addApplication("admin", { HAPROXY_0_AUTH: "secret-value" });
    addApplication("admin", { HAPROXY_GROUP: "extrnal" }, "other");
    const timeout = { ...INVALID, object: "/shop", at: "HAPROXY_0_TIMEOUT" };
    const marathon = { object: "Marathon", problem: "did not respond", remedy: "start it" };
    const description = report([backend()], [INVALID, timeout, marathon]);
    const state = withBalancers({ a1: description, a2: description });
    expect(await listRows(state)).to.deep.equal([
      ["admin.marathon", "failing", "not served: HAPROXY_0_AUTH is invalid", 0],
      ["shop.marathon", "degraded", "HAPROXY_0_TIMEOUT is invalid", 2],
      ["admin.other", "unknown", "not served: no load balancer has the group extrnal", 0],
    ]);
    const { problems } = await l7View(state, query());
    expect(problems.map(({ object, nodes }) => [object, nodes.total])).to.deep.equal([["Marathon", 2]]);
    const route = await l7RouteView(state, query({ url: "https://admin.test/" }));
    expect([route.trace?.node, route.problems.map(({ remedy }) => remedy)]).to.deep.equal(["a1", ["correct it"]]);
    expect(JSON.stringify(route)).not.to.include("secret-value");
    const { found } = await searchView(state, query({ search: "admin.test" }));
    expect(found[0]).to.include({ kind: "hostname", link: "l7/admin.test" });
    const { attentionItems } = await overviewView(state, query());
    const hostnames = attentionItems.filter(({ kind }) => kind === "hostname").map(({ object }) => object);
    expect(hostnames).to.deep.equal(["admin.test", "shop.test"]);
  });

  it("shows a refused service as not served, and the owner as working", async () => {
    cluster.view.followClaims({ readBids: createBidReader(false) });
    const labels = { HAPROXY_0_VHOST: "shop.test", VIP_0: "11.9.0.1:80" };
    const backends = ["shop", "staging"].map((project, index) => {
      const address = `9.0.1.${200 + index}`;
      const task = composeTask(project, "web", labels, { name: "app", address });
      cluster.add(task);
      const reachedBy = project === "shop" ? ["shop.test"] : [];
      return { ...backend({ task: task.id, ip: address }), name: `web.${project}:0`, reachedBy };
    });
    const problem = { object: "web.staging", at: "HAPROXY_0_VHOST", problem: "is refused", remedy: "share it" };
    const state = withBalancers({ a1: report(backends, [problem]) });
    expect(await listRows(state)).to.deep.equal([
      ["web.staging", "failing", "not served: HAPROXY_0_VHOST is refused", 0],
      ["web.shop", "ok", "ok", 1],
    ]);
    const { rows } = await servicesView(state, query({ group: "staging" }));
    expect(rows[0]?.frontends.map(({ text, condition }) => [text, condition])).to.deep.equal([
      ["shop.test", "failing"],
      ["11.9.0.1:80 (refused)", "failing"],
    ]);
    await retry(async () => {
      const { backends: served, problems } = vipView(state, query({ vip: "11.9.0.1:80" }));
      expect(served.flatMap(({ tasks }) => tasks.map(({ name }) => name))).to.deep.equal(["web.shop"]);
      expect(problems.join()).to.match(/^web.staging is refused: .* belongs to web.shop/);
    });
  });

  it("assumes the default group for a container that has only a hostname label", async () => {
    const framework = { id: "docker.S0.docker", name: "docker" };
    cluster.add(sampleTask({ framework, l7: { values: { HAPROXY_0_VHOST: "app.test" } } }));
    const state = withBalancers({ a1: { ...report([]), groups: ["internal"] } });
    const cause = "not served: no load balancer has the group external";
    expect(await listRows(state)).to.deep.equal([["app.docker", "unknown", cause, 0]]);
  });

  it("does not blame the group of a new container that the last report lacks", async () => {
    const framework = { id: "docker.S0.docker", name: "docker" };
    cluster.add(sampleTask({ framework, l7: { values: { HAPROXY_0_VHOST: "app.test" } } }));
    const cause = "not served: no load balancer reports a route";
    expect(await listRows(withBalancers({ a1: report([]) }))).to.deep.equal([["app.docker", "unknown", cause, 0]]);
  });

  it("explains that the cluster has no load balancer", async () => {
    addApplication("shop");
    const cause = "not served: no node runs a load balancer";
    expect(await listRows(cluster.state)).to.deep.equal([["shop.marathon", "unknown", cause, 0]]);
  });

  it("keeps the problems of a report that is too large, and counts the omitted backends", () => {
    const maxBytes = JSON.stringify(INVALID).length + JSON.stringify(backend()).length;
    const limited = limitDescription(report([backend(), backend(), backend()], [INVALID]), maxBytes);
    expect(limited).to.deep.equal({ ...report([backend()], [INVALID]), omitted: 2 });
  });
});
