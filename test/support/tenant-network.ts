import { expect } from "chai";
import { createExclusionLister } from "../../cluster/networks/ranges.ts";
import type { Task, TaskPort } from "../../facts/task.ts";
import { FactView } from "../../facts/view.ts";
import { buildAddCommands, type FirewallEntry } from "../../firewall/commands.ts";
import { buildMasqueradeEntries } from "../../firewall/masquerade.ts";
import { buildHostPortEntries, DEFAULT_NAT_OPTIONS } from "../../firewall/portmap-rules.ts";
import { probe } from "../../kernel/probe.ts";
import { IsolationServices } from "../../l4lb/agent/isolation/services.ts";
import { type Prefix, parseIp, parsePrefix } from "../../lib/address.ts";
import { systemClock } from "../../lib/clock.ts";
import type { IsolationOptions } from "../../overlay/isolated.ts";
import { buildRestrictedCluster, ClosedNetwork, type Restrictions } from "./closed-network.ts";
import { nodeFact, sampleTask, taskFact } from "./facts.ts";
import type { Container, TestNamespace } from "./overlay-network.ts";
import { PROBE_MS, REPLY_MS, retry } from "./wait.ts";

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

/**
 * Two nodes on the real kernel, without agents, with the overlays of {@link TENANTS}. Containers are masqueraded as the
 * CNI plugin does it. All namespaces run a server, so a refusal always comes from a rule. The server sends the greeting
 * `0 CLIENT-ADDRESS` and then echoes its input.
 */
export class TenantNetwork extends ClosedNetwork {
  /** The view that both nodes share. */
  readonly view: FactView;
  /** The open connections of all servers. */
  readonly connections = new Set<Bun.Socket>();
  readonly #services: Map<number, IsolationServices>;
  readonly #listeners = new Map<TestNamespace["kernel"], { stop(closeConnections: boolean): void }>();
  #version = 0;

  /** `isComplete` stands for the end of an agent's initial sync. */
  constructor(restrictions = TENANTS, isComplete = () => true, isolation = (): IsolationOptions => ({})) {
    const view = new FactView();
    const services = new Map<number, IsolationServices>();
    super(restrictions, (number, { nftables }) => {
      services.get(number)?.stop();
      const started = new IsolationServices({ nftables, view, isComplete, hasVips: true });
      services.set(number, started);
      return { serviceSets: started.sets, isolation };
    });
    this.view = view;
    this.#services = services;
    view.apply([{ type: "put", fact: nodeFact("n1") }]);
    for (const number of [1, 2]) {
      // The rules must not depend on reverse path filtering.
      this.node(number).kernel.setSysctl("net/ipv4/conf/all/rp_filter", "0");
      this.serve(this.node(number));
    }
  }

  /** Returns a node with its underlay addresses. */
  node(number: number): Container {
    return { ...this.hosts.node(number), addresses: [`10.0.0.${number}`, `fd00::${number}`] };
  }

  services(number: number): IsolationServices {
    const found = this.#services.get(number);
    if (found === undefined) throw new Error(`the test network has no node ${number}`);
    return found;
  }

  override container(node: number, name: string, index = 1): Container {
    const container = super.container(node, name, index);
    if (this.#listeners.has(container.kernel)) return container;
    const { overlays } = this.cluster;
    const excludes = overlays.filter((overlay) => overlay.name === name).flatMap(createExclusionLister(overlays));
    this.#masquerade(node, name, container, excludes);
    return this.serve(container);
  }

  override addMachine(): Container {
    return this.serve(super.addMachine());
  }

  override addBridgeContainer(node = 1, isMasqueraded = true): Container {
    const container = super.addBridgeContainer(node);
    if (isMasqueraded) this.#masquerade(node, "bridge", container, []);
    return this.serve(container);
  }

  serve<T extends TestNamespace>(namespace: T): T {
    const socket: Bun.SocketHandler<undefined> = {
      open: (client) => {
        this.connections.add(client);
        client.write(`0 ${client.remoteAddress}\n`);
      },
      data: (client, data) => void (data.toString() === "bye\n" ? client.end() : client.write(data)),
      close: (client) => void this.connections.delete(client),
      error() {},
    };
    const { kernel } = namespace;
    this.#listeners.set(
      kernel,
      kernel.enter(() => Bun.listen({ hostname: "::", port: TENANT_PORT, socket })),
    );
    return namespace;
  }

  /** Maps a host port to a container's server. */
  publish(node: number, container: Container, hostPort: number): void {
    const mappings = [{ protocol: "tcp", hostPort, containerPort: TENANT_PORT } as const];
    this.#addEntries(node, buildHostPortEntries({ ...DEFAULT_NAT_OPTIONS, ...describe("any", container), mappings }));
  }

  /** Announces or replaces the container's task, which has a virtual IP label on its server port. */
  setTask({ addresses }: Container, port: Partial<TaskPort>, overrides: Partial<Task> = {}): void {
    const task = sampleTask({
      id: `task-${addresses[0]}`,
      addresses: addresses.map((address) => ({ address })),
      ports: [{ protocol: "tcp", container: TENANT_PORT, vips: ["/app:80"], ...port }],
      ...overrides,
    });
    this.view.apply([{ type: "put", fact: taskFact("n1", task, ++this.#version) }]);
  }

  /** Runs a pass on the nodes with other restrictions for the same overlays. */
  restrict(restrictions: Restrictions, nodes = [1, 2]): void {
    for (const number of nodes) this.hosts.reconcile(number, buildRestrictedCluster(restrictions));
  }

  /** Connects to each address of each destination, and compares all outcomes at once. */
  async expect(probes: Readonly<Record<string, Probe>>, connect = connectFrom): Promise<void> {
    const runs = Object.entries(probes).flatMap(([name, [from, { addresses }, expected, port = TENANT_PORT]]) =>
      addresses.map(async (address) => {
        const outcome = await connect(from, address, port, expected === "dropped" ? PROBE_MS : REPLY_MS);
        return outcome === expected ? [] : [`${name}, ${address}: ${outcome} instead of ${expected}`];
      }),
    );
    expect((await Promise.all(runs)).flat().join("\n")).to.equal("");
  }

  /** Waits until the nodes reach the containers, because neighbor discovery can fail while the links are new. */
  async waitFor(containers: readonly Container[]): Promise<void> {
    const probes = containers.map((to, index): [number, Probe] => [index, [this.node(1), to, "passes"]]);
    await retry(() => this.expect(Object.fromEntries(probes)));
  }

  close(): void {
    for (const listener of this.#listeners.values()) listener.stop(true);
    this.hosts.close();
  }

  #masquerade(node: number, network: string, container: Container, excludes: readonly Prefix[]): void {
    this.#addEntries(node, buildMasqueradeEntries({ ...describe(network, container), excludes }));
  }

  #addEntries(node: number, entries: readonly FirewallEntry[]): void {
    this.hosts.node(node).kernel.nftables.run(entries.flatMap((entry) => buildAddCommands(entry, undefined)));
  }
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
