import { parseNetworkPool } from "../../../agent/config/kinds.ts";
import { GUEST_RULES, REQUIRES_ENCRYPTION } from "../../../agent/contracts/packet-path.ts";
import type { FeatureContext } from "../../../agent/feature.ts";
import { createHostAddressLister } from "../../../cluster/membership/own-address.ts";
import { overlayScopeOf } from "../../../cluster/networks/scope.ts";
import type { ClusterSource, KnownCluster } from "../../../cluster/source.ts";
import { LIMIT } from "../../../facts/limit.ts";
import type { Snapshot } from "../../../facts/view.ts";
import type { Kernel, LinkAddress } from "../../../kernel/kernel.ts";
import { ManagedTable } from "../../../kernel/packet-path/drift/managed-table.ts";
import type { Command } from "../../../kernel/packet-path/rules/syntax.ts";
import { AUDIT_INTERVAL_MS } from "../../../kernel/routing/route-version.ts";
import { formatIp, ipFromBytes, parseIp } from "../../../lib/address.ts";
import type { Cancel } from "../../../lib/clock.ts";
import { memoLast } from "../../../lib/collections/memo.ts";
import { messageOf } from "../../../lib/error.ts";
import { type Controller, startController, startTimer } from "../../../lib/scheduling/controller.ts";
import { WATCHFUL_REST_MS } from "../../../lib/scheduling/rest.ts";
import { computeGuards, type GuardRequest } from "../request.ts";
import {
  buildTunnelFilter,
  chooseTunnelSources,
  DROPPED_SETS,
  TUNNEL_TABLE,
  type TunnelFilter,
} from "../tunnel-filter.ts";
import { findTrackingNeed } from "./untracked-tunnel.ts";

const OPERATION = "accept VXLAN from members only";
/** Shares the wake-up of the agent's other polls. */
const POLL_INTERVAL_MS = 2000;
/** Drops usually begin with a change of the filter. After this many polls without drops, only one in so many reads. */
const POLLS_PER_QUIET_READ = 5;
/** Each change rebuilds the table, which takes about 10 µs per member. */
const MIN_GAP_MS = 200;
const BACKOFF_MS = { first: 1000, max: 30_000 };

type Dependencies = Pick<FeatureContext, "config" | "kernel" | "log" | "clock" | "random" | "retries" | "state"> & {
  readonly source: ClusterSource;
};

/** Keeps the VXLAN filter in sync with the cluster's members, and announces this node's own source addresses. */
export class TunnelGuard {
  /** The addresses whose packets the filter has recently dropped. */
  droppedSources: readonly string[] = [];
  readonly #dependencies: Dependencies;
  readonly #requests: () => readonly GuardRequest[];
  readonly #table: ManagedTable;
  readonly #controller: Controller;
  readonly #stopPolling: Cancel;
  readonly #findTrackingNeedAt = memoLast((_generation: number) => findTrackingNeed(this.#dependencies.kernel));
  readonly #listAnnounced = memoLast(listAnnouncedSources);
  #trackingNeed: string | undefined;
  #filter: TunnelFilter | undefined;
  #hasFilter = false;
  /** Undefined until the first pass. Until then, an inherited filter may be that of tenants. */
  #hasTenants: boolean | undefined;
  /** The number of polls since the filter changed or had dropped sources. */
  #quietPolls = 0;
  #seen: readonly [KnownCluster | undefined, readonly GuardRequest[]] | undefined;
  #seenAddresses: readonly string[] | undefined;
  readonly #listHostAddresses;

