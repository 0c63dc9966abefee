import { expect } from "chai";
import { LocalFacts } from "../../../../cluster/view/local-facts.ts";
import { HostPortReader } from "../../../../containers/attachments/host-ports.ts";
import { LIMIT } from "../../../../facts/limit.ts";
import {
  buildHostPortEntries,
  DEFAULT_NAT_OPTIONS,
  HOST_PORTS,
  type PortMapping,
} from "../../../../firewall/portmap-rules.ts";
import { FirewallRecords, recordEntry } from "../../../../firewall/records.ts";
import type { NodeState } from "../../../../gossip/state.ts";
import { GRACE_MS, LeaseReporter, type LocalContainer } from "../../../../inventory/local/leases.ts";
import { parseIp, parsePrefix } from "../../../../lib/address.ts";
import { createJsonLog } from "../../../../lib/log.ts";
import { SubjectIndex } from "../../../../policy/subject-index.ts";
import { FakeDisk } from "../../../fake-kernel/files.ts";
import { openFake } from "../../../fake-kernel/kernel.ts";
import { overlaysFact, publishContainer, publishTask, sampleTask, taskFact } from "../../../support/cluster/facts.ts";
import { fakeClock } from "../../../support/fake-clock.ts";

const ADDRESS = "9.0.1.6";
const ADDRESS6 = "fd01:b::6";
const OWNER = "dcos web eth0";
const WEB = { protocol: "tcp", host: 8090, container: 80, vips: [] } as const;

function tcp(hostPort: number, containerPort: number, hostIp?: string): PortMapping {
  return { protocol: "tcp", hostPort, containerPort, ...(hostIp !== undefined && { hostIp: parseIp(hostIp) }) };
}

function start(previousState?: NodeState) {
  const clock = fakeClock();
  const warnings: string[] = [];
  const log = createJsonLog(
    "test",
    "warn",
    () => new Date(),
    (line) => void warnings.push(line),
  );
  const facts = new LocalFacts({ id: "a", clock, log, previousState });
  facts.view.apply([{ type: "put", fact: overlaysFact("a") }]);
  const index = new SubjectIndex({ view: facts.view, clock });
  const records = new FirewallRecords(openFake(), new FakeDisk().files());
  const reader = new HostPortReader({ records, listNodeAddresses: () => ["192.0.2.1"], log });
  const leases = { list: (): LocalContainer[] => [] };
  const reporter = new LeaseReporter({
    facts,
    isViewComplete: () => true,
    maxWaitMs: 0,
    listContainers: () => leases.list(),
    listMesosContainers: undefined,
    hasDockerSource: false,
    listHostPorts: () => reader.list(),
    clock,
    random: () => 0.5,
    log,
  });
  const update = (): Promise<void> => {
    reporter.request();
    return clock.advance(GRACE_MS + 1500);
  };
  const lease = (...addresses: string[]): Promise<void> => {
    leases.list = () => [{ id: "web", runtime: "cni", addresses }];
    return update();
  };
  const forward = (mappings: readonly PortMapping[], prefixes = [`${ADDRESS}/25`, `${ADDRESS6}/80`]): Promise<void> => {
    const owner = { network: "dcos", containerId: "web", ifname: "eth0" };
    const request = { owner, addresses: prefixes.map(parsePrefix), mappings, ...DEFAULT_NAT_OPTIONS };
    for (const entry of buildHostPortEntries(request)) records.write(entry.table, OWNER, recordEntry(entry));
    return update();
  };
  const addContainer = (): void => {
    const networks = [{ overlay: "dcos", network: "dcos", addresses: [ADDRESS, ADDRESS6], aliases: [] }];
    publishContainer(facts.publisher, { id: "web", name: "web", networks });
  };
  const countAddresses = () =>
    facts.view.ownedBy("a", "workload").flatMap(({ body }) => body.hostPorts?.flatMap((each) => each.addresses) ?? [])
      .length;
  const ports = () => index.at(ADDRESS)?.ports;
  return { facts, index, records, update, leases, lease, warnings, forward, addContainer, countAddresses, ports };
}

