import type { Config } from "../../../agent/config/config.ts";
import type { FeatureContext } from "../../../agent/feature.ts";
import type { LocalNetwork } from "../../../cluster/networks/applied.ts";
import type { Cluster } from "../../../cluster/networks/cluster.ts";
import { bridgeName } from "../../../cluster/networks/subnet.ts";
import {
  firewalldMarkerDir,
  hasFirewalld,
  listFirewalldEntries,
  openFirewalld,
  podmanMarkerDir,
} from "../../../firewall/host/firewalld.ts";
import { openIptables } from "../../../firewall/host/iptables.ts";
import { type AllowedTraffic, openLinksOnly } from "../../../firewall/host/opening.ts";
import { replaceWithWildcards } from "../../../firewall/host/wildcards.ts";
import type { Kernel } from "../../../kernel/kernel.ts";
import { currentAddresses, currentLinks } from "../../../kernel/listings.ts";
import { formatIp } from "../../../lib/address.ts";
import { openDBus } from "../../../lib/clients/dbus.ts";
import { type Clock, systemClock } from "../../../lib/clock.ts";
import { memoUntilChange, sameItems } from "../../../lib/collections/memo.ts";
import { messageOf } from "../../../lib/error.ts";
import type { Log } from "../../../lib/log.ts";
import { startController } from "../../../lib/scheduling/controller.ts";
import { Deferred } from "../../../lib/scheduling/deferred.ts";
import { REST_MS } from "../../../lib/scheduling/rest.ts";
import { waitAtMost } from "../../../lib/scheduling/time-limit.ts";
import type { Files } from "../../../lib/storage/files.ts";
import { splitWords } from "../../../lib/text/words.ts";
import { listTunnelDevices } from "../../tunnel-devices.ts";
import type { HostServices } from "./services.ts";

const OPERATION = "allow overlay traffic through the host firewall";
const MIN_GAP_MS = 500;
const MAX_GAP_MS = 5000;
/** Limits how often the services are listed, because with IPVS that reads all virtual IPs. */
const SERVICE_CHECK_MS = 250;
const BACKOFF_MS = { first: 1000, max: 30_000 };
/** The longest time for which a slow firewalld delays a container's start. */
const MAX_WAIT_MS = 5000;

export interface HostFirewallOptions extends Pick<FeatureContext, "config" | "kernel" | "files" | "log" | "retries"> {
  /** Called when `isPending` may have become false. */
  readonly notifyStateChanged?: () => void;
  readonly clock?: Clock;
  /** Bridges to allow in addition to the overlay bridges. */
  readonly otherBridges: () => readonly string[];
  readonly services: () => HostServices;
  /** The TCP and UDP ports on which other features serve the other nodes. */
  readonly peerPorts?: readonly number[];
}

/** Keeps the host firewalls open for overlay traffic. */
export interface HostFirewall {
  /**
   * Sets the currently applied overlays. `addresses` are this node's underlay addresses. `wireguardPort` is set while
   * the node has an encrypted tunnel.
   */
  readonly update: (
    cluster: Cluster,
    networks: readonly LocalNetwork[],
    addresses: readonly string[],
    wireguardPort?: number,
  ) => void;
  /** Requests a pass if the services of the host have changed. */
  readonly followServices: () => void;
  /** Resolves when a pass has tried to allow the bridges of all applied overlays, or after a few seconds. */
  readonly whenOpen: () => Promise<void>;
  /** Returns true once a pass has tried to allow the traffic of this cluster and WireGuard port. */
  readonly hasTried: (cluster: Cluster, wireguardPort: number | undefined) => boolean;
  /** Returns true until a pass has tried to allow the cluster's ports and the current overlays. */
  readonly isPending: () => boolean;
  /** Stops reconciling. The firewall rules stay in place, so that container traffic continues. */
  stop(): Promise<void>;
}

