import { expect } from "chai";
import { deriveTask } from "../../../../../inventory/adapters/mesos/task.ts";
import { readTask, updateTask } from "../../../../../inventory/adapters/mesos/task-read.ts";
import type { Task, TaskPort } from "../../../../../inventory/task.ts";
import { containerStatus, type Json, taskOf } from "../../../../fake-mesos/json.ts";

const AGENT = { id: "A", addresses: ["10.0.0.9", "2001:db8::9"] };

let labelProblems: string[] = [];
const onLabelProblem = ({ message }: Error) => labelProblems.push(message);

/** Derives a running task with these fields and addresses. */
function derive(more: Json, addresses: readonly string[] = ["9.0.1.2"], network: string | undefined = "dcos"): Task {
  const status = { state: "TASK_RUNNING", timestamp: 5, container_status: containerStatus(addresses, network) };
  const read = readTask(
    taskOf({ id: "t", framework: "F", agent: "A", more: { state: "TASK_RUNNING", statuses: [status], ...more } }),
  );
  if (read === undefined) throw new Error("not read");
  return deriveTask(read, { frameworkName: "marathon", agent: AGENT, observer: "master", onLabelProblem });
}

const labels = (pairs: Record<string, string>): Json => ({
  labels: Object.entries(pairs).map(([key, value]) => ({ key, value })),
});
const port = (number: number, more: Json = {}): Json => ({ number, protocol: "tcp", ...more });
const published = (...ports: Json[]): Json => ({ visibility: "CLUSTER", name: "t", ports: { ports } });
const docker = (network: string, ...port_mappings: Json[]): Json => ({
  type: "DOCKER",
  docker: { network, port_mappings },
});
const ucr = (name: string, ...port_mappings: Json[]): Json => ({
  type: "MESOS",
  network_infos: [port_mappings.length > 0 ? { name, port_mappings } : { name }],
});
const mapping = (host_port: number, container_port: number, protocol = "tcp"): Json => ({
  host_port,
  container_port,
  protocol,
});
const ranges = (...pairs: [number, number][]): Json[] => [
  { name: "cpus", scalar: { value: 1 } },
  { name: "ports", ranges: { range: pairs.map(([begin, end]) => ({ begin, end })) } },
];

function ports(task: Task): readonly TaskPort[] {
  return task.ports;
}

