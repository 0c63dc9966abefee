import { expect } from "chai";
import { buildDomainAliases, generateRecords, type Subject } from "../../../dns/naming.ts";
import { formatRecordData } from "../../../dns/record.ts";
import { respond } from "../../../dns/respond.ts";
import type { Zones } from "../../../dns/zones.ts";
import type { Task } from "../../../inventory/task.ts";
import { decoded, localZones, queryBytes, taskWith } from "../../support/dns/messages.ts";

const DIRECTORY = "thisdcos.directory";
const DCOS = `dcos.${DIRECTORY}`;
const CLUSTER_ID = "c3zs6aubqe";

function zonesOf(...subjects: readonly Subject[]): Zones {
  const zones = localZones();
  for (const [index, subject] of subjects.entries()) zones.put(String(index), generateRecords(subject));
  return zones;
}

const zonesOfTasks = (...tasks: readonly Partial<Task>[]) =>
  zonesOf(...tasks.map((task): Subject => ({ kind: "task", task: taskWith(task) })));

/** The records of a name: `A 10.0.0.1`. */
function at(zones: Zones, name: string): string[] {
  const records = zones.get(name)?.sets.flatMap(({ records }) => records) ?? [];
  return records.map(({ data }) => `${data.type} ${formatRecordData(data)}`);
}

function resolve(zones: Zones, name: string, type: string) {
  const outcome = respond(queryBytes(name, type), "udp", {
    zones,
    aliases: buildDomainAliases(CLUSTER_ID),
    recursion: false,
  });
  if (outcome.outcome !== "reply") throw new Error(outcome.outcome);
  return decoded(outcome.message);
}

const APP = `myapp-mygroup.marathon`;