export function startHostFirewall(options: HostFirewallOptions): HostFirewall {
  const { config, kernel, files, log, clock = systemClock, otherBridges, services, retries } = options;
  let lastUpdate: Parameters<HostFirewall["update"]> | undefined;
  let triedUpdate: typeof lastUpdate;
  const bridges = new BridgesInUse(kernel);
  /** Ruleset generation and desired state after the last successful pass. A pass is skipped if neither has changed. */
  let appliedState = "";
  /** Set from a change of the overlays until the end of the first pass that starts after the change. */
  let pending: PromiseWithResolvers<void> | undefined;
  let seenServices = "";
  const plan = memoUntilChange(kernel, (update: Parameters<HostFirewall["update"]>, others: string) => {
    const opening = buildOpening(
      config,
      kernel,
      update,
      [...splitWords(others), ...bridges.scan()],
      options.peerPorts ?? [],
    );
    return { opening, text: JSON.stringify(opening) };
  });
  const runPass = async (): Promise<void> => {
    if (lastUpdate === undefined) return;
    const planned = plan(lastUpdate, otherBridges().join(" "));
    const current = services();
    seenServices = JSON.stringify(current);
    const [opening, text] = [{ ...planned.opening, ...current }, `${planned.text} ${seenServices}`];
    const state = () => `${kernel.nftables.generation()} ${text}`;
    if (state() === appliedState) return;
    if (openIptables(kernel, opening)) log.info("iptables opened for the overlays", { links: opening.links });
    if (hasFirewalld(kernel)) await reconcileFirewalld(files, log, config.state_dir, opening);
    appliedState = state();
  };
  const controller = startController(clock, {
    name: "rules",
    async run() {
      const [served, update] = [pending, lastUpdate];
      try {
        await runPass();
      } finally {
        const wasPending = served !== undefined || (triedUpdate === undefined && update !== undefined);
        triedUpdate = update;
        served?.resolve();
        if (pending === served) pending = undefined;
        if (wasPending) options.notifyStateChanged?.();
      }
    },
    pace: [MAX_GAP_MS, REST_MS],
    minGapMs: MIN_GAP_MS,
    backoff: BACKOFF_MS,
    finding: { retries, operation: OPERATION },
    onFailure: (error, retryMs) => {
      log.error("this host's firewall is not open for the overlays", {
        problem: messageOf(error),
        retryMs: Math.round(retryMs),
      });
    },
  });
  const serviceCheck = new Deferred(() => {
    if (lastUpdate !== undefined && JSON.stringify(services()) !== seenServices) controller.request();
  });
  return {
    update(...next) {
      // Each pass of the overlay repeats its update, and a new object would make the plan read the links again.
      if (sameItems(next, lastUpdate ?? [])) return controller.request();
      const hasChanged = listNames(next[1]) !== listNames(lastUpdate?.[1] ?? []) || next[3] !== lastUpdate?.[3];
      lastUpdate = next;
      if (!hasChanged) return controller.request();
      const previous = pending;
      pending = Promise.withResolvers();
      previous?.resolve(pending.promise);
      controller.requestUrgently();
    },
    followServices: () => serviceCheck.request(clock, SERVICE_CHECK_MS),
    whenOpen() {
      // A failing firewall is reported, and must not delay every container until the next retry.
      if (pending === undefined || controller.status().failuresInARow > 0) return Promise.resolve();
      return waitAtMost(MAX_WAIT_MS, pending.promise, clock);
    },
    hasTried: (cluster, wireguardPort) => triedUpdate?.[0] === cluster && triedUpdate[3] === wireguardPort,
    isPending: () => triedUpdate === undefined || pending !== undefined,
    stop() {
      serviceCheck.cancel();
      return controller.stop();
    },
  };
}

function listNames(networks: readonly LocalNetwork[]): string {
  return networks.map(({ name }) => name).join();
}

async function reconcileFirewalld(files: Files, log: Log, stateDir: string, opening: AllowedTraffic): Promise<void> {
  const bus = await openDBus();
  if (bus === undefined) return;
  try {
    const podmanDir = podmanMarkerDir(stateDir);
    const podmanBridges = listFirewalldEntries(files, podmanDir).map(({ values: [name] }) => name);
    const changes = [
      ...(await openFirewalld(bus, files, firewalldMarkerDir(stateDir), opening)),
      // The plugin registers a bridge only once, so the agent keeps it in the right zone.
      ...(podmanBridges.length === 0
        ? []
        : await openFirewalld(bus, files, podmanDir, openLinksOnly(podmanBridges), false)),
    ];
    if (changes.length > 0) log.info("firewalld opened for the overlays", { changes });
  } finally {
    bus.close();
  }
}

function buildOpening(
  config: Config,
  kernel: Kernel,
  [cluster, networks, addresses, wireguardPort]: Parameters<HostFirewall["update"]>,
  otherBridges: readonly string[],
  featurePorts: readonly number[],
): Omit<AllowedTraffic, keyof HostServices> {
  const docker = config.docker === "on" ? networks.map(({ name }) => bridgeName("d", name)) : [];
  const cni = networks.flatMap(({ bridge, isDockerOnly }) => (isDockerOnly ? [] : bridge));
  const existing = currentLinks(kernel).map(({ name }) => name);
  const bridges = replaceWithWildcards([...new Set([...cni, ...docker, ...otherBridges])].sort(), existing);
  const underlayAddresses = currentAddresses(kernel).filter(({ address }) => addresses.includes(formatIp(address.ip)));
  const isStaticCluster = config.cluster_secret_file === "";
  const peerPorts = [...(isStaticCluster ? [] : [config.gossip_port]), ...featurePorts];
  const tunnels = listTunnelDevices(cluster.vni, wireguardPort !== undefined);
  return {
    links: networks.length === 0 ? bridges : [...bridges, ...tunnels],
    ports: [
      { protocol: "udp", port: cluster.port },
      ...(wireguardPort === undefined ? [] : [{ protocol: "udp", port: wireguardPort } as const]),
      ...peerPorts.flatMap((port) => (["udp", "tcp"] as const).map((protocol) => ({ protocol, port }))),
    ],
    uplinks: [...new Set(underlayAddresses.map(({ dev }) => dev))].sort(),
  };
}

/**
 * Tracks the bridges to which the CNI plugins have attached containers, on any network. A bridge stays listed until it
 * is deleted, so that starting and stopping containers does not change the firewall rules.
 */
class BridgesInUse {
  readonly #kernel: Kernel;
  #bridgeNames: readonly string[] = [];

  constructor(kernel: Kernel) {
    this.#kernel = kernel;
  }

  scan(): readonly string[] {
    const links = currentLinks(this.#kernel);
    const masters = new Set(
      links.flatMap(({ alias, master }) => (alias?.startsWith("dcos-net ") ? master : undefined)),
    );
    this.#bridgeNames = links.flatMap(({ name, kind, index }) =>
      kind === "bridge" && (masters.has(index) || this.#bridgeNames.includes(name)) ? name : [],
    );
    return this.#bridgeNames;
  }
}
