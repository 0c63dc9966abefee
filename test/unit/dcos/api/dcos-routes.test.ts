import { connect } from "node:net";
import { expect } from "chai";
import type { Access, Owner } from "../../../../agent/http/access.ts";
import { requestApi } from "../../../../agent/http/client.ts";
import type { NodeEntry } from "../../../../agent/http/nodes.ts";
import { type Api, startApi } from "../../../../agent/http/server.ts";
import { FEATURES } from "../../../../cli/features.ts";
import { type DaemonHost, HOST_METADATA_STATE } from "../../../../dcos/agent/state.ts";
import { REGISTRIES } from "../../../../dcos/api/dcos-metrics.ts";
import { ANYONE, member, type SampleState, sampleState } from "../../../support/agent/api-state.ts";
import { nodeFact } from "../../../support/cluster/facts.ts";
import { dnsState } from "../../../support/dns/state.ts";
import { fakeClock } from "../../../support/fake-clock.ts";
import { silentLog } from "../../cluster/allocation/fixture.ts";

const CLUSTER_ID = "ybndrfg8ejkmcpqxot1uwisza345h769ybndrfg8ejkmcpqxot1y";
const DIRECT = { Host: "localhost:62080" };
const ADMIN_ROUTER = { Host: "dcos.example.com", "X-Real-IP": "10.1.2.3", "X-Forwarded-For": "10.1.2.3" };