describe("DC/OS-compatible names", () => {
  it("use the DC/OS TTLs, NS and SOA records", () => {
    const zones = zonesOf({ kind: "fixed" }, { kind: "task", task: taskWith() });
    expect(resolve(zones, `${APP}.agentip.${DCOS}`, "A").answers?.[0]).to.have.property("ttl", 5);
    const [soa] = resolve(zones, DCOS, "SOA").answers ?? [];
    expect(soa).to.deep.include({ name: DCOS, ttl: 5 });
    expect(soa).to.have.property("data").that.deep.equals({
      mname: "ns.spartan",
      rname: "support.mesosphere.com",
      serial: 1,
      refresh: 60,
      retry: 180,
      expire: 86_400,
      minimum: 1,
    });
    const { answers, additionals } = resolve(zones, DCOS, "NS");
    expect(answers?.[0]).to.deep.include({ ttl: 3600, data: "ns.spartan" });
    expect(additionals?.map((each) => "data" in each && each.data)).to.deep.equal([
      "198.51.100.1",
      "fd01:d::c633:6401",
    ]);
  });

  it("map zk-1 to zk-5 to the first five masters, if there are any", () => {
    const cluster = (masters: readonly string[]): Subject => {
      return { kind: "cluster", cluster: { masters, leader: [], node: [], publicNode: [] } };
    };
    const seven = [1, 2, 3, 4, 5, 6, 7].map((number) => `10.0.0.${number}`);
    const addresses = (zones: Zones) => [1, 2, 3, 4, 5].map((number) => at(zones, `zk-${number}.zk`).join());
    expect(addresses(zonesOf(cluster(seven)))).to.deep.equal(seven.slice(0, 5).map((address) => `A ${address}`));
    expect(addresses(zonesOf(cluster([])))).to.deep.equal(["", "", "", "", ""]);
    expect(resolve(zonesOf(cluster([])), "zk-1.zk", "A").rcode).to.equal("NXDOMAIN");
  });

  it("resolve a task to its node, container and preferred addresses", () => {
    const both = { addresses: [{ address: "9.0.2.5" }, { address: "fd01:b::5" }] };
    const zones = zonesOfTasks(both);
    expect(at(zones, `${APP}.agentip.${DCOS}`)).to.deep.equal(["A 172.17.0.4"]);
    for (const kind of ["containerip", "autoip"])
      expect(at(zones, `${APP}.${kind}.${DCOS}`)).to.deep.equal(["A 9.0.2.5", "AAAA fd01:b::5"]);
    const port = { protocol: "tcp", container: 80, host: 31_080, vips: [] } as const;
    const mapped = zonesOfTasks({ ...both, ports: [port] });
    expect(at(mapped, `${APP}.autoip.${DCOS}`)).to.deep.equal(["A 172.17.0.4"]);
    expect(at(mapped, `${APP}.containerip.${DCOS}`)).to.deep.equal(["A 9.0.2.5", "AAAA fd01:b::5"]);
  });

  it("resolve a task without addresses to its node and omit containerip", () => {
    const zones = zonesOfTasks({ addresses: [] });
    expect(at(zones, `${APP}.autoip.${DCOS}`)).to.deep.equal(["A 172.17.0.4"]);
    expect(resolve(zones, `${APP}.containerip.${DCOS}`, "A").rcode).to.equal("NXDOMAIN");
  });

  it("use the node address as containerip for a host-mode task and add no PTR record", () => {
    const zones = zonesOfTasks({ mode: "host", addresses: [{ address: "172.17.0.4" }] });
    expect(at(zones, `${APP}.containerip.${DCOS}`)).to.deep.equal(["A 172.17.0.4"]);
    expect(
      generateRecords({ kind: "task", task: taskWith({ mode: "host" }) }).map(({ data }) => data.type),
    ).to.not.include("PTR");
  });

  it("merge instances and same-named frameworks without duplicate addresses", () => {
    const zones = zonesOfTasks({}, { id: "app.2" }, { id: "app.3", framework: { id: "F2", name: "Marathon" } });
    expect(at(zones, `${APP}.containerip.${DCOS}`)).to.deep.equal(["A 9.0.2.5"]);
    zones.put("0", []);
    zones.put("2", []);
    expect(at(zones, `${APP}.containerip.${DCOS}`)).to.deep.equal(["A 9.0.2.5"]);
    zones.put("1", []);
    expect(zones.exists(`${APP}.containerip.${DCOS}`)).to.equal(false);
  });

  it("drop slashes and keep dots for virtual IPs", () => {
    const vip = (label: string): Subject => {
      return { kind: "vip", vip: { label, framework: "marathon", addresses: ["11.0.0.1"] } };
    };
    const zones = zonesOf(vip("/mygroup/myapp"), vip("/api.hello-world"), vip("/a..B_c"));
    for (const name of ["mygroupmyapp", "api.hello-world", "a.b-c"])
      expect(at(zones, `${name}.marathon.l4lb.${DIRECTORY}`)).to.deep.equal(["A 11.0.0.1"]);
  });

  it("resolve case-insensitively under every alias and keep the alias in the response", () => {
    const port = { protocol: "tcp", container: 80, name: "http", vips: [] } as const;
    const zones = zonesOfTasks({ ports: [port] });
    for (const to of [`dcos.thisdcos.global`, `dcos.${CLUSTER_ID}.dcos.directory`]) {
      const [srv] = resolve(zones, `_${"MyApp-MyGroup"}._tcp.marathon.autoip.${to.toUpperCase()}`, "SRV").answers ?? [];
      expect(srv).to.have.property("type", "SRV");
      const target = (srv as { data: { target: string } }).data.target;
      expect(target).to.match(new RegExp(`^myapp-mygroup-wn5mc-s1\\.marathon\\.autoip\\.${to}$`));
      expect(resolve(zones, target, "A").answers?.[0]).to.deep.include({ name: target, data: "9.0.2.5" });
      expect(resolve(zones, `nothing.${to}`, "A").authorities?.[0]?.name).to.equal(to);
    }
    expect(resolve(zones, `${APP}.autoip.dcos.ybndrfg8ej.dcos.directory`, "A").rcode).to.equal("REFUSED");
  });

  it("are never forwarded under thisdcos.directory, even if they do not exist", () => {
    const zones = zonesOf({ kind: "fixed" });
    for (const name of [`foo.bar.${DIRECTORY}`, `x.${DIRECTORY}`, "foo.bar.thisdcos.global"]) {
      const { rcode, authorities } = resolve(zones, name, "A");
      expect([rcode, authorities?.map(({ type }) => type)]).to.deep.equal(["NXDOMAIN", ["SOA"]]);
    }
    expect(resolve(zones, DIRECTORY, "A").rcode).to.equal("NOERROR");
  });
});
