import type { FeatureContext, RunningFeature } from "../../../agent/feature.ts";
import { removeLink } from "../../../agent/host/remove-link.ts";
import type { SlotValues } from "../../../agent/http/state-slot.ts";
import { isInDcosMode } from "../../../cluster/membership/protocol.ts";
import type { AppliedOverlay } from "../../../cluster/networks/applied.ts";
import type { ClusterSource } from "../../../cluster/source.ts";
import type { Link, LinkAddress } from "../../../kernel/kernel.ts";
import { currentAddresses, currentLinks } from "../../../kernel/listings.ts";
import { ManagedTable } from "../../../kernel/packet-path/drift/managed-table.ts";
import { contains } from "../../../lib/address.ts";
import { hasNoChanges } from "../../../lib/collections/delta.ts";
import { memoUntilChange } from "../../../lib/collections/memo.ts";
import { type Controller, startController } from "../../../lib/scheduling/controller.ts";
import { REST_MS } from "../../../lib/scheduling/rest.ts";
import { listTunnelDevices } from "../../tunnel-devices.ts";
import { hasProjects, MULTICAST_TABLE } from "../model.ts";
import { type CarriedNetwork, selectNetworks } from "../networks.ts";
import { createPort, listStalePorts, listWantedPorts, planPeers, type WantedPort } from "../ports.ts";
import { buildReceiverTable, buildSenderTable, LIMITED_SET } from "../tables.ts";
import { allowFragmentation } from "./fragmentation.ts";
import { createListenerFinder } from "./listeners.ts";
import { NetworkMembers } from "./members.ts";
import { MULTICAST_STATE, type MulticastReport } from "./rules.ts";

const OPERATION = "carry multicast between nodes";
const FRAGMENTATION = "carry full-sized subnet broadcasts between nodes";
const MIN_GAP_MS = 100;
const PACE_MS = 5000;
const NO_LINKS: HostLinks = { links: [], addresses: [] };

interface HostLinks {
  readonly links: readonly Link[];
  readonly addresses: readonly LinkAddress[];
}

type Dependencies = Pick<FeatureContext, "config" | "kernel" | "clock" | "log" | "retries" | "notifyStateChanged"> & {
  readonly source: ClusterSource;
};