describe("deriveTask", () => {
  for (const [name, more, addresses, network, expected] of [
    ["UCR on an overlay", { container: ucr("dcos") }, ["9.0.1.2"], "dcos", ["container", "mesos"]],
    [
      "UCR behind its bridge",
      { container: ucr("mesos-bridge", mapping(31000, 80)) },
      ["172.31.254.2"],
      "mesos-bridge",
      ["bridge", "mesos"],
    ],
    ["UCR without network", { container: { type: "MESOS" } }, ["10.0.0.9"], undefined, ["host", "mesos"]],
    ["Docker on the host", { container: docker("HOST") }, ["10.0.0.9"], undefined, ["host", "docker"]],
    [
      "Docker behind its bridge",
      { container: docker("BRIDGE", mapping(31000, 80)) },
      ["172.17.0.2"],
      undefined,
      ["bridge", "docker"],
    ],
    ["Docker on a user network", { container: docker("USER") }, ["9.0.1.130"], undefined, ["container", "docker"]],
    ["a command without container", { container: undefined }, ["10.0.0.9"], undefined, ["host", "other"]],
    [
      "a member of a pod, whose network only its status names",
      { container: undefined },
      ["9.0.1.2"],
      "dcos",
      ["container", "other"],
    ],
    [
      "a host task with both families",
      { container: undefined },
      ["10.0.0.9", "2001:db8::9"],
      undefined,
      ["host", "other"],
    ],
  ] as const) {
    it(`derives the network mode and runtime of ${name}`, () => {
      const task = derive(more, addresses, network);
      expect([task.mode, task.runtime]).to.deep.equal(expected);
    });
  }

  it("merges a mapping by either port number so that every VIP gets the host port", () => {
    const task = derive({
      container: ucr("dcos", mapping(31100, 8080)),
      discovery: published(
        port(8080, { name: "http", labels: labels({ VIP_0: "/web:80" }) }),
        port(31100, { name: "admin", labels: labels({ "network-scope": "host", VIP_1: "/web:8000" }) }),
      ),
    });
    expect(ports(task)).to.deep.equal([
      { protocol: "tcp", container: 8080, host: 31100, name: "http", vips: ["/web:80"] },
      { protocol: "tcp", container: 8080, host: 31100, name: "admin", vips: ["/web:8000"] },
    ]);
  });

  it("puts unpublished mappings first and keeps TCP and UDP separate", () => {
    const task = derive({
      container: docker("BRIDGE", mapping(31300, 53, "udp"), mapping(31301, 53, "TCP")),
      discovery: published(port(53, { name: "dns", protocol: "udp" })),
    });
    expect(ports(task)).to.deep.equal([
      { protocol: "tcp", container: 53, host: 31301, vips: [] },
      { protocol: "udp", container: 53, host: 31300, name: "dns", vips: [] },
    ]);
  });

  for (const [name, container, address, network, mode] of [
    ["a Docker overlay task", docker("USER"), "9.0.1.2", "dcos", "container"],
    ["a Docker bridge task", docker("BRIDGE"), "172.17.0.2", undefined, "bridge"],
    ["a pod", { type: "MESOS" }, "9.0.1.2", "dcos", "container"],
    ["a pod in bridge mode", { type: "MESOS" }, "10.88.8.2", "mesos-bridge", "bridge"],
  ] as const)
    it(`ignores the address that the agent adds to the statuses of ${name}`, () => {
      // The Mesos agent can use another of the host's addresses than dcos-net does.
      const added = containerStatus(["192.168.7.10"]);
      const statuses = [
        { state: "TASK_STARTING", timestamp: 1, container_status: added },
        { state: "TASK_RUNNING", timestamp: 2, container_status: containerStatus([address], network) },
        { state: "TASK_KILLING", timestamp: 3, container_status: added },
      ];
      const task = derive({ container, state: "TASK_KILLING", statuses });
      expect([task.mode, task.addresses.map((each) => each.address)]).to.deep.equal([mode, [address]]);
    });

  it("takes a pod's mappings from its status", () => {
    const info = { name: "dcos", ip_addresses: [{ ip_address: "9.0.1.6" }], port_mappings: [mapping(31100, 80)] };
    const statuses = [{ timestamp: 9, container_status: { network_infos: [info] } }];
    expect(ports(derive({ container: undefined, statuses }))).to.deep.equal([
      { protocol: "tcp", container: 80, host: 31100, vips: [] },
    ]);
  });

  it("merges duplicate host-mode ports, keeping the first name and all VIPs", () => {
    const task = derive(
      {
        container: docker("HOST"),
        resources: ranges([4044, 4045]),
        labels: labels({
          VIP_PORT0: "tcp://10.1.2.3:80",
          vip_port1: "udp://10.1.2.3:53",
          VIP_PORT9: "tcp://10.1.2.4:80",
        }),
        discovery: published(
          port(4044, { name: "web", labels: labels({ VIP_0: "/web:80", vipX: "/other:80", Vip_0: "/not:1" }) }),
        ),
      },
      ["10.0.0.9"],
      undefined,
    );
    expect(ports(task)).to.deep.equal(
      [
        { protocol: "udp", container: 4045, vips: ["10.1.2.3:53"] },
        { protocol: "tcp", container: 4044, vips: ["/other:80", "/web:80", "10.1.2.3:80"], name: "web" },
      ].map(({ protocol, container, vips, ...rest }) => ({ protocol, ...rest, container, vips })),
    );
    expect(task.agentPorts).to.deep.equal([4044, 4045]);
  });

  it("skips only the invalid discovery port", () => {
    const task = derive({
      discovery: published(
        port(0),
        port(80, { labels: labels({ "network-scope": "cluster" }) }),
        port(81, { protocol: "quic" }),
        port(65_536),
        port(82, { name: "good" }),
      ),
    });
    expect(ports(task).map(({ container }) => container)).to.deep.equal([82]);
  });

  it("defaults a discovery port to both TCP and UDP, with the name default", () => {
    const task = derive({ discovery: published({ number: 80 }) });
    expect(ports(task)).to.deep.equal([
      { name: "default", protocol: "tcp", container: 80, vips: [] },
      { name: "default", protocol: "udp", container: 80, vips: [] },
    ]);
    expect(task.discovery?.ports).to.deep.equal([
      { protocol: "tcp", number: 80, scope: "container" },
      { protocol: "udp", number: 80, scope: "container" },
    ]);
  });

  it("takes addresses from the newest status, canonical and without prefix length", () => {
    const statuses = [
      { timestamp: 2, container_status: containerStatus(["9.0.1.9", "FD01:B::0:2/80"], "dcos6") },
      { timestamp: 1, container_status: containerStatus(["9.0.1.1"], "dcos") },
    ];
    expect(derive({ statuses }).addresses).to.deep.equal([
      { address: "9.0.1.9", network: "dcos6" },
      { address: "fd01:b::2", network: "dcos6" },
    ]);
  });

  for (const [name, more, expected] of [
    ["without check", {}, "unknown"],
    ["with a check that hasn't answered", { health_check: {} }, "unhealthy"],
    ["that is healthy", { health_check: {}, statuses: [{ timestamp: 1, healthy: true }] }, "healthy"],
    ["that is not", { statuses: [{ timestamp: 1, healthy: false }] }, "unhealthy"],
  ] as const) {
    it(`derives the health of a task ${name}`, () => {
      expect(derive(more).health).to.equal(expected);
    });
  }

  for (const [state, expected] of [
    ["TASK_STAGING", "preparing"],
    ["TASK_UNREACHABLE", "preparing"],
    ["TASK_RUNNING", "running"],
    ["TASK_KILLING", "killing"],
    ["TASK_GONE_BY_OPERATOR", "terminal"],
    ["TASK_LOST", "terminal"],
    ["TASK_OF_THE_FUTURE", "preparing"],
  ] as const) {
    it(`maps ${state} to ${expected}`, () => {
      expect(derive({ state }).state).to.equal(expected);
    });
  }
});