  constructor(dependencies: Dependencies, requests: () => readonly GuardRequest[]) {
    const { config, kernel, clock, random, source } = dependencies;
    this.#dependencies = dependencies;
    this.#requests = requests;
    // A protected table makes a saved ruleset fail to load, which only the isolation of tenants justifies.
    const protects = () => this.#hasTenants !== false && config.protect_tables === "on";
    this.#table = new ManagedTable(kernel.nftables, TUNNEL_TABLE, { protects });
    this.#table.reclaim(dependencies.log);
    this.#listHostAddresses = createHostAddressLister(kernel);
    this.announceSources(kernel.addresses());
    this.#controller = startController(clock, {
      name: "table",
      run: () => this.#reconcile(),
      triggers: (request) => [
        source.facts.view.subscribe(({ nodes: { added, changed, removed } }) => {
          const hasMoved = ({ before, after }: (typeof changed)[number]) =>
            !Bun.deepEquals(before.fact.body.tunnelSources, after.fact.body.tunnelSources);
          if (added.length + removed.length > 0 || changed.some(hasMoved)) request();
        }),
      ],
      // The poll and the subscription request all necessary passes.
      pace: AUDIT_INTERVAL_MS,
      minGapMs: MIN_GAP_MS,
      backoff: BACKOFF_MS,
      random,
      onFailure: (error) => this.#report(messageOf(error)),
    });
    this.#stopPolling = startTimer(clock, "drift", [POLL_INTERVAL_MS, WATCHFUL_REST_MS], ({ intervalMs }) =>
      this.#poll(intervalMs),
    );
  }

  request(): void {
    this.#controller.request();
  }

  followChanges(): void {
    const [known, requests] = [this.#dependencies.source.current(), this.#requests()];
    if (this.#seen?.[0] === known && this.#seen?.[1] === requests) return;
    this.request();
    this.#seen = [known, requests];
  }

  /** Does not wait for the loop, whose next pass can come after the tunnel or an isolated network exists. */
  installIfMissing(): void {
    if (this.#hasFilter || this.#controller.status().failuresInARow > 0) return;
    try {
      this.#reconcile();
    } catch {
      // The pass reports the error.
      this.request();
    }
  }

  /** Publishes every address that the kernel can choose as the source of this node's tunnel packets. */
  announceSources(all: readonly LinkAddress[]): void {
    const { source } = this.#dependencies;
    const addresses = this.#listHostAddresses(all);
    if (addresses === this.#seenAddresses) return;
    this.#seenAddresses = addresses;
    const { family } = parseIp(source.self.addresses[0] ?? "0.0.0.0");
    const sources = addresses.filter((address) => parseIp(address).family === family);
    source.publishFields({ tunnelSources: sources.length > LIMIT.addresses ? undefined : sources });
  }

  /**
   * Removes the filter unless a tenant or the operator requires it. Without the agent, the filter would become
   * outdated, and would cut off every node that joins later.
   */
  async stop(): Promise<void> {
    this.#stopPolling();
    await this.#controller.stop();
    this.#releaseGuest();
    if (this.#filter === undefined || !this.#hasFilter) return this.#table.release();
    if (!this.#isRequired()) return this.#table.remove();
    // Without the agent, nothing would notice a new firewall rule that needs tracking.
    this.#table.put(buildTunnelFilter({ ...this.#filter, untracked: undefined, guest: undefined }));
    this.#table.release();
  }

  #reconcile(): void {
    const { config, retries, source } = this.#dependencies;
    const known = source.current();
    if (known === undefined) return;
    const { cluster, isComplete } = known;
    const guards = [...computeGuards(cluster.overlays, this.#requests()).values()];
    this.#hasTenants = guards.some(({ bindAddresses }) => bindAddresses);
    const announced = this.#listAnnounced(source.facts.view.snapshot().nodes);
    const sources = chooseTunnelSources({
      cluster,
      mode: config.vxlan_filter,
      extraSources: parseNetworkPool(config.vxlan_extra_sources) ?? [],
      announced,
      isComplete: isComplete && !overlayScopeOf(config).isShared,
      hasTenants: this.#hasTenants,
    });
    const isUntracked = sources !== undefined && this.#mayUntrack();
    const own = [...source.self.addresses.map(parseIp), ...(announced.get(source.self.id) ?? [])];
    const { port, vni } = cluster;
    // A required filter outlives the agent, so it would keep outdated rules of others.
    const guest = isUntracked && !this.#isRequired() ? GUEST_RULES.read(this.#dependencies.state) : undefined;
    this.#filter = sources && {
      port,
      vni,
      sources,
      isStrict: this.#isRequired(),
      untracked: isUntracked ? own : undefined,
      guest: guest?.rules,
    };
    if (guest === undefined) this.#releaseGuest();
    this.#apply(this.#filter === undefined ? [] : buildTunnelFilter(this.#filter));
    guest?.setHosted(true);
    retries.note(OPERATION, undefined);
  }

  #releaseGuest(): void {
    GUEST_RULES.read(this.#dependencies.state)?.setHosted(false);
  }

  #mayUntrack(): boolean {
    const { kernel, log, state } = this.#dependencies;
    // The exemption would only add two base chains to the way of WireGuard's packets.
    if (this.#isRequired() && REQUIRES_ENCRYPTION.read(state) === true) return false;
    const reason = this.#findTrackingNeedAt(kernel.nftables.generation());
    if (reason !== undefined && reason !== this.#trackingNeed) log.info("VXLAN packets stay tracked", { reason });
    this.#trackingNeed = reason;
    return reason === undefined;
  }

  #isRequired(): boolean {
    return this.#hasTenants === true || this.#dependencies.config.vxlan_filter === "on";
  }

  /** A host without nftables is healthy as long as neither a tenant nor the operator requires the filter. */
  #report(problem: string): void {
    this.#releaseGuest();
    const { retries, log } = this.#dependencies;
    const isRequired = this.#isRequired();
    retries.note(OPERATION, isRequired ? problem : undefined, "hosts outside the cluster can send into its overlays");
    if (!isRequired && this.#controller.status().failuresInARow === 1)
      log.warn("VXLAN filter unavailable", { problem });
  }

  #apply(commands: readonly Command[]): void {
    const { log } = this.#dependencies;
    const outcome = this.#table.put(commands);
    this.#hasFilter = commands.length > 0;
    if (outcome === "removed") log.info("VXLAN filter removed");
    if (outcome === "repaired") log.warn("VXLAN filter restored");
    if (outcome === "unchanged" && this.#hasFilter) return;
    this.droppedSources = [];
    this.#quietPolls = 0;
  }

  #poll(intervalMs: number): void {
    try {
      if (this.#table.hasDrift()) this.request();
      if (!this.#hasFilter) return;
      if (this.#mayUntrack() !== (this.#filter?.untracked !== undefined)) this.request();
      this.#quietPolls += 1;
      const isQuiet = this.#quietPolls > POLLS_PER_QUIET_READ && this.#quietPolls % POLLS_PER_QUIET_READ !== 0;
      if (isQuiet && intervalMs < POLLS_PER_QUIET_READ * POLL_INTERVAL_MS) return;
      this.droppedSources = readDroppedSources(this.#dependencies.kernel);
      if (this.droppedSources.length > 0) this.#quietPolls = 0;
    } catch {
      // The pass reports the error.
      this.request();
    }
  }
}

function listAnnouncedSources(nodes: Snapshot["nodes"]) {
  return new Map([...nodes].map(([id, { fact }]) => [id, fact.body.tunnelSources?.map(parseIp)]));
}

/** A raw read needs one request for each set, and a text read needs two. */
function readDroppedSources({ nftables }: Kernel): string[] {
  const elements = Object.values(DROPPED_SETS).flatMap((set) => nftables.rawElements("inet", TUNNEL_TABLE, set) ?? []);
  return elements.map(({ key }) => formatIp(ipFromBytes(Uint8Array.fromHex(key)))).sort();
}
