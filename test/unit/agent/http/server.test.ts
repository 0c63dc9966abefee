import { request } from "node:http";
import { connect } from "node:net";
import { expect } from "chai";
import { requestAllPages, requestApi } from "../../../../agent/http/client.ts";
import { type Api, startApi } from "../../../../agent/http/server.ts";
import type { TaskPage } from "../../../../agent/http/tasks.ts";
import { FEATURES } from "../../../../cli/features.ts";
import type { MasterControl } from "../../../../cluster/allocation/operations.ts";
import { buildRegistry } from "../../../../cluster/allocation/registry.ts";
import { HOST_METADATA_STATE } from "../../../../dcos/agent/state.ts";
import { ROLLBACK_STATE } from "../../../../history/feature.ts";
import { CERTIFICATE_SOURCE } from "../../../../l7lb/agent/state.ts";
import { EDGE_LB_ENDPOINTS } from "../../../../l7lb/edge-lb/operations.ts";
import { systemClock } from "../../../../lib/clock.ts";
import { NetError } from "../../../../lib/error.ts";
import { createJsonLog } from "../../../../lib/log.ts";
import { VERSION } from "../../../../lib/version.ts";
import { ANYONE, member, type SampleState, sampleState } from "../../../support/agent/api-state.ts";
import { nodeFact, sampleTask, taskFact } from "../../../support/cluster/facts.ts";
import { dnsState } from "../../../support/dns/state.ts";
import { type FakeClock, fakeClock } from "../../../support/fake-clock.ts";
import { VipNode } from "../../../support/l4lb/vip-node.ts";
import { certificateSource, ISSUED } from "../../../support/l7lb/certificate-source.ts";
import { network, rejectionOf } from "../../cluster/allocation/fixture.ts";

interface RequestOptions {
  readonly method?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string;
}

const JSON_TYPE = { "Content-Type": "application/json" };

/** A raw connection to the API that records the received data. */
function openConnection(port: number) {
  const socket = connect(port, "127.0.0.1");
  const { promise: closed, resolve } = Promise.withResolvers<void>();
  let text = "";
  socket.on("data", (part: Buffer) => {
    text += part.toString();
  });
  socket.once("close", () => resolve());
  socket.on("error", () => {});
  return { socket, closed, output: () => text };
}