describe("updateTask", () => {
  const task = readTask(
    taskOf({
      id: "t",
      framework: "F",
      agent: "A",
      more: { statuses: [{ timestamp: 1, healthy: true, container_status: containerStatus(["9.0.1.2"], "dcos") }] },
    }),
  );

  it("keeps addresses missing from an update and uses the outer state", () => {
    if (task === undefined) throw new Error("not read");
    const updated = updateTask(task, { state: "TASK_RUNNING", status: { state: "TASK_STARTING", timestamp: 2 } });
    expect(updated).to.deep.include({ state: "running" });
    expect(updated.status.addresses).to.deep.equal([{ address: "9.0.1.2", network: "dcos" }]);
    expect(updated.status.healthy).to.equal(undefined);
  });
});

describe("readTask", () => {
  it("rejects a task with a missing ID", () => {
    for (const value of [undefined, null, 1, "x", [], {}, { task_id: { value: "t" } }])
      expect(readTask(value)).to.equal(undefined);
    const odd = { task_id: { value: "\ud800" }, framework_id: { value: "F" }, agent_id: { value: "A" } };
    expect(readTask(odd)).to.equal(undefined);
  });

  it("treats mistyped fields as absent", () => {
    const ids = { task_id: { value: "t" }, framework_id: { value: "F" }, agent_id: { value: "A" } };
    const odd = { name: 1, statuses: {}, resources: "x", labels: [], discovery: 3, container: "c", state: 4 };
    expect(readTask({ ...ids, ...odd })).to.deep.include({ name: "", agentPorts: [], state: "preparing" });
  });

  it("extracts layer 7 labels without affecting other fields", () => {
    const own = { HAPROXY_0_VHOST: "shop.example", HAPROXY_GROUP: "external" };
    const { l7, ...rest } = derive({ labels: labels({ ...own, team: "web" }) });
    expect(l7).to.deep.equal({ values: own });
    expect(rest).to.deep.equal({ ...derive({}), identity: { labels: { team: "web" } } });
  });

  it("takes the identity from the labels of the task and of its networks, and from the networks' groups", () => {
    const network_infos = [
      { name: "dcos", groups: ["prod", "db"], labels: labels({ role: "primary" }) },
      { name: "backup", groups: ["prod", 7] },
    ];
    const task = derive({ labels: labels({ role: "db", team: "web" }), container: { type: "MESOS", network_infos } });
    expect(task.identity).to.deep.equal({ labels: { role: "primary", team: "web" }, groups: ["db", "prod"] });
  });
});

