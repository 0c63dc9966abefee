import { expect } from "chai";
import { createExclusionLister } from "../../../cluster/networks/ranges.ts";
import { FactView } from "../../../facts/view.ts";
import { buildAddCommands, type FirewallEntry } from "../../../firewall/commands.ts";
import { buildMasqueradeEntries } from "../../../firewall/masquerade.ts";
import { buildHostPortEntries, DEFAULT_NAT_OPTIONS } from "../../../firewall/portmap-rules.ts";
import type { ContainerReport } from "../../../inventory/container.ts";
import type { Task, TaskPort } from "../../../inventory/task.ts";
import { probe } from "../../../kernel/sockets/probe.ts";
import { type Prefix, parseIp, parsePrefix } from "../../../lib/address.ts";
import { systemClock } from "../../../lib/clock.ts";
import type { IsolationOptions } from "../../../overlay/isolated.ts";
import { IsolationServices } from "../../../services/isolation/agent/services.ts";
import { nodeFact, sampleTask, taskFact, workloadFact } from "../cluster/facts.ts";
import type { NamespaceLab } from "../kernel/namespace-lab.ts";
import { LabState } from "../lab/state.ts";
import { PROBE_MS, REPLY_MS, retry } from "../wait.ts";
import {
  addBridgeContainer,
  addMachine,
  addOverlayHosts,
  buildRestrictedCluster,
  ensureContainer,
  getCluster,
  getHosts,
  type Restrictions,
} from "./closed-network.ts";
import type { Container, TestNamespace } from "./network.ts";

export const TENANTS: Restrictions = { open: {}, red: { isolated: true }, blue: { isolated: true } };
/** The port on which every container, node and machine listens. */
export const TENANT_PORT = 8080;

/** `refused` is a TCP reset, and `prohibited` an ICMP error. */
export type Outcome = "passes" | "refused" | "prohibited" | "dropped";
export interface Destination {
  readonly addresses: readonly string[];
}
export type Probe = readonly [from: TestNamespace, to: Destination, expected: Outcome, port?: number];

const OUTCOMES: Readonly<Record<string, Outcome>> = {
  connected: "passes",
  ECONNREFUSED: "refused",
  EHOSTUNREACH: "prohibited",
  EACCES: "prohibited",
  "no answer": "dropped",
};

interface TenantState {
  readonly view: FactView;
  readonly connections: Set<Bun.Socket>;
  readonly services: Map<number, IsolationServices>;
  readonly serving: Set<TestNamespace["kernel"]>;
  version: number;
}

const tenants = LabState.setBy<TenantState>("addTenantHosts");

/** Returns the view that both nodes share. */
export const getView = (lab: NamespaceLab): FactView => tenants.get(lab).view;
/** Returns the open connections of all servers. */
export const getConnections = (lab: NamespaceLab): Set<Bun.Socket> => tenants.get(lab).connections;

/**
 * Adds two nodes with the overlays of {@link TENANTS}. All namespaces that this module creates run a server, so a
 * refusal always comes from a rule. `isComplete` stands for the end of an agent's initial sync.
 */
export function addTenantHosts(
  lab: NamespaceLab,
  restrictions = TENANTS,
  isComplete = () => true,
  isolation = (): IsolationOptions => ({}),
): void {
  const view = new FactView();
  const services = new Map<number, IsolationServices>();
  addOverlayHosts(lab, restrictions, (number, { nftables }) => {
    services.get(number)?.stop();
    const started = new IsolationServices({ nftables, view, isComplete, hasVips: true, self: `n${number}` });
    services.set(number, started);
    return { serviceSets: started.sets, isolation };
  });
  tenants.set(lab, { view, services, connections: new Set(), serving: new Set(), version: 0 });
  view.apply([{ type: "put", fact: nodeFact("n1") }]);
  for (const number of [1, 2]) {
    // The rules must not depend on reverse path filtering.
    getNode(lab, number).kernel.setSysctl("net/ipv4/conf/all/rp_filter", "0");
    serveGreeting(lab, getNode(lab, number));
  }
}

/** Returns a node with its underlay addresses. */
export function getNode(lab: NamespaceLab, number: number): Container {
  return { ...getHosts(lab).node(number), addresses: [`10.0.0.${number}`, `fd00::${number}`] };
}

export function getIsolationServices(lab: NamespaceLab, number: number): IsolationServices {
  const found = tenants.get(lab).services.get(number);
  if (found === undefined) throw new Error(`the test network has no node ${number}`);
  return found;
}

/** Returns a container with a server and the CNI plugin's masquerade rules. It is created on first use. */
export function ensureTenant(lab: NamespaceLab, node: number, name: string, index = 1): Container {
  const container = ensureContainer(lab, node, name, index);
  if (tenants.get(lab).serving.has(container.kernel)) return container;
  const { overlays } = getCluster(lab);
  const excludes = overlays.filter((overlay) => overlay.name === name).flatMap(createExclusionLister(overlays));
  masquerade(lab, node, name, container, excludes);
  return serveGreeting(lab, container);
}

