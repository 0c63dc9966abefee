import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import * as fc from "fast-check";
import { MesosDnsApi } from "../../../../dns/mesos/api.ts";
import { configuredLabelMode, parseHostPort, readMesosDnsConfig } from "../../../../dns/mesos/config.ts";
import { generateMesosRecords, type RecordOptions, type SourceRule } from "../../../../dns/mesos/records.ts";
import { readState } from "../../../../dns/mesos/state.ts";
import { buildMesosZone, toServedRecord } from "../../../../dns/mesos/zone.ts";
import { Zones } from "../../../../dns/zones.ts";
import { tryParseIp } from "../../../../lib/address.ts";
import { skipBecause } from "../../../support/needs-root.ts";

const FIXTURES = process.env["DCOS_NET_FIXTURES"];
const CONFIG = '{"masters":["127.0.0.1:5050"],"listener":"127.0.0.1"}';

function resolve(host: string): readonly string[] {
  if (host === "localhost") return ["127.0.0.1"];
  return tryParseIp(host) === undefined ? [] : [host];
}

async function recordsFor(
  state: unknown,
  text = CONFIG,
  sourceRule: SourceRule = "first",
  isHostLocal?: RecordOptions["isHostLocal"],
) {
  const config = readMesosDnsConfig(text, "config.json", 1);
  const generated = await generateMesosRecords(await readState(state, () => {}), {
    domain: config.Domain,
    labels: configuredLabelMode(config),
    sources: config.IPSources,
    sourceRule,
    isHostLocal,
    isOnOverlay: (address) => address.startsWith("9."),
    masters: (config.Masters ?? []).flatMap((master) => parseHostPort(master) ?? []),
    server: config.SOAMname,
    serverAddresses: ["127.0.0.1"],
    resolve,
  });
  return { config, generated };
}

interface Transfer {
  readonly Records: Readonly<Record<string, Readonly<Record<string, readonly string[]>>>>;
}

function lines({ Records }: Transfer): string[] {
  return Object.entries(Records)
    .flatMap(([type, names]) =>
      Object.entries(names).flatMap(([name, values]) => values.map((value) => `${type} ${name} ${value}`)),
    )
    .sort();
}