describe("a task of mesos-compose", () => {
  beforeEach(() => {
    labelProblems = [];
  });

  /** The framework announces each host port without a scope, and names it after the container port. */
  const compose = (mappings: [number, number, string?][], taskLabels: Record<string, string> = {}): Json => ({
    name: "mc:shop:web",
    labels: labels(taskLabels),
    container: {
      ...docker("USER", ...mappings.map(([host, to]) => mapping(host, to))),
      network_infos: [{ name: "dcos" }],
    },
    discovery: published(
      ...mappings.map(([host, to, protocol = "tcp"]) => port(host, { protocol, name: `mc_shop_web_${to}` })),
    ),
  });
  const listPorts = (task: Task) =>
    task.ports.map(({ host, container, protocol, vips }) => [host, container, protocol, ...vips].join(" ").trim());

  for (const protocol of ["tcp", "http", "https", "h2c", "wss"]) {
    it(`has one TCP port for a mapping that is announced as ${protocol}`, () => {
      const task = derive(compose([[20_007, 8080, protocol]]));
      const name = "mc_shop_web_8080";
      expect(task.ports).to.deep.equal([{ protocol: "tcp", host: 20_007, container: 8080, name, vips: [] }]);
      expect(task.discovery?.ports).to.deep.equal([{ protocol: "tcp", number: 20_007, scope: "host", name }]);
    });
  }

  it("keeps a number as a container port if a mapping or a label declares it as one", () => {
    const container = docker("USER", mapping(31_000, 8080), mapping(31_001, 31_000));
    const crossed = derive({ container, discovery: published(port(31_000)) });
    expect(crossed.ports.find(({ name }) => name === "default")).to.include({ host: 31_001, container: 31_000 });
    const scoped = port(31_001, { labels: labels({ "network-scope": "container" }) });
    expect(derive({ container, discovery: published(scoped) }).discovery?.ports[0]).to.include({ scope: "container" });
  });

  it("takes the container port from the port's name in the Mesos containerizer, where nothing is mapped", () => {
    const unmapped = { ...compose([[20_007, 8080]], { VIP_0: "/web:80" }), container: ucr("dcos") };
    expect(listPorts(derive(unmapped))).to.deep.equal(["8080 tcp /web:80"]);
    expect(derive(unmapped).discovery?.ports[0]).to.include({ number: 8080, scope: "container" });
    expect(listPorts(derive({ ...unmapped, name: "mc_shop_web" }))).to.deep.equal(["20007 tcp /web:80"]);
  });

  it("gets a virtual IP and its options from task labels", () => {
    const [only] = derive(compose([[20_007, 8080]], { VIP_0: "/web:80", L4LB_SCHEDULER: "sh" })).ports;
    expect(only).to.deep.include({ host: 20_007, container: 8080, vips: ["/web:80"], balance: { scheduler: "sh" } });
  });

  const TWO: [number, number][] = [
    [20_007, 8080],
    [20_008, 9090],
  ];

  it("selects one of several ports as for a Docker container", () => {
    const chosen = { VIP_0: "/web:80", "VIP_0.port": "8080", VIP_admin: "/admin:9090", VIP_2: "/dns:53" };
    const task = derive(compose(TWO, { ...chosen, "VIP_2.port": "53/udp" }));
    expect(listPorts(task)).to.have.members(["20007 8080 tcp /web:80", "20008 9090 tcp /admin:9090", "53 udp /dns:53"]);
    expect(labelProblems).to.deep.equal([]);
  });

  it("gets a virtual IP in host mode, where the framework declares no ports", () => {
    const task = derive({ container: docker("HOST"), labels: labels({ VIP_0: "/web:8080" }) }, ["10.0.0.9"], undefined);
    expect(listPorts(task)).to.deep.equal(["8080 tcp /web:8080"]);
  });

  it("reports unusable labels, and keeps the task and its other labels", () => {
    const task = derive(compose(TWO, { VIP_0: "/web:80", VIP_1: "web", VIP_2: "/admin:9090" }));
    expect(listPorts(task)).to.have.members(["20007 8080 tcp", "20008 9090 tcp /admin:9090"]);
    expect(labelProblems).to.have.length(2);
    expect(labelProblems[0]).to.match(/^VIP_0: .* select one with 'VIP_0.port'/);
    expect(labelProblems[1]).to.match(/^VIP_1: "web" is not <name or address>:<port>/);
  });

  it("ignores task labels that repeat a port's label or have another purpose", () => {
    const discovery = published(port(8080, { labels: labels({ VIP_0: "/web:80" }) }), port(9090));
    const task = derive({ discovery, labels: labels({ VIP_0: "/web:80", vip_tier: "gold", VIPER: "db:9090" }) });
    expect(listPorts(task)).to.deep.equal(["8080 tcp /web:80", "9090 tcp"]);
    expect(labelProblems).to.deep.equal([]);
  });
});