export function addServingMachine(lab: NamespaceLab): Container {
  return serveGreeting(lab, addMachine(lab));
}

export function addServingBridgeContainer(lab: NamespaceLab, node = 1, isMasqueraded = true): Container {
  const container = addBridgeContainer(lab, node);
  if (isMasqueraded) masquerade(lab, node, "bridge", container, []);
  return serveGreeting(lab, container);
}

/** Starts a server that sends the greeting `0 CLIENT-ADDRESS` and then echoes its input. */
export function serveGreeting<T extends TestNamespace>(lab: NamespaceLab, namespace: T): T {
  const socket: Bun.SocketHandler<undefined> = {
    open: (client) => {
      getConnections(lab).add(client);
      client.write(`0 ${client.remoteAddress}\n`);
    },
    data: (client, data) => void (data.toString() === "bye\n" ? client.end() : client.write(data)),
    close: (client) => void getConnections(lab).delete(client),
    error() {},
  };
  const { kernel } = namespace;
  const listener = kernel.enter(() => Bun.listen({ hostname: "::", port: TENANT_PORT, socket }));
  lab.onClose(() => listener.stop(true));
  tenants.get(lab).serving.add(kernel);
  return namespace;
}

/** Maps a host port to a container's server. */
export function publishPort(lab: NamespaceLab, node: number, container: Container, hostPort: number): void {
  const mappings = [{ protocol: "tcp", hostPort, containerPort: TENANT_PORT } as const];
  addEntries(lab, node, buildHostPortEntries({ ...DEFAULT_NAT_OPTIONS, ...describe("any", container), mappings }));
}

/** Announces or replaces the container's task, which has a virtual IP label on its server port. */
export function announceTask(
  lab: NamespaceLab,
  { addresses }: Container,
  port: Partial<TaskPort>,
  overrides: Partial<Task> = {},
): void {
  const task = sampleTask({
    id: `task-${addresses[0]}`,
    addresses: addresses.map((address) => ({ address })),
    ports: [{ protocol: "tcp", container: TENANT_PORT, vips: ["/app:80"], ...port }],
    ...overrides,
  });
  getView(lab).apply([{ type: "put", fact: taskFact("n1", task, ++tenants.get(lab).version) }]);
}

/** Reports a container of node 1 as Docker's adapter does. */
export function reportContainer(
  lab: NamespaceLab,
  { addresses }: Container,
  overlay: string,
  overrides: Pick<ContainerReport, "otherNetworks"> = {},
): void {
  const body = { id: "client", name: "client", networks: [{ overlay, network: overlay, addresses, aliases: [] }] };
  const fact = workloadFact("n1", { container: { ...body, ...overrides } }, ++tenants.get(lab).version, 0);
  getView(lab).apply([{ type: "put", fact }]);
}

/** Runs a pass on the nodes with other restrictions for the same overlays. */
export function restrictOverlays(lab: NamespaceLab, restrictions: Restrictions, nodes = [1, 2]): void {
  for (const number of nodes) getHosts(lab).reconcile(number, buildRestrictedCluster(restrictions));
}

/** Connects to each address of each destination, and compares all outcomes at once. */
export async function expectOutcomes(probes: Readonly<Record<string, Probe>>, connect = connectFrom): Promise<void> {
  const runs = Object.entries(probes).flatMap(([name, [from, { addresses }, expected, port = TENANT_PORT]]) =>
    addresses.map(async (address) => {
      const outcome = await connect(from, address, port, expected === "dropped" ? PROBE_MS : REPLY_MS);
      return outcome === expected ? [] : [`${name}, ${address}: ${outcome} instead of ${expected}`];
    }),
  );
  expect((await Promise.all(runs)).flat().join("\n")).to.equal("");
}

/** Waits until the nodes reach the containers, because neighbor discovery can fail while the links are new. */
export async function waitForContainers(lab: NamespaceLab, containers: readonly Container[]): Promise<void> {
  const probes = containers.map((to, index): [number, Probe] => [index, [getNode(lab, 1), to, "passes"]]);
  await retry(() => expectOutcomes(Object.fromEntries(probes)));
}

function masquerade(
  lab: NamespaceLab,
  node: number,
  network: string,
  container: Container,
  excludes: readonly Prefix[],
): void {
  addEntries(lab, node, buildMasqueradeEntries({ ...describe(network, container), excludes }));
}

function addEntries(lab: NamespaceLab, node: number, entries: readonly FirewallEntry[]): void {
  getHosts(lab)
    .node(node)
    .kernel.nftables.run(entries.flatMap((entry) => buildAddCommands(entry, undefined)));
}

function describe(network: string, { addresses }: Container) {
  return {
    owner: { network, containerId: `c${addresses[0]}`, ifname: "eth0" },
    addresses: addresses.map((ip) => parsePrefix(`${ip}/${ip.includes(":") ? 81 : 25}`)),
  };
}

async function connectFrom({ kernel }: TestNamespace, address: string, port: number, limitMs: number): Promise<string> {
  const { result } = await probe({ kernel, clock: systemClock }, parseIp(address), port, limitMs);
  return OUTCOMES[result] ?? result;
}