describe("Mesos-DNS records", () => {
  it("match the original implementation for its example state", async function () {
    // Set this to a directory of data recorded from Mesos-DNS.
    if (FIXTURES === undefined) skipBecause(this, "DCOS_NET_FIXTURES is not set");
    const read = (name: string): string => readFileSync(join(FIXTURES, "mesos-dns", name), "utf8");
    // The answer was recorded with this leader in the state.
    const state = { ...(JSON.parse(read("fake.json")) as object), leader: "master@127.0.0.1:5050" };
    const { config, generated } = await recordsFor(state, read("config.json"));
    const api = new MesosDnsApi(() => ({ config, generated, serial: 1, version: "1" }));
    const { body } = api.answer({ method: "GET", path: "/v1/axfr", accept: "" });
    const expected = lines(JSON.parse(read("axfr-of-fake.json")) as Transfer);
    expect(expected.length).to.equal(146);
    expect(lines(JSON.parse(body) as Transfer)).to.deep.equal(expected);
  });

  it("use the next IP source instead of an address that exists only on the agent's host", async () => {
    const container_status = { network_infos: [{ ip_addresses: [{ ip_address: "172.18.0.2" }] }] };
    const statuses = [{ state: "TASK_RUNNING", timestamp: 1, container_status }];
    const tasks = ["x-S1", "x-S2"].map((slave_id) => ({
      id: slave_id,
      name: "web",
      slave_id,
      state: "TASK_RUNNING",
      statuses,
    }));
    const slaves = [1, 2].map((number) => ({ id: `x-S${number}`, pid: `slave(1)@10.0.0.${number}:5051` }));
    const cluster = { leader: "master@10.0.0.9:5050", slaves, frameworks: [{ name: "marathon", tasks }] };
    const { generated } = await recordsFor(cluster, CONFIG, "together", (_address, [agent]) => agent === "10.0.0.1");
    const hosts = generated.records.filter(({ name }) => name === "web.marathon.mesos.").map(({ host }) => host);
    expect(hosts).to.have.members(["10.0.0.1", "172.18.0.2"]);
  });

  const text = fc.oneof(fc.string({ unit: "binary", maxLength: 120 }), fc.constantFrom("a b", "x.y/z", "", "日本"));
  const junk = fc.oneof(text, fc.jsonValue());
  const address = fc.constantFrom("10.1.2.3", "fd01::1", "nonsense", "");
  const task = fc.record(
    {
      id: junk,
      name: junk,
      slave_id: fc.constantFrom("x-S1", "x-S2", "gone"),
      state: fc.constantFrom("TASK_RUNNING", "TASK_LOST"),
      resources: fc.record({ ports: fc.oneof(junk, fc.constantFrom("[80]", "[31000-31002, 5-5]", "[9-1]")) }),
      discovery: fc.oneof(
        junk,
        fc.record({
          name: junk,
          ports: fc.record({
            ports: fc.array(fc.record({ number: fc.oneof(fc.nat(70_000), junk), protocol: junk, name: junk })),
          }),
        }),
      ),
      statuses: fc.array(
        fc.record({
          state: fc.constant("TASK_RUNNING"),
          timestamp: fc.oneof(fc.double(), junk),
          container_status: fc.record({
            network_infos: fc.array(fc.record({ ip_addresses: fc.array(fc.record({ ip_address: address })) })),
          }),
        }),
        { maxLength: 3 },
      ),
    },
    { requiredKeys: ["state", "slave_id"] },
  );
  const pid = fc.oneof(junk, fc.constantFrom("slave(1)@10.0.0.1:5051", "slave(1)@[fd00::1]:5051", "slave(1)@host:1"));
  const state = fc.record({
    leader: fc.constantFrom("master@10.0.0.9:5050", "master@some-host:5050"),
    slaves: fc.array(fc.record({ id: fc.constantFrom("x-S1", "x-S2"), pid }, { requiredKeys: ["id"] })),
    frameworks: fc.array(fc.record({ name: junk, pid, tasks: fc.array(task, { maxLength: 4 }) }), { maxLength: 3 }),
  });

  it("can be generated for any state, and all served records are encodable", async () => {
    await fc.assert(
      fc.property(state, async (value) => {
        const { config, generated } = await recordsFor(value);
        const served = generated.records.flatMap((record) => toServedRecord(record, config) ?? []);
        const zones = new Zones([buildMesosZone(config, 1)]);
        zones.put("mesos", served);
        for (const { name } of zones) expect(name).to.equal(name.toLowerCase());
        expect(zones.get("leader.mesos") === undefined).to.equal(value.leader.includes("some-host"));
      }),
    );
  });

  it("follow the configured address source rule", async () => {
    const statuses = [
      {
        state: "TASK_RUNNING",
        timestamp: 1,
        container_status: {
          network_infos: [{ ip_addresses: [{ ip_address: "9.0.0.1" }, { ip_address: "fd01::1" }] }],
        },
      },
    ];
    const value = {
      leader: "master@10.0.0.9:5050",
      slaves: [{ id: "x-S1", pid: "slave(1)@10.0.0.1:5051" }],
      frameworks: [{ name: "f", tasks: [{ id: "t", name: "t", slave_id: "x-S1", state: "TASK_RUNNING", statuses }] }],
    };
    const config = '{"masters":["10.0.0.9:5050"],"IPSources":["host","netinfo"]}';
    const of = async (rule: SourceRule) =>
      (await recordsFor(value, config, rule)).generated.records.flatMap(({ name, host }) =>
        name === "t.f.mesos." ? host : [],
      );
    expect(await of("first")).to.deep.equal(["10.0.0.1"]);
    expect(await of("together")).to.deep.equal(["10.0.0.1", "fd01::1"]);
  });

  it("lead to a task in each network mode, whichever side of a port mapping it declares", async () => {
    const port_mappings = [{ host_port: 31_000, container_port: 80 }];
    const [mapped, bridged] = [
      { network_infos: [{ port_mappings }] },
      { docker: { network: "BRIDGE", port_mappings } },
    ];
    const cases = [
      ["10.0.0.1", {}, 31_000, "10.0.0.1:31000"],
      ["9.0.0.2", {}, 80, "9.0.0.2:80"],
      ["9.0.0.2", {}, undefined, "9.0.0.2:31000"],
      ["9.0.0.2", mapped, 31_000, "9.0.0.2:80"],
      ["9.0.0.2", mapped, undefined, "9.0.0.2:80"],
      ["10.88.8.2", mapped, 80, "10.0.0.1:31000"],
      ["172.17.0.2", bridged, 80, "10.0.0.1:31000"],
      ["172.17.0.2", bridged, undefined, "10.0.0.1:31000"],
      ["192.168.50.2", {}, 80, "192.168.50.2:80"],
    ] as const;
    for (const [ip_address, container, number, expected] of cases) {
      const task = {
        ...{ id: "t", name: "t", slave_id: "x-S1", state: "TASK_RUNNING", resources: { ports: "[31000-31000]" } },
        container,
        discovery: number && { name: "t", ports: { ports: [{ number, protocol: "tcp" }] } },
        statuses: [
          { state: "TASK_RUNNING", container_status: { network_infos: [{ ip_addresses: [{ ip_address }] }] } },
        ],
      };
      const slaves = [{ id: "x-S1", pid: "slave(1)@10.0.0.1:5051" }];
      const state = { leader: "master@10.0.0.9:5050", slaves, frameworks: [{ name: "f", tasks: [task] }] };
      const { records } = (await recordsFor(state, CONFIG, "reachable")).generated;
      const find = (wanted = "") => records.flatMap(({ name, host }) => (name === wanted ? host : [])).join();
      const [target, port] = find("_t._tcp.f.mesos.").split(":");
      expect(`${find(target)}:${port}`, JSON.stringify([ip_address, container, number])).to.equal(expected);
      expect(find("t.f.mesos.")).to.equal(find(target));
    }
  });

  it("number the masters in order, with an unlisted leader last", async () => {
    const { generated } = await recordsFor(
      { leader: "master@10.0.0.9:5050" },
      '{"masters":["10.0.0.1:5050","10.0.0.2:5050"]}',
    );
    const masters = generated.records
      .filter(({ name }) => /^master\d/.test(name))
      .map(({ name, host }) => `${name} ${host}`);
    expect(masters).to.deep.equal(["master0.mesos. 10.0.0.1", "master1.mesos. 10.0.0.2", "master2.mesos. 10.0.0.9"]);
  });
});