describe("the API for clients of the DC/OS daemon", () => {
  let sample: SampleState;
  let api: Api;
  let owner: Owner;
  let clusterId: string | undefined;
  let daemonHosts: DaemonHost[];
  let access: { -readonly [Key in keyof Access]: Access[Key] };

  beforeEach(async () => {
    sample = sampleState();
    sample.dns = dnsState().dns;
    [owner, clusterId, daemonHosts] = [65_534, CLUSTER_ID, []];
    access = { ...ANYONE, adminRouter: { apiPort: 62_080 }, ownerOf: () => owner };
    const hostMetadata = { clusterId: () => clusterId, daemonHosts: async () => daemonHosts };
    const state = { ...sample.state, ...HOST_METADATA_STATE.provide(() => hostMetadata) };
    const options = { address: "127.0.0.1", port: 0, clock: fakeClock(), log: silentLog };
    api = await startApi({ ...options, extensions: FEATURES, state, access });
  });

  afterEach(() => api.stop());

  /** Uses HTTP/1.0, as Admin Router does for this upstream. */
  async function send(target: string, headers: Readonly<Record<string, string>> = DIRECT, method = "GET") {
    const socket = connect(api.port, "127.0.0.1");
    const lines = Object.entries(headers).map(([name, value]) => `${name}: ${value}\r\n`);
    socket.write(`${method} ${target} HTTP/1.0\r\n${lines.join("")}\r\n`);
    let response = "";
    for await (const part of socket) response += String(part);
    return { status: Number(response.split(" ")[1]), text: response.slice(response.indexOf("\r\n\r\n") + 4) };
  }
  const statusOf = async (...request: Parameters<typeof send>) => (await send(...request)).status;
  const readSeries = async (path: string) => (await send(path)).text.split("\n").filter((line) => /^\w/.test(line));

  it("serves the daemon's routes through Admin Router under any hostname", async () => {
    for (const path of ["/v1/nodes", "/v1/nodes/", "/v1/nodes?force", "/v1/version", "/v1/metrics/", "/v1/hosts/a"])
      expect(await statusOf(path, ADMIN_ROUTER), path).to.equal(200);
    expect(await statusOf("/v1/nodes", { ...ADMIN_ROUTER, Host: "dcos.example.com:8443" })).to.equal(200);
    owner = 99;
    expect(JSON.parse((await send("/v1/records", ADMIN_ROUTER)).text)).to.deep.include({
      name: "ready.spartan",
      rtype: "A",
      host: "127.0.0.1",
    });
  });

  it("exposes no other route and no change through Admin Router, unless api_names lists the hostname", async () => {
    [owner, access.remoteChanges] = [0, true];
    for (const Host of ["dcos.example.com", "10.0.0.1", "localhost"]) {
      for (const path of ["/v1/backup", "/v1/facts", "/v1/secrets", "/v2/pools", "/ui/", "/v1/vips/trace", "/"])
        expect(await statusOf(path, { ...ADMIN_ROUTER, Host }), `${Host} ${path}`).to.equal(403);
      for (const path of ["/v1/nodes", "/v1/drains"])
        expect(await statusOf(path, { ...ADMIN_ROUTER, Host }, "POST"), `${Host} ${path}`).to.equal(403);
    }
    expect(await statusOf("/v1/facts")).to.equal(200);
    access.names = new Set(["dcos.example.com"]);
    expect(await statusOf("/v1/facts", ADMIN_ROUTER)).to.equal(200);
  });

  it("rejects an unknown hostname if the client can be a browser, or if the host is not migrated", async () => {
    expect(await statusOf("/v1/nodes", { Host: "dcos.example.com" })).to.equal(421);
    expect(await statusOf("/v1/nodes", { ...ADMIN_ROUTER, Host: "other.example:62080" })).to.equal(421);
    for (owner of [1000, "remote", "gone"] as const) expect(await statusOf("/v1/nodes", ADMIN_ROUTER)).to.equal(421);
    owner = 0;
    Object.assign(access, { adminRouter: undefined });
    expect(await statusOf("/v1/nodes", ADMIN_ROUTER)).to.equal(421);
    expect(await statusOf("/v1/facts", { ...ADMIN_ROUTER, Host: "10.0.0.1" })).to.equal(200);
  });

  it("returns the cluster ID to the DC/OS UI", async () => {
    const { text } = await send("/lashup/key?_timestamp=1800000000000", ADMIN_ROUTER);
    expect(JSON.parse(text)).to.deep.equal({ zbase32_public_key: CLUSTER_ID });
    clusterId = undefined;
    expect(await statusOf("/lashup/key")).to.equal(404);
  });

  it("returns the daemon's status codes for its remaining routes", async () => {
    const expected = {
      "/v1/config": 501,
      "/v1/enumerate": 501,
      "/v1/metrics/other": 404,
      "/status?application=dcos_dns": 200,
      "/status?application=dcos_l4lb": 404,
      "/status?application=other": 400,
      "/status": 404,
    };
    for (const [path, status] of Object.entries(expected)) expect(await statusOf(path), path).to.equal(status);
  });

  it("reports metrics under the daemon's names", async () => {
    sample.members.push(member("a"), member("b", "unreachable"), member("c", "left"));
    sample.sources.push({ name: "mesos-master", tasks: 7, problem: undefined });
    sample.sources.push({ name: "mesos-agent", tasks: 2, problem: undefined });
    expect(await readSeries("/v1/metrics/lashup")).to.deep.equal(["gm_members 3", "gm_unreachable_nodes 1"]);
    expect(await readSeries("/v1/metrics/l4lb")).to.include.members(["vips 0", "backends 0", "local_tasks 2"]);
    expect(await readSeries("/v1/metrics/dns")).to.include('zone_records{zone="localhost."} 4');
    for (const [version, address, isLeader] of [
      [2, "10.0.0.1", 1],
      [3, "10.0.0.2", 0],
    ] as const) {
      sample.learn(nodeFact("m1", { masterSince: 1, leading: { address, since: 1 } }, version));
      expect(await readSeries("/v1/metrics/mesos_listener")).to.deep.equal([`is_leader ${isLeader}`, "tasks_total 7"]);
    }
  });

  it("puts each metric in exactly one registry", async () => {
    const readNames = async (path: string) =>
      [...(await send(path)).text.matchAll(/^# TYPE (\w+)/gm)].map(([, name]) => name);
    const registries = await Promise.all(REGISTRIES.map((name) => readNames(`/v1/metrics/${name}`)));
    expect(registries.slice(1).map((names) => names.length)).to.deep.equal([4, 2, 2, 6, 3]);
    const derivedCount = 5;
    expect(registries.flat()).to.have.length((await readNames("/metrics")).length + derivedCount);
    expect(new Set(registries.flat()).size).to.equal(registries.flat().length);
    expect(await readNames("/v1/metrics")).to.deep.equal(registries[0]);
  });

  it("lists public addresses and unmigrated hosts, but hides those hosts from commands", async () => {
    const fact = nodeFact("m1", {}, 2);
    sample.learn({ ...fact, body: { ...fact.body, publicAddresses: ["203.0.113.1"] } });
    sample.members.push(member("joining", "alive", "10.0.0.2"));
    daemonHosts = [3, 2, 1].map((number) => ({
      private_ip: `10.0.0.${number}`,
      public_ips: [`203.0.113.${number}0`],
      hostname: `host${number}`,
      updated: "2027-01-01T00:00:00.000Z",
    }));
    const entries = JSON.parse((await send("/v1/nodes", ADMIN_ROUTER)).text) as NodeEntry[];
    expect(entries.map((each) => [each.private_ip, each.hostname, each.public_ips, each.unmigrated])).to.deep.equal([
      ["10.0.0.2", "host2", ["203.0.113.20"], undefined],
      ["10.0.0.1", "m1.example", ["203.0.113.1"], undefined],
      ["10.0.0.3", "host3", ["203.0.113.30"], true],
    ]);
    expect(await requestApi({ address: "127.0.0.1", port: api.port }, "/v1/nodes")).to.deep.equal(entries.slice(0, 2));
  });
});