/** Keeps the ports, their peers and their tables in sync with the containers of the project networks. */
export class RunningMulticast implements RunningFeature {
  readonly state: SlotValues = MULTICAST_STATE.provide(() => this.#report);
  readonly #dependencies: Dependencies;
  readonly #tables: Readonly<Record<"sender" | "receiver", ManagedTable>>;
  readonly #members = new NetworkMembers();
  readonly #findListeners: ReturnType<typeof createListenerFinder>;
  readonly #readHost: () => HostLinks;
  /** Undefined until the overlay's first pass, so that the ports of the previous run stay in effect. */
  #overlay: AppliedOverlay | undefined;
  #controller: Controller | undefined;
  #report: MulticastReport | undefined;
  /** The ports that this run has given their filter. The previous run may have failed to do so. */
  #filtered = new Set<string>();
  #mayHavePorts = true;

  constructor(dependencies: Dependencies) {
    const { kernel, config, log, source } = dependencies;
    this.#dependencies = dependencies;
    const protects = () => config.protect_tables === "on";
    this.#tables = {
      sender: new ManagedTable(kernel.nftables, MULTICAST_TABLE, { family: "bridge" }),
      receiver: new ManagedTable(kernel.nftables, MULTICAST_TABLE, { protects }),
    };
    this.#tables.receiver.reclaim(log);
    this.#findListeners = createListenerFinder(kernel, source);
    this.#readHost = memoUntilChange(kernel, () => ({
      links: currentLinks(kernel),
      addresses: currentAddresses(kernel),
    }));
  }

  overlayApplied(overlay: AppliedOverlay): void {
    const { clock, retries, source } = this.#dependencies;
    const hadProjects = this.#hasProjects();
    this.#overlay = overlay;
    if (hadProjects || this.#hasProjects()) this.#controller?.request();
    this.#controller ??= startController(clock, {
      name: "ports",
      run: () => this.#reconcile(),
      pace: [PACE_MS, REST_MS],
      minGapMs: MIN_GAP_MS,
      triggers: (request) => [
        source.facts.view.subscribe(({ workloads, nodes }) => {
          if (this.#hasProjects() && !(hasNoChanges(workloads) && hasNoChanges(nodes))) request();
        }),
      ],
      finding: { retries, operation: OPERATION },
    });
  }

  /** The ports stay until an applied overlay has no project, because a starting agent may not know its cluster yet. */
  isBusy(): boolean {
    return this.#overlay === undefined || this.#hasProjects();
  }

  reload(): void {
    this.#controller?.request();
  }

  async stop(): Promise<void> {
    await this.#controller?.stop();
    this.#tables.receiver.release();
  }

  #hasProjects(): boolean {
    return hasProjects(this.#overlay?.cluster);
  }

  #reconcile(): void {
    const { config, source, notifyStateChanged } = this.#dependencies;
    const { cluster, node } = this.#overlay ?? {};
    const self = cluster?.nodes.find(({ name }) => name === node);
    if (cluster === undefined || self === undefined) return;
    const { inventory, nodes } = source.facts.view.snapshot();
    this.#members.update(this.#hasProjects() ? inventory : undefined);
    const { carried, divided } = selectNetworks({
      cluster,
      self,
      isEnabled: config.multicast_limit > 0,
      listMembers: (network) => this.#members.listNodes(network),
      supportsMulticast(id) {
        const body = nodes.get(id)?.fact.body;
        return body !== undefined && !isInDcosMode(body);
      },
    });
    // Every container start changes the links, and most projects need no port.
    const host = carried.length > 0 || this.#mayHavePorts ? this.#readHost() : NO_LINKS;
    const ports = listWantedPorts(carried, host.links, cluster.port);
    this.#mayHavePorts = true;
    this.#apply(ports, host, cluster.port, listTunnelDevices(cluster.vni));
    this.#mayHavePorts = ports.length > 0;
    const report = {
      divided: this.#findListeners(divided),
      limited: this.#listLimited(ports.map(({ network }) => network)),
      limit: config.multicast_limit,
    };
    const hasChanged = !Bun.deepEquals(report, this.#report);
    this.#report = report;
    if (hasChanged) notifyStateChanged();
  }

  /** No port exists without its rules. */
  #apply(
    ports: readonly WantedPort[],
    { links, addresses }: HostLinks,
    udpPort: number,
    tunnels: readonly string[],
  ): void {
    const { kernel, config, retries } = this.#dependencies;
    const stale = listStalePorts(ports, links);
    for (const { name } of stale) removeLink(kernel, name);
    const networks = ports.map(({ network }) => network);
    const subnets = networks.flatMap((network) => network.subnets);
    const gateways = addresses.flatMap(({ address }) =>
      subnets.some((each) => contains(each, address.ip)) ? address : [],
    );
    this.#tables.receiver.put(buildReceiverTable(networks, udpPort, tunnels));
    this.#tables.sender.put(buildSenderTable(networks, gateways, config.multicast_limit));
    const existing = new Set(links.flatMap((link) => (stale.includes(link) ? [] : link.name)));
    this.#filtered = this.#filtered.intersection(existing);
    for (const port of ports) {
      if (!existing.has(port.network.port)) createPort(kernel, port);
      kernel.apply(planPeers(kernel, port.network));
    }
    // This failure does not fail the pass, because the ports carry all other packets on a host that forbids eBPF.
    retries.track(FRAGMENTATION, () => this.#addFilters(networks));
  }

  #addFilters(networks: readonly CarriedNetwork[]): void {
    const { kernel } = this.#dependencies;
    for (const { port } of networks) {
      const link = this.#filtered.has(port) ? undefined : kernel.link(port);
      if (link === undefined) continue;
      allowFragmentation(kernel, link);
      this.#filtered.add(port);
    }
  }

  #listLimited(networks: readonly CarriedNetwork[]): string[] {
    if (networks.length === 0) return [];
    const elements = this.#dependencies.kernel.nftables.elements("bridge", MULTICAST_TABLE, LIMITED_SET) ?? [];
    return networks.flatMap(({ name, port }) => (elements.some(({ key }) => key[0] === port) ? name : []));
  }
}