describe("the host ports of workloads", () => {
  it("follow the firewall records of a container that is not a task", async () => {
    const { addContainer, forward, ports, records, update, countAddresses } = start();
    addContainer();
    await forward([tcp(8090, 80)]);
    expect([ports(), countAddresses()]).to.deep.equal([[WEB], 2]);
    await forward([tcp(8090, 80), { ...tcp(8090, 53), protocol: "udp" }]);
    expect(ports()).to.deep.equal([WEB, { protocol: "udp", host: 8090, container: 53, vips: [] }]);
    for (const table of Object.values(HOST_PORTS)) records.remove(table, OWNER);
    await update();
    expect([ports(), countAddresses()]).to.deep.equal([[], 0]);
  });

  it("reach an attachment that is identified later", async () => {
    const { lease, forward, ports } = start();
    await forward([tcp(8090, 80)]);
    await lease(ADDRESS);
    expect(ports()).to.deep.equal([WEB]);
  });

  it("belong only to the network on which they are published", async () => {
    const { lease, forward, ports, index } = start();
    await lease("10.255.0.6", ADDRESS);
    await forward([tcp(8090, 80)]);
    expect([ports(), index.at("10.255.0.6")?.ports]).to.deep.equal([[WEB], []]);
  });

  it("complete a task's declared ports without changing the task", async () => {
    const { facts, forward, ports } = start();
    const http = { protocol: "tcp", container: 80, name: "http", vips: [] } as const;
    const admin = { protocol: "tcp", host: 9001, container: 81, vips: [] } as const;
    publishTask(facts.publisher, { ...sampleTask(), ports: [http, admin] });
    await forward([tcp(8090, 80), tcp(8095, 80), tcp(9001, 81)]);
    expect(ports()).to.deep.equal([admin, { ...http, host: 8090 }, { ...http, host: 8095 }]);
    expect([...facts.view.snapshot().inventory.registrations.values()][0]?.body.ports).to.deep.equal([http, admin]);
  });

  it("omit ports that other nodes cannot reach, and addresses without a container", async () => {
    const { addContainer, forward, ports, countAddresses } = start();
    await forward([tcp(8090, 80)], ["10.88.0.2/16"]);
    expect(countAddresses()).to.equal(0);
    addContainer();
    await forward([tcp(22, 22, "127.0.0.1"), tcp(23, 23, "198.51.100.1"), tcp(8090, 80, "192.0.2.1")]);
    expect(ports()).to.deep.equal([WEB]);
  });

  it("include a large range, and are reported once if there are too many ranges", async () => {
    const { addContainer, forward, ports, warnings, update } = start();
    addContainer();
    await forward(Array.from({ length: 2000 }, (_, n) => tcp(30_000 + n, 20_000 + n)));
    expect(ports())
      .to.have.length(2000)
      .and.deep.include({ ...WEB, host: 31_999, container: 21_999 });
    expect(warnings).to.deep.equal([]);
    await forward(Array.from({ length: LIMIT.hostPortRanges + 1 }, (_, n) => tcp(30_000 + 2 * n, 20_000)));
    await update();
    expect(ports()).to.have.length(LIMIT.hostPortRanges);
    expect(warnings.map((line) => line.includes("too many host port ranges"))).to.deep.equal([true, true]);
  });

  it("are rejected if a range is impossible", () => {
    const { facts } = start();
    const all = { protocol: "tcp", host: 1, container: 1, count: 65_535 } as const;
    for (const ranges of [[{ ...all, host: 2 }], [all, all, all, all]]) {
      const body = { ...taskFact("a", sampleTask()).body, hostPorts: [{ addresses: [ADDRESS], ranges }] };
      expect(() => facts.publisher.publish("workload", body)).to.throw("ranges");
    }
  });

  it("are updated while the leases cannot be read", async () => {
    const { lease, leases, forward, ports, warnings } = start();
    await lease(ADDRESS);
    leases.list = () => expect.fail("unreadable lease");
    await forward([tcp(8090, 80)]);
    expect(ports()).to.deep.equal([WEB]);
    expect(warnings.join()).to.include("unreadable lease");
  });

  it("stay during a restart, and end with their container", async () => {
    const first = start();
    first.addContainer();
    await first.forward([tcp(8090, 80)]);
    const second = start(first.facts.state());
    expect(second.countAddresses()).to.equal(2);
    await second.forward([tcp(8090, 80)], [`${ADDRESS}/25`]);
    expect(second.countAddresses()).to.equal(1);
    second.facts.publisher.workloads.removeContainer("web");
    second.facts.publisher.flush();
    expect(second.countAddresses()).to.equal(0);
  });
});
