import { expect } from "chai";
import type { Fact } from "../../../facts/fact.ts";
import type { FactChange } from "../../../facts/view.ts";
import { FactView } from "../../../facts/view.ts";
import type { Task, TaskPort } from "../../../inventory/task.ts";
import { type Service, serviceName } from "../../../l4lb/service.ts";
import { VipTable } from "../../../l4lb/table.ts";
import { traceVip } from "../../../l4lb/trace.ts";
import type { KernelView, TraceHop, VipTraceQuery } from "../../../l4lb/trace-types.ts";
import { parseIp } from "../../../lib/address.ts";
import { drainChange, nodeFact, sampleTask, taskFact, vipFact } from "../../support/cluster/facts.ts";

const NOW = 61_000;

/** The scenario to trace. */
interface Scenario {
  readonly facts?: readonly Fact[];
  readonly changes?: readonly FactChange[];
  readonly pool?: readonly [string, string];
  readonly kernel?: Partial<KernelView>;
  /** Simulates drift from the desired kernel state. */
  readonly damage?: (services: Map<string, Service>) => void;
  readonly inDns?: boolean | "off";
}

const port = (overrides: Partial<TaskPort> = {}): TaskPort => ({
  protocol: "tcp",
  container: 80,
  vips: ["/app:80"],
  ...overrides,
});

function task(number: number, overrides: Partial<Task> = {}, owner = "n2"): Fact {
  const agent = { id: owner, addresses: ["10.0.0.2"] };
  const addresses = [{ address: `9.0.0.${number}` }];
  return taskFact(owner, sampleTask({ id: `app.${number}`, addresses, agent, ports: [port()], ...overrides }));
}

function trace(scenario: Scenario, query: Partial<VipTraceQuery> = {}): readonly TraceHop[] {
  const view = new FactView();
  const facts = [nodeFact("n2", { agents: ["n2"] }), ...(scenario.facts ?? [task(1)])];
  view.apply([...facts.map((fact) => ({ type: "put", fact }) as const), ...(scenario.changes ?? [])]);
  const [min = "11.0.0.0", max = "11.0.0.254"] = scenario.pool ?? [];
  const pools = { 4: { min: parseIp(min), max: parseIp(max) }, 6: undefined };
  const table = new VipTable({ node: "n1", addresses: ["10.0.0.1"], pools, drainMs: 300_000, now: () => NOW });
  table.begin(view.snapshot());
  const services = new Map([...table.rows].map(({ service }) => [serviceName(service), service]));
  scenario.damage?.(services);
  const { inventory, nodes } = view.snapshot();
  return traceVip(
    { name: "app.marathon", port: undefined, protocol: undefined, ...query },
    {
      table,
      tasks: [...inventory.registrations.values()],
      nodeOf: (id) => nodes.get(id),
      formatTask: ({ body }) => body.id,
      kernel: { problem: undefined, missing: [], services, ...scenario.kernel },
      hasDns: scenario.inDns !== "off",
      isNamed: () => scenario.inDns !== false,
      suggest: (word, among) => [...among].find((each) => each.startsWith(word.slice(0, 2))),
      now: NOW,
    },
  ).hops;
}

function broken(scenario: Scenario, query: Partial<VipTraceQuery> = {}): string {
  const hop = trace(scenario, query).find(({ ok }) => !ok);
  return hop === undefined ? "nothing" : `${hop.hop}: ${hop.text}`;
}

