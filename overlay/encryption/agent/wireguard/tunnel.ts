import { removeUnused } from "../../../../agent/cleanup/resource.ts";
import type { FeatureContext, RunningFeature } from "../../../../agent/feature.ts";
import { needsEarlyQdisc } from "../../../../agent/host/early-qdisc.ts";
import { isOnLink } from "../../../../cluster/membership/own-address.ts";
import type { AppliedOverlay, EncryptedRouting, EncryptionSetup } from "../../../../cluster/networks/applied.ts";
import { type Cluster, type ClusterNode, vtepName } from "../../../../cluster/networks/cluster.ts";
import type { ClusterSource, KnownCluster } from "../../../../cluster/source.ts";
import type { Kernel } from "../../../../kernel/kernel.ts";
import type { Wireguard } from "../../../../kernel/links/wireguard.ts";
import { currentAddresses } from "../../../../kernel/listings.ts";
import { pinMasqueradedFlows } from "../../../../kernel/packet-path/conntrack/masquerade.ts";
import { contains, type Ip, type Prefix } from "../../../../lib/address.ts";
import type { Cancel } from "../../../../lib/clock.ts";
import { memoLast } from "../../../../lib/collections/memo.ts";
import { messageOf, NetError } from "../../../../lib/error.ts";
import type { Log } from "../../../../lib/log.ts";
import { type Controller, startController, startTimer } from "../../../../lib/scheduling/controller.ts";
import { RESYNC_MS } from "../../../../lib/scheduling/rest.ts";
import type { GuardRequest } from "../../../guard/request.ts";
import {
  ENCRYPTION_TABLE,
  type EncryptionInput,
  type EncryptionProblem,
  type EncryptionReport,
  type PeerReport,
  WIREGUARD_DEVICE,
} from "../../model.ts";
import { PeerPaths, PROBE_TICK_MS } from "../../paths.ts";
import type { DesiredPeer } from "../../peers.ts";
import { findEncryptedPeers, findHiddenPeers, listTunnelAddresses } from "../../routing.ts";
import { PlaintextBarrier } from "./barrier.ts";
import { type Configuration, DeviceConfigurator } from "./configurator.ts";
import { WireguardDevice } from "./device.ts";
import { markerPath } from "./marker.ts";
import { TunnelProbes } from "./probes.ts";
import { wireguardResources } from "./resources.ts";

/** With more destinations, matching each connection against them costs more than preserving all connections. */
const MAX_MATCHED_PREFIXES = 512;

const MIN_GAP_MS = 500;
const BACKOFF_MS = { first: 500, max: 4000 };
/** WireGuard sends no notifications, so its configuration is polled. The cost of a poll grows with the peers. */
const POLL = { minMs: 4000, msPerPeer: 20 } as const;
const BOOT_GATE: GuardRequest = { networks: "all", table: ENCRYPTION_TABLE };
const NO_NODES: ReadonlySet<string> = new Set();

export interface TunnelOptions
  extends Pick<FeatureContext, "config" | "kernel" | "files" | "log" | "clock" | "random" | "notifyStateChanged"> {
  readonly source: Pick<ClusterSource, "current" | "self">;
  readonly input: () => EncryptionInput | undefined;
  /** Returns true if plaintext is blocked although the overlay has not completed a pass yet. */
  readonly hasBootBarrier: () => boolean;
  readonly requestGuard: (request: GuardRequest | undefined) => void;
  /** Resolves when the host firewall allows the traffic of the last overlay pass. */
  readonly whenFirewallOpen: () => Promise<void>;
}

/**
 * Runs the WireGuard data path. The overlay applies `routing`, so that addresses and routes have a single owner.
 */
export class EncryptedTunnel implements RunningFeature {
  readonly #options: TunnelOptions;
  readonly #device: WireguardDevice;
  readonly #configurator: DeviceConfigurator;
  readonly #barrier: PlaintextBarrier;
  readonly #probes: TunnelProbes;
  readonly #controller: Controller;
  readonly #stopTicking: Cancel;
  readonly #indexPeers = memoLast(indexPeers);
  readonly #listAddresses;
  #paths: PeerPaths;
  #input: EncryptionInput | undefined;
  #known: KnownCluster | undefined;
  #routing: EncryptedRouting;
  /** The routing of the last successful overlay pass. */
  #applied: EncryptionSetup | undefined;
  #appliedCluster: Cluster | undefined;
  #linkIndex: number | undefined;
  #implementation: Wireguard["implementation"] | undefined;
  #configuration: Configuration | undefined;
  #deviceProblem: EncryptionProblem | undefined;
  #notice: EncryptionProblem | undefined;
  #report: EncryptionReport | undefined;
  #lastPassAt = 0;
  #isStopped = false;
  #isRemoved = false;