describe("the HTTP API on a loopback port", () => {
  let sample: SampleState;
  let clock: FakeClock;
  let api: Api;
  let logged: string[];

  beforeEach(async () => {
    sample = sampleState();
    sample.master = {
      network: network(),
      leading: { tunnel: { vni: 1024, port: 64_000 }, epoch: 1, registry: buildRegistry(network(), []) },
      problem: undefined,
    };
    clock = fakeClock();
    logged = [];
    const log = createJsonLog(
      "api",
      "info",
      () => new Date(0),
      (line) => void logged.push(line),
    );
    api = await startApi({
      extensions: FEATURES,
      state: sample.state,
      address: "127.0.0.1",
      access: ANYONE,
      port: 0,
      clock,
      log,
    });
  });

  afterEach(() => api.stop());

  const at = () => ({ address: "127.0.0.1", port: api.port });

  function sendRequest(path: string, { method = "GET", headers = {}, body }: RequestOptions = {}) {
    const { promise, resolve, reject } = Promise.withResolvers<{
      status: number;
      headers: NodeJS.Dict<string | string[]>;
      text: string;
    }>();
    const sent = request({ ...at(), host: "127.0.0.1", path, method, headers, agent: false }, (response) => {
      let text = "";
      response.on("data", (part: Buffer) => {
        text += part.toString();
      });
      response.once("end", () => resolve({ status: response.statusCode ?? 0, headers: response.headers, text }));
    });
    sent.once("error", reject);
    sent.end(body);
    return promise;
  }

  async function errorOf(path: string, options: RequestOptions = {}) {
    const { status, headers, text } = await sendRequest(path, options);
    return { status, headers, error: (JSON.parse(text) as { error: Record<string, string> }).error };
  }

  it("serves every listed route", async () => {
    const { routes } = (await requestApi(at(), "/")) as { routes: string[] };
    expect(routes).to.include("GET /health");
    sample.dns = dnsState().dns;
    sample.vips = new VipNode().running();
    sample.learn(nodeFact("m1"), taskFact("m1", sampleTask()));
    const status = async () => ({ store: "file", masters: ["m1"] });
    const masters: MasterControl = {
      commands: { status, promote: status, demote: status, moveStore: status, renumber: async () => ({ subnets: [] }) },
      report: () => ({ hasMaster: true, conflicts: [] }),
      allocatedNodes: () => new Map(),
    };
    Object.assign(sample.state, { masters: () => masters });
    Object.assign(
      sample.state,
      HOST_METADATA_STATE.provide(() => ({ clusterId: () => "abc", daemonHosts: async () => [] })),
    );
    Object.assign(
      sample.state,
      CERTIFICATE_SOURCE.provide(() => certificateSource({ a: [ISSUED] })),
    );
    Object.assign(
      sample.state,
      ROLLBACK_STATE.provide(() => async () => []),
    );
    // edge-lb.test.ts requests the routes that need a running pool or belong to Edge-LB's API.
    const isPoolRoute = (route: string) =>
      route.includes("/v1/pools/") || EDGE_LB_ENDPOINTS.some(({ name }) => name === route);
    for (const route of routes.filter((each) => !isPoolRoute(each))) {
      const [method = "", shape = ""] = route.split(" ");
      const path = shape
        .replace("metrics/{name}", "metrics/dns")
        .replace(/^\/status$/, "/status?application=dcos_dns")
        .replace("{name}", "ready.spartan")
        .replace("policy/check", "policy/check?from=web&to=db&port=tcp/80")
        .replace(/workloads\/\w+/, "$&?name=app")
        .replace("drains/connections", "drains/connections?node=m1")
        .replace("query", "query?name=ready.spartan");
      const drain = '{"target": "node", "id": "m1", "drain": true, "force": true}';
      const web = '{"action": "create", "pool": {"name": "web", "haproxy": {"frontends": [], "backends": []}}}';
      const bodies = {
        "/v1/nodes/forget": '{"nodes": ["n9"]}',
        "/v1/nodes/promote": '{"node": "m1"}',
        "/v1/nodes/demote": '{"node": "m1"}',
        "/v1/nodes/renumber": '{"node": "m1"}',
        "/v1/store": '{"store": "file"}',
        "/v1/restore": '{"id": "00000000-0000-4000-8000-000000000000"}',
        "/v1/nodes/remove": '{"node": "n9"}',
        "/v1/nodes/trust": JSON.stringify({ node: "m1", publicKey: "ab".repeat(32) }),
        "/v1/secrets/rotate": "{}",
        "/v1/encryption": '{"mode": "off"}',
        "/v1/encryption/rotate": '{"node": "m1"}',
        "/v1/probes": '{"node": "m1", "address": "9.0.0.2", "port": 80}',
        "/v1/udp-flows": '{"node": "m1", "address": "9.0.0.2", "port": 53}',
        "/v1/drains": drain,
        "/v1/compose/projects": '{"action": "forget", "project": "shop"}',
        "/v1/migration": '{"publishers": "off"}',
        "/v1/pools": web,
        "/v1/certificates/renew": '{"name": "WWW.example.com."}',
        "/v1/certificates/revoke": '{"name": "www.example.com"}',
        "/v1/policies": '{"remove": ["db"]}',
        "/v1/settings": '{"action": "unset", "key": "overlay_mtu"}',
        "/v1/networks": '{"action": "create", "name": "red"}',
      };
      const body = Object.entries(bodies).find(([end]) => path.endsWith(end))?.[1] ?? '{"agents": []}';
      // The event stream never ends.
      const reading = path === "/v1/events" ? { method: "HEAD" } : {};
      const options = method === "GET" ? reading : { method, headers: JSON_TYPE, body };
      if (path.endsWith("forget")) sample.members.push(member("n9", "left"));
      expect((await sendRequest(path, options)).status, route).to.equal(200);
    }
  });

  it("matches one path segment as the name and counts all names under one route", async () => {
    sample.dns = dnsState().dns;
    expect((await sendRequest("/v1/hosts/ready%2Espartan")).text).to.equal(
      '[{"host":"ready.spartan","ip":"127.0.0.1"}]',
    );
    expect((await sendRequest("/v1/hosts/a/b")).status).to.equal(404);
    expect((await sendRequest("/v1/hosts/")).status).to.equal(404);
    expect((await sendRequest("/v1/hosts/a..b")).status).to.equal(400);
    expect((await sendRequest("/v1/hosts/a", { method: "POST" })).status).to.equal(405);
    const { text } = await sendRequest("/metrics");
    expect(text).to.include('dcos_net_http_requests_total{route="/v1/hosts/{name}",status="200"} 1');
  });

  it("returns an error from DNS routes if DNS is disabled", async () => {
    sample.dns = undefined;
    const { status, error } = await errorOf("/v1/records");
    expect([status, error["code"]]).to.deep.equal([503, "unavailable"]);
    expect(error["said"]).to.include("DNS is disabled");
  });

  it("reports its version in the DC/OS format", async () => {
    const { text, headers } = await sendRequest("/v1/version");
    expect(text).to.equal(`{"Service":"dcos-net","Version":"${VERSION}"}`);
    expect(headers["content-type"]).to.equal("application/json; charset=utf-8");
  });

  it("returns 503 from /health if the node is unhealthy", async () => {
    expect((await sendRequest("/health")).status).to.equal(200);
    sample.settled = false;
    const { status, text } = await sendRequest("/health");
    expect(status).to.equal(503);
    expect(JSON.parse(text)).to.include({ healthy: false });
  });

  it("serves metrics that count earlier requests by route", async () => {
    await sendRequest("/v1/nodes");
    await sendRequest("/no/such/path");
    const { text, headers } = await sendRequest("/metrics");
    expect(headers["content-type"]).to.match(/^text\/plain; version=0\.0\.4/);
    expect(text).to.include('dcos_net_http_requests_total{route="/v1/nodes",status="200"} 1');
    expect(text).to.include('dcos_net_http_requests_total{route="none",status="404"} 1');
  });

  it("rejects an unlisted Host on every route", async () => {
    for (const path of ["/v1/nodes", "/no/such/path"]) {
      const { status, error } = await errorOf(path, { headers: { Host: `evil.example:${api.port}` } });
      expect(status).to.equal(421);
      expect(error).to.include({ code: "permission" });
    }
    expect((await sendRequest("/v1/nodes", { headers: { Host: `localhost:${api.port}` } })).status).to.equal(200);
  });

  it("rejects cross-site browser requests", async () => {
    const body = '{"agents": []}';
    for (const type of ["application/x-www-form-urlencoded", "text/plain", "multipart/form-data; boundary=x", ""]) {
      const { status, error } = await errorOf("/overlay-master/agents/delete", {
        method: "POST",
        headers: type === "" ? {} : { "Content-Type": type },
        body,
      });
      expect(status, type).to.equal(415);
      expect(error["remedy"]).to.include("Content-Type: application/json");
    }
    const preflight = await sendRequest("/overlay-master/agents/delete", {
      method: "OPTIONS",
      headers: { Origin: "http://evil.example", "Access-Control-Request-Method": "POST" },
    });
    expect(preflight.status).to.equal(405);
    expect(Object.keys(preflight.headers).filter((name) => name.startsWith("access-control"))).to.deep.equal([]);
    expect(sample.forgotten).to.deep.equal([]);
  });

  it("rejects unsupported methods and lists the allowed ones", async () => {
    for (const [path, method, allow] of [
      ["/v1/nodes", "POST", "GET, HEAD"],
      ["/v1/nodes", "DELETE", "GET, HEAD"],
      ["/overlay-master/agents/delete", "GET", "POST"],
    ] as const) {
      const { status, headers, error } = await errorOf(path, { method });
      expect(status).to.equal(405);
      expect(headers["allow"]).to.equal(allow);
      expect(error["tried"]).to.equal(`${method} ${path}`);
    }
    expect(await sendRequest("/v1/nodes", { method: "HEAD" })).to.include({ status: 200, text: "" });
  });

  for (const [what, invalid, remedy, right] of [
    ["malformed JSON", { body: "{'nodes': [n2]}" }, "keys and strings in double quotes", { body: '{"nodes": ["n2"]}' }],
    ["another encoding", { type: "application/json; charset=latin1" }, "encode the body as UTF-8", {}],
    ["a missing field", { body: "{}" }, 'send {"nodes": ["ID"]} with IDs from GET /v1/nodes', {}],
    ["an invalid node ID", { body: '{"nodes": [""]}' }, "with IDs from GET /v1/nodes", {}],
    ["too many bytes", { body: `{"nodes": ["n2"]}${" ".repeat(1 << 20)}` }, "split the body into several requests", {}],
  ] as const) {
    it(`rejects a body with ${what} and accepts the suggested correction`, async () => {
      sample.learn(nodeFact("n2"));
      sample.members.push(member("n2", "unreachable"));
      const send = ({ type = "application/json", body = '{"nodes": ["n2"]}' }) => {
        return errorOf("/v1/nodes/forget", { method: "POST", headers: { "Content-Type": type }, body });
      };
      const { status, error } = await send(invalid);
      expect(status).to.be.within(400, 499);
      expect(error["remedy"]).to.include(remedy);
      expect((await send(right)).status).to.equal(200);
    });
  }

  it("rejects unknown paths and parameters", async () => {
    const unknown = await errorOf("/v1/node");
    expect(unknown.status).to.equal(404);
    expect(unknown.error).to.deep.equal({
      code: "not-found",
      tried: "GET /v1/node",
      said: "there is no such path",
      remedy: "use GET / to list the routes",
    });
    expect((await errorOf("/v1/tasks?nmae=x")).status).to.equal(400);
    expect((await errorOf("/metrics?x=1")).status).to.equal(400);
    expect((await errorOf("/V1/nodes")).status).to.equal(404);
  });

  it("rejects malformed, oversized and compressed bodies", async () => {
    const send = (body: string, headers = {}) =>
      errorOf("/v1/nodes/forget", { method: "POST", headers: { ...JSON_TYPE, ...headers }, body });
    expect((await send("{")).status).to.equal(400);
    expect((await send("5")).status).to.equal(400);
    expect((await send("")).status).to.equal(400);
    expect((await send(`{"nodes": ["${"x".repeat(1 << 20)}"]}`)).status).to.equal(413);
    expect((await send("{}", { "Content-Encoding": "gzip" })).status).to.equal(415);
    expect(sample.forgotten).to.deep.equal([]);
  });

  it("logs the client and outcome of each write request", async () => {
    await sendRequest("/overlay-master/agents/delete", { method: "POST", headers: JSON_TYPE, body: '{"agents": []}' });
    const line = logged.map((each) => JSON.parse(each)).find(({ event }) => event === "asked for a change");
    expect(line).to.include({ asked: "POST /overlay-master/agents/delete", from: "127.0.0.1", user: 0, status: 200 });
  });

  it("returns 429 above the rate limit and then recovers", async () => {
    const statuses: number[] = [];
    for (let count = 0; count < 101; count++) statuses.push((await sendRequest("/v1/version")).status);
    expect(statuses.filter((status) => status === 200)).to.have.lengthOf(100);
    const { status, headers } = await sendRequest("/v1/version");
    expect({ status, after: headers["retry-after"] }).to.deep.equal({ status: 429, after: "1" });
    await clock.advance(1000);
    expect((await sendRequest("/v1/version")).status).to.equal(200);
  });

  it("returns 504 if the store hangs", async () => {
    sample.members.push(member("n9", "left"));
    const { promise: received, resolve } = Promise.withResolvers<void>();
    sample.forget = () => {
      resolve();
      return new Promise<void>(() => {});
    };
    const answer = errorOf("/v1/nodes/forget", { method: "POST", headers: JSON_TYPE, body: '{"nodes": ["n9"]}' });
    await received;
    await clock.advance(30_000);
    const { status, error } = await answer;
    expect(status).to.equal(504);
    expect(error).to.include({ code: "timeout" });
  });

  it("disconnects a client that sends too slowly", async () => {
    const timers = clock.pending();
    const { socket, output, closed } = openConnection(api.port);
    socket.write("POST /v1/nodes/forget HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n");
    socket.write("Content-Length: 100\r\n\r\n{");
    while (clock.pending() === timers) await Bun.sleep(5);
    await clock.advance(15_000);
    await closed;
    expect(output())
      .to.match(/^HTTP\/1\.1 408 /)
      .and.to.include('"code":"timeout"');
  });

  it("limits concurrency to 64 requests and then recovers", async () => {
    sample.members.push(member("n9", "left"));
    const { promise: stored, resolve } = Promise.withResolvers<void>();
    let requestCount = 0;
    sample.forget = () => {
      requestCount += 1;
      return stored;
    };
    const forget = () =>
      sendRequest("/v1/nodes/forget", { method: "POST", headers: JSON_TYPE, body: '{"nodes": ["n9"]}' });
    const answers = Array.from({ length: 64 }, forget);
    while (requestCount < 64) await Bun.sleep(5);
    expect(await sendRequest("/v1/version")).to.have.property("status", 429);
    resolve();
    for (const answer of answers) expect(await answer).to.have.property("status", 200);
    expect(await sendRequest("/v1/version")).to.have.property("status", 200);
  });

  it("closes the connection after an oversized request, with or without Content-Length", async () => {
    const { socket, output, closed } = openConnection(api.port);
    socket.write("POST /v1/nodes/forget HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n");
    socket.write("Transfer-Encoding: chunked\r\n\r\n");
    const piece = `10000\r\n${"x".repeat(0x10000)}\r\n`;
    for (let count = 0; count < 17; count++) socket.write(piece);
    await closed;
    expect(output()).to.match(/^HTTP\/1\.1 413 /);
    expect(sample.forgotten).to.deep.equal([]);
  });

  it("logs internal errors without exposing them to the client", async () => {
    sample.forget = () => Promise.reject(new TypeError("secret detail"));
    sample.members.push(member("n9", "left"));
    const { status, error } = await errorOf("/v1/nodes/forget", {
      method: "POST",
      headers: JSON_TYPE,
      body: '{"nodes": ["n9"]}',
    });
    expect(status).to.equal(500);
    expect(JSON.stringify(error)).not.to.include("secret");
    expect(logged.join("")).to.include("secret detail");
  });

  it("binds only its configured address and releases the port on stop", async () => {
    const { port } = api;
    const elsewhere = rejectionOf(requestApi({ address: "127.0.0.2", port }, "/v1/version"));
    expect((await elsewhere).reason).to.equal("connection refused");
    await api.stop();
    expect(await rejectionOf(requestApi({ address: "127.0.0.1", port }, "/v1/version"))).to.include({
      code: "unavailable",
    });
    api = await startApi({
      extensions: FEATURES,
      state: sample.state,
      address: "127.0.0.1",
      access: ANYONE,
      port,
      clock,
      log: createJsonLog(
        "api",
        "error",
        () => new Date(0),
        () => {},
      ),
    });
    expect(api.port).to.equal(port);
  });

  it("suggests how to find the process if the port is in use", async () => {
    const log = createJsonLog(
      "api",
      "error",
      () => new Date(0),
      () => {},
    );
    const again = startApi({
      extensions: FEATURES,
      state: sample.state,
      address: "127.0.0.1",
      access: ANYONE,
      port: api.port,
      clock,
      log,
    });
    expect(await rejectionOf(again)).to.include({
      code: "io",
      remedy: "find the process that is using the port: ss -lntp",
    });
  });

  describe("with the API client", () => {
    it("returns responses and rethrows API errors", async () => {
      expect(await requestApi(at(), "/v1/version")).to.deep.equal({ Service: "dcos-net", Version: VERSION });
      const error = await rejectionOf(requestApi(at(), "/v1/nodes/forget", { nodes: ["nobody"] }));
      expect(error).to.be.instanceOf(NetError);
      expect(error).to.include({ code: "not-found", tried: "forget nodes", reason: "unknown node ID nobody" });
    });

    it("concatenates pages", async () => {
      const facts = Array.from({ length: 1500 }, (_, index) => taskFact("m1", sampleTask({ id: `t${index}` })));
      sample.learn(...facts);
      const filters = { framework: "marathon", name: undefined };
      const tasks = await requestAllPages(at(), "/v1/tasks", filters, (page: TaskPage) => page.tasks);
      expect(new Set(tasks.map(({ id }) => id)).size).to.equal(1500);
      expect(tasks).to.have.lengthOf(1500);
    });

    it("ignores proxy settings", async () => {
      const before = process.env["http_proxy"];
      process.env["http_proxy"] = "http://127.0.0.1:1";
      try {
        expect(await requestApi(at(), "/v1/version")).to.include({ Service: "dcos-net" });
      } finally {
        if (before === undefined) delete process.env["http_proxy"];
        else process.env["http_proxy"] = before;
      }
    });

    it("detects a server that is not an agent", async () => {
      const other = Bun.serve({ port: 0, hostname: "127.0.0.1", fetch: () => new Response("<html>") });
      try {
        const { port = 0 } = other;
        const error = await rejectionOf(requestApi({ address: "127.0.0.1", port }, "/v1/nodes"));
        expect(error).to.include({ code: "unsupported" });
        expect(error.reason).to.include("not a dcos-net agent");
      } finally {
        await other.stop(true);
      }
    });
  });
});

it("the API works with the system clock", async () => {
  const log = createJsonLog(
    "api",
    "error",
    () => new Date(0),
    () => {},
  );
  const api = await startApi({
    extensions: FEATURES,
    state: sampleState().state,
    address: "127.0.0.1",
    access: ANYONE,
    port: 0,
    clock: systemClock,
    log,
  });
  try {
    expect(await requestApi({ address: "127.0.0.1", port: api.port }, "/v1/nodes")).to.have.lengthOf(1);
  } finally {
    await api.stop();
  }
});