describe("traceVip", () => {
  it("counts the backends that receive no new connections", () => {
    const idle = task(2, { ports: [port({ balance: { weight: "0" } })] });
    expect(trace({ facts: [task(1), idle] }).at(-1)?.text).to.equal(
      "service tcp 11.0.0.189:80 with 2 backends is in the kernel; new connections avoid 1 of them",
    );
  });

  it("passes every hop for a healthy virtual IP", () => {
    expect(trace({ facts: [task(1), vipFact("n2", "app.marathon", "11.0.0.7")] })).to.deep.equal([
      { hop: "label", ok: true, text: "tcp app.marathon:80: VIP label of 1 task: app.1" },
      { hop: "task", ok: true, text: "task app.1 is running, reported by node n2.example 60 s ago" },
      { hop: "address", ok: true, text: "tcp 11.0.0.7:80 for app.marathon, claimed 60 s ago" },
      { hop: "name", ok: true, text: "app.marathon.l4lb.thisdcos.directory resolves to 11.0.0.7 on this node" },
      { hop: "kernel", ok: true, text: "service tcp 11.0.0.7:80 with 1 backend is in the kernel" },
    ]);
    for (const name of ["app", "APP.marathon", "app.marathon.l4lb.thisdcos.directory.", "11.0.0.189"])
      expect(broken({}, { name })).to.equal("nothing");
  });

  const unreachable: FactChange = { type: "owner", owner: "n2", liveness: "unreachable" };
  const FAULTS: readonly [fault: string, Scenario, named: string, Partial<VipTraceQuery>?][] = [
    [
      "an unknown name",
      {},
      "label: no task known to this node has a VIP label for apq.marathon; did you mean app.marathon?",
      { name: "apq.marathon" },
    ],
    [
      "another port",
      {},
      "label: app.marathon has tcp port 80, but not port 81: no task has a matching VIP label",
      { port: 81 },
    ],
    [
      "another protocol",
      {},
      "label: app.marathon has tcp port 80, but not udp: no task has a matching VIP label",
      { protocol: "udp" },
    ],
    [
      "a label without a port",
      { facts: [task(1, { ports: [port({ vips: ["/app"] })] })] },
      'label: task app.1 of app.marathon: VIP label "/app" is not <name or address>:<port>, such as /app:80',
    ],
    [
      "a label on an SCTP port",
      { facts: [task(1, { ports: [port({ protocol: "sctp" })] })] },
      "label: task app.1 of app.marathon has that VIP label on an SCTP port; virtual IPs support only TCP and UDP",
    ],
    [
      "a task that has not started",
      { facts: [task(1, { state: "preparing" })] },
      "task: task app.1 of app.marathon is preparing, reported by node n2.example 60 s ago",
    ],
    [
      "a task that has ended",
      { facts: [task(1, { state: "terminal" })] },
      "task: task app.1 of app.marathon is terminal, reported by node n2.example 60 s ago",
    ],
    [
      "a task that is stopping",
      { facts: [task(1, { state: "killing" })] },
      "task: tcp 11.0.0.189:80: no task accepts new connections: app.1: its framework is stopping it",
    ],
    [
      "a task whose health check fails",
      { facts: [task(1, { health: "unhealthy" })] },
      "task: tcp 11.0.0.189:80: no task accepts new connections: app.1: its health check fails",
    ],
    [
      "a drained node",
      { facts: [task(1)], changes: [drainChange("n3", "node", "n2")] },
      "task: tcp 11.0.0.189:80: no task accepts new connections: app.1: an operator drained it or its node",
    ],
    [
      "a weight of 0",
      { facts: [task(1, { ports: [port({ balance: { weight: "0" } })] })] },
      "task: tcp 11.0.0.189:80: no task accepts new connections: app.1: its label L4LB_WEIGHT is 0",
    ],
    [
      "a node that can't be reached",
      { changes: [unreachable] },
      "task: tcp 11.0.0.189:80: all backend nodes are unreachable (node n2.example); keeping the last known backends",
    ],
    [
      "a task without an address",
      { facts: [task(1, { addresses: [] })] },
      "task: tcp app.marathon:80 gets no backend: app.1: tcp app.marathon:80 gets no backend from this task: the task has no address; check that it is connected to a network",
    ],
    [
      "an IPv6 address with IPv4-only tasks",
      { facts: [task(1, { ports: [port({ vips: ["[fd01:c::9]:80"] })] })] },
      "task: tcp ip [fd01:c::9]:80 gets no backend: app.1: tcp ip [fd01:c::9]:80 gets no backend from this task: the task has no IPv6 address",
      { name: "fd01:c::9" },
    ],
    [
      "an exhausted pool",
      { facts: [task(1), task(2, { ports: [port({ vips: ["/aaa:80"] })] })], pool: ["11.0.0.7", "11.0.0.7"] },
      "address: tcp app.marathon:80 has no address: the address pool is full",
    ],
    [
      "two virtual IPs with one address and port",
      {
        facts: [
          task(1),
          task(2, { ports: [port({ vips: ["11.0.0.7:80", "/web:80"] })] }),
          vipFact("n2", "app.marathon", "11.0.0.7"),
        ],
      },
      "address: tcp ip 11.0.0.7:80 is not served: tcp app.marathon:80 has the same address, protocol and port (tcp 11.0.0.7:80); choose another address or port",
      { name: "11.0.0.7" },
    ],
    [
      "a name missing from DNS",
      { inDns: false },
      "name: app.marathon.l4lb.thisdcos.directory does not resolve to 11.0.0.189 on this node: a name is published only after its service is in the kernel",
    ],
    [
      "a service that another program deleted",
      { damage: (services) => services.clear() },
      "kernel: service tcp 11.0.0.189:80 is not in the kernel; the agent will restore it within seconds",
    ],
    [
      "a service that another program changed",
      { damage: empty },
      "kernel: service tcp 11.0.0.189:80 is out of sync in the kernel; the agent will restore it within seconds",
    ],
    [
      "a rejected change",
      { damage: (services) => services.clear(), kernel: { problem: "cannot add rule: EPERM" } },
      "kernel: service tcp 11.0.0.189:80 is not in the kernel: cannot add rule: EPERM",
    ],
    [
      "a table or device that another program deleted",
      { kernel: { missing: ["table inet dcos_l4lb"] } },
      "kernel: restored missing kernel objects: table inet dcos_l4lb",
    ],
  ];
  for (const [fault, scenario, named, query] of FAULTS) {
    it(`reports ${fault}`, () => {
      expect(broken(scenario, query)).to.equal(named);
    });
  }

  it("reports that the DNS server is disabled", () => {
    expect(trace({ inDns: "off" }).find(({ hop }) => hop === "name")?.text).to.match(/DNS server is disabled/);
  });
});

function empty(services: Map<string, Service>): void {
  for (const [name, service] of services) services.set(name, { ...service, backends: [] });
}