  constructor(options: TunnelOptions) {
    const { kernel, files, log, clock, random } = options;
    this.#options = options;
    this.#device = new WireguardDevice(kernel, files);
    this.#configurator = new DeviceConfigurator(this.#device, log);
    this.#barrier = new PlaintextBarrier(kernel, log);
    this.#probes = new TunnelProbes(kernel);
    this.#listAddresses = () => currentAddresses(kernel);
    this.#input = options.input();
    this.#paths = new PeerPaths(this.#mode);
    this.#linkIndex = kernel.link(WIREGUARD_DEVICE)?.index;
    this.#routing = this.#buildRouting();
    this.#report = this.#buildReport();
    this.#controller = startController(clock, {
      name: "device",
      run: () => this.#reconcile(),
      pace: RESYNC_MS,
      minGapMs: MIN_GAP_MS,
      backoff: BACKOFF_MS,
      random,
      onFailure: (error) => this.#handleFailure(error),
    });
    this.#stopTicking = startTimer(clock, "probes", PROBE_TICK_MS, () => this.#tick());
  }

  get routing(): EncryptedRouting {
    return this.#routing;
  }

  report(): EncryptionReport | undefined {
    return this.#isRemoved ? undefined : this.#report;
  }

  /** False once encryption is off and every resource has been removed. */
  isBusy(): boolean {
    return !this.#isRemoved;
  }

  /** False once the applied mode is known to need no barrier. */
  usesTable(): boolean {
    return !this.#barrier.isRemoved;
  }

  /** Follows changes of the input and the cluster. Call it first before the overlay's next pass. */
  stateChanged(): void {
    const [input, known] = [this.#options.input(), this.#options.source.current()];
    if (input === this.#input && known === this.#known) return;
    const isFirstCluster = this.#known === undefined;
    this.#input = input;
    if (input !== undefined) this.#isRemoved = false;
    this.#known = known;
    this.#paths.setMode(this.#mode);
    if (isFirstCluster && known !== undefined) {
      // A restart keeps the routes that earlier probes have chosen.
      const encrypted = findEncryptedPeers(known.cluster, this.#options.kernel.routes({ dev: WIREGUARD_DEVICE }));
      this.#paths.setPeers([...encrypted], encrypted);
    }
    this.#updateRouting();
    this.#controller.requestUrgently();
    this.#options.requestGuard(this.#mode === "required" ? BOOT_GATE : undefined);
  }

  overlayApplied({ cluster, encryption }: AppliedOverlay): void {
    if (this.#applied === undefined) this.#controller.requestUrgently();
    this.#applied = encryption;
    this.#appliedCluster = cluster;
    this.#syncBarrier();
    this.#publish();
  }

  /** Keeps open connections alive while the routes to `destinations` move between the tunnels. */
  preserveConnections(destinations: readonly Prefix[]): void {
    const self = this.#self;
    if (self !== undefined) preserveConnections(this.#options.kernel, this.#options.log, self, destinations);
  }

  /** The device stays in place, so that traffic continues. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#stopTicking();
    this.#probes.close();
    await this.#controller.stop();
  }

  get #mode(): EncryptedRouting["mode"] {
    return this.#input?.mode ?? "off";
  }

  get #self(): ClusterNode | undefined {
    return this.#known?.cluster.nodes.find(({ name }) => name === this.#options.source.self.id);
  }

  async #reconcile(): Promise<void> {
    this.#lastPassAt = this.#options.clock.monotonic();
    this.#syncBarrier();
    if (this.#input === undefined && !this.#isDraining()) return this.#remove();
    const wireguard = await this.#ensureDevice();
    // A peer sends through the device as soon as its probe is answered, so the host must be ready before it has peers.
    // In the `required` mode there is no other tunnel that waiting could protect.
    if (this.#mode !== "required") {
      if (this.#applied === undefined && this.#paths.states.size === 0) return;
      await this.#options.whenFirewallOpen();
    }
    const [known, self, input] = [this.#known, this.#self, this.#input];
    if (known === undefined || self === undefined) return;
    const isBroken = (node: string) => this.#paths.states.get(node)?.isAnswering === false;
    this.#configuration = await this.#configurator.configure(wireguard, { ...known, self, input, isBroken });
    const nodes = this.#configuration.peers.map(({ node }) => node.name);
    // While the view is incomplete, the device also keeps the peers whose keys are not known yet.
    this.#paths.setPeers(known.isComplete ? nodes : [...new Set([...nodes, ...this.#paths.states.keys()])], NO_NODES);
    this.#deviceProblem = undefined;
    this.#publish();
    // The notice comes last, because traffic must not wait for it.
    const previous = this.#notice;
    this.#notice = await this.#device.findNotice();
    if (this.#notice?.cause !== previous?.cause) this.#publish();
  }

  /** Returns true if the device must remain although encryption is off. */
  #isDraining(): boolean {
    if (this.#options.kernel.link(WIREGUARD_DEVICE) === undefined) return false;
    const hasRoutes = this.#applied?.mode !== "off" || this.#applied.peers.size > 0;
    return this.#configuration === undefined || hasRoutes || this.#paths.isInUse;
  }

  async #ensureDevice(): Promise<Wireguard> {
    const { config, kernel, files, log } = this.#options;
    let wireguard = this.#device.open();
    if (wireguard === undefined) {
      this.#forgetDevice();
      files.write(markerPath(config.run_dir), "");
      wireguard = await this.#device.create({ clsact: needsEarlyQdisc(config, kernel) });
      log.info("WireGuard device created", { implementation: wireguard.implementation });
    }
    const link = this.#device.findLink();
    if (link?.up === false) this.#device.bringUp();
    if (link?.index !== this.#linkIndex) this.#forgetDevice();
    this.#linkIndex = link?.index;
    this.#implementation = wireguard.implementation;
    this.#publish();
    return wireguard;
  }

  #forgetDevice(): void {
    this.#linkIndex = undefined;
    this.#implementation = undefined;
    this.#notice = undefined;
    this.#configuration = undefined;
    this.#paths = new PeerPaths(this.#mode);
    this.#publish();
  }

  async #remove(): Promise<void> {
    await removeUnused(wireguardResources(this.#options), this.#options.log);
    this.#forgetDevice();
    if (this.#input !== undefined || this.#isStopped) return;
    this.#isRemoved = true;
    this.#options.notifyStateChanged();
  }

  /** The barrier follows the applied mode, because its table tells new containers that the routes are in place. */
  #syncBarrier(): void {
    const cluster = this.#appliedCluster;
    const self = cluster?.nodes.find(({ name }) => name === this.#options.source.self.id);
    if (cluster === undefined || self === undefined) return;
    if (this.#applied?.mode === "required") this.#barrier.raise(cluster, self);
    else this.#barrier.remove();
  }

  #tick(): void {
    const { kernel, clock } = this.#options;
    try {
      const link = kernel.link(WIREGUARD_DEVICE);
      const pollMs = Math.max(POLL.minMs, this.#paths.states.size * POLL.msPerPeer);
      // A change causes handshakes, which the report should show soon.
      const isPollDue = this.#configuration?.hasChanged === true || clock.monotonic() - this.#lastPassAt >= pollMs;
      const isDrained = this.#input === undefined && !this.#paths.isInUse;
      if (link?.index !== this.#linkIndex || link?.up !== true || isPollDue || isDrained) this.#controller.request();
      const self = this.#self;
      if (self === undefined || this.#configuration === undefined) return;
      this.#probes.attach("wireguard", link, self.vtep.ip.ip);
      this.#probes.attach("vxlan", this.#known && kernel.link(vtepName(this.#known.cluster.vni)), self.vtep.ip.ip);
      this.#probe(this.#configuration.peers);
      this.#publish();
    } catch (error) {
      this.#handleFailure(error);
    }
  }

  #probe(peers: readonly DesiredPeer[]): void {
    const { addresses, nodes } = this.#indexPeers(peers);
    for (const { from, sentThrough, returnRoute } of this.#probes.receive()) {
      this.#paths.recordAnswer(nodes.get(from.value) ?? "", sentThrough, returnRoute);
    }
    for (const { node, through } of this.#paths.takeProbes()) {
      const address = addresses.get(node);
      if (address !== undefined) this.#probes.send(through, address);
    }
  }

  #handleFailure(error: unknown): void {
    const { tried, reason, remedy } =
      error instanceof NetError ? error : { tried: "", reason: undefined, remedy: undefined };
    const cause = reason === undefined ? messageOf(error) : `cannot ${tried}: ${reason}`;
    if (cause !== this.#deviceProblem?.cause)
      this.#options.log.error("WireGuard reconciliation failed", { problem: cause });
    this.#deviceProblem = { cause, remedy: remedy ?? "check the agent's log; the agent retries automatically" };
    this.#publish();
  }

  #buildRouting(): EncryptedRouting {
    const peers = new Set([...this.#paths.states].flatMap(([node, { isEncrypted }]) => (isEncrypted ? node : [])));
    const hidden = this.#listHiddenPeers();
    return {
      mode: this.#mode,
      port: this.#input?.port ?? this.#configuration?.port,
      linkIndex: this.#linkIndex,
      peers: this.#mode === "required" ? NO_NODES : peers,
      revoked: this.#input?.revoked ?? NO_NODES,
      ...(hidden.length > 0 && { hidden }),
    };
  }

  /** Omits a node whose address is in a local subnet, where it can belong to another machine. */
  #listHiddenPeers(): string[] {
    const { kernel } = this.#options;
    const nat = this.#input?.nat;
    if (nat === undefined) return [];
    // A restart keeps the routes until the device has been read.
    const nodes =
      this.#configuration?.translated ??
      findHiddenPeers(this.#known?.cluster.nodes ?? [], kernel.routes({ dev: WIREGUARD_DEVICE }));
    return nodes.flatMap(({ name, address }) => (isOnLink(this.#listAddresses(), address) ? [] : name));
  }

  /** Returns true if the routing has changed. */
  #updateRouting(): boolean {
    const routing = this.#buildRouting();
    if (Bun.deepEquals(routing, this.#routing)) return false;
    this.#routing = routing;
    return true;
  }

  /** Updates the routing and the report, and notifies the other features if either has changed. */
  #publish(): void {
    const previous = this.#report;
    this.#report = this.#buildReport();
    const hasNewRouting = this.#updateRouting();
    if (!this.#isStopped && (hasNewRouting || !isSameReport(previous, this.#report)))
      this.#options.notifyStateChanged();
  }

  #buildReport(): EncryptionReport | undefined {
    const applied = this.#applied;
    const problem = this.#deviceProblem ?? this.#barrier.problem;
    const mode = applied?.mode ?? (this.#options.hasBootBarrier() ? "required" : undefined);
    if (mode === undefined && problem === undefined) return undefined;
    const { keys } = this.#indexPeers(this.#configuration?.peers ?? NO_PEERS);
    const describePeer = (node: string): PeerReport => {
      const [path, key] = [this.#paths.states.get(node), keys.get(node)];
      return {
        route: applied === undefined && mode === "required" ? "none" : findRoute(applied, node, key !== undefined),
        isAnswering: path?.isAnswering === true,
        returnRoute: path?.returnRoute,
        lastHandshake: key === undefined ? undefined : this.#configuration?.handshakes.get(key),
      };
    };
    const others = (this.#known?.cluster.nodes ?? []).filter(({ name }) => name !== this.#options.source.self.id);
    return {
      mode: mode ?? "off",
      implementation: this.#implementation,
      problem,
      ...(this.#notice && { notice: this.#notice }),
      peers: new Map(others.map(({ name }) => [name, describePeer(name)])),
    };
  }
}

const NO_PEERS: readonly DesiredPeer[] = [];

function indexPeers(peers: readonly DesiredPeer[]) {
  return {
    addresses: new Map(peers.map(({ node }) => [node.name, node.vtep.ip.ip])),
    nodes: new Map(peers.map(({ node }) => [node.vtep.ip.ip.value, node.name])),
    keys: new Map(peers.map(({ node, publicKey }) => [node.name, publicKey])),
  };
}

function findRoute(applied: EncryptionSetup | undefined, node: string, isPeer: boolean): PeerReport["route"] {
  if (applied?.revoked.has(node)) return "none";
  if (applied?.mode === "required") return applied.hasDevice && isPeer ? "wireguard" : "none";
  return applied?.peers.has(node) ? "wireguard" : "vxlan";
}

/** Ignores handshake times, which change every two minutes for each peer. */
function isSameReport(a: EncryptionReport | undefined, b: EncryptionReport | undefined): boolean {
  if (a === undefined || b === undefined) return a === b;
  const isSamePeer = ([node, peer]: [string, PeerReport]) => {
    const other = b.peers.get(node);
    return (
      peer.route === other?.route && peer.isAnswering === other.isAnswering && peer.returnRoute === other.returnRoute
    );
  };
  const isSameDevice =
    a.mode === b.mode &&
    a.implementation === b.implementation &&
    a.problem?.cause === b.problem?.cause &&
    a.notice?.cause === b.notice?.cause;
  return isSameDevice && a.peers.size === b.peers.size && a.peers.entries().every(isSamePeer);
}

/** Preserves the masqueraded connections to destinations that are about to move to the other tunnel. */
function preserveConnections(kernel: Kernel, log: Log, self: ClusterNode, moving: readonly Prefix[]): void {
  const isMoving = (server: Ip) => moving.length > MAX_MATCHED_PREFIXES || moving.some((dst) => contains(dst, server));
  for (const { ip } of listTunnelAddresses(self)) {
    if (!moving.some((dst) => dst.ip.family === ip.family)) continue;
    try {
      pinMasqueradedFlows(kernel, ip, isMoving);
    } catch (error) {
      // The routes must move regardless, because the old tunnel may be broken or forbidden.
      log.warn("cannot preserve masqueraded connections", { problem: messageOf(error) });
    }
  }
}
