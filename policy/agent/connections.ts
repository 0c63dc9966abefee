import type { FeatureContext } from "../../agent/feature.ts";
import type { Cancel } from "../../lib/clock.ts";
import { messageOf } from "../../lib/error.ts";
import { type Loop, startLoop } from "../../lib/loop.ts";
import { runSliced } from "../../lib/time-slice.ts";
import { FlushMarker } from "../flush-marker.ts";
import type { Policy } from "../model.ts";
import { adoptOpenConnections, restoreDirections } from "../open-connections.ts";
import { couldSelectOn } from "../selector.ts";
import { StaleFlows } from "../stale-flows.ts";
import { POLICY_TABLE } from "../table/objects.ts";
import { PICKED_UP } from "../table/sets.ts";
import type { Site } from "../table/site.ts";
import type { WorkloadDelta } from "../workload-holders.ts";

/** Each deletion reads all tracked connections, and in a large cluster tasks end constantly. */
const DELETION_GAP_MS = 5000;
/** Each restoration reads the sockets of all containers, and any container can cause one. */
const RESTORATION_GAP_MS = 3000;
const IDLE_MS = 3_600_000;
/** By this time, the overlay's next pass has enabled bridge netfilter, and the flow cache has noticed a flush. */
const SECOND_ADOPTION_MS = 3000;

/** Keeps conntrack consistent with the containers, because the rules judge each packet by its tracked connection. */
export class ConnectionTracker {
  readonly #context: FeatureContext;
  readonly #self: string;
  readonly #staleFlows: StaleFlows;
  readonly #marker: FlushMarker;
  readonly #deletions: Loop;
  readonly #restorations: Loop;
  #pickups = 0;
  #last: { readonly site: Site; readonly policies: readonly Policy[]; readonly bridges: Set<string> } | undefined;
  #cancelAdoption: Cancel | undefined;

  constructor(context: FeatureContext, self: string) {
    const { kernel, clock, random, retries } = context;
    const operation = "delete the flows of ended tasks";
    this.#context = context;
    this.#self = self;
    this.#staleFlows = new StaleFlows(kernel.conntrack);
    this.#marker = new FlushMarker(kernel);
    this.#deletions = startLoop({
      run: () => this.#staleFlows.delete().then(() => retries.note(operation, undefined)),
      clock,
      random,
      minGapMs: DELETION_GAP_MS,
      maxGapMs: IDLE_MS,
      backoff: { first: DELETION_GAP_MS, max: DELETION_GAP_MS },
      onFailure: (error) => retries.note(operation, messageOf(error)),
    });
    const restoration = "restore the direction of open connections";
    this.#restorations = startLoop({
      run: () => this.#restoreDirections().then(() => retries.note(restoration, undefined)),
      clock,
      random,
      minGapMs: RESTORATION_GAP_MS,
      maxGapMs: IDLE_MS,
      backoff: { first: RESTORATION_GAP_MS, max: DELETION_GAP_MS },
      onFailure: (error) => retries.note(restoration, messageOf(error), "a policy change may not end them"),
    });
  }

  /** Checks whether conntrack has lost open connections. Returns true after a flush, which {@link adopt} repairs. */
  poll(): boolean {
    if (this.#last === undefined) return false;
    const [element] = this.#context.kernel.nftables.rawElements("inet", POLICY_TABLE, PICKED_UP.name) ?? [];
    const pickups = element?.packets ?? 0;
    if (pickups !== this.#pickups && pickups > 0) this.#restorations.request();
    this.#pickups = pickups;
    return !this.#marker.renew();
  }

  /** This node enforces the ingress rules of the next holder of a local address, so those flows cannot wait. */
  noteChange(delta: WorkloadDelta): void {
    const nodes = this.#staleFlows.note(delta);
    if (nodes.includes(this.#self)) this.#deletions.requestUrgently();
    else if (nodes.length > 0) this.#deletions.request();
  }

  /**
   * Adopts the open connections on the bridges that come under policy, and on all of them after a conntrack flush.
   * `areTracked` is true after a restart.
   */
  async adopt(site: Site, policies: readonly Policy[], areTracked: boolean): Promise<void> {
    const [last, isFlushed] = [this.#last, this.#takeFlush()];
    if (!isFlushed && last?.site === site && last.policies === policies) return;
    const networks = site.networks.filter(({ name }) => policies.some(({ tasks }) => couldSelectOn(tasks, name)));
    const bridges = new Set(networks.flatMap((network) => network.bridges));
    this.#last = { site, policies, bridges };
    const added = [...bridges].filter((bridge) => isFlushed || !(areTracked || last?.bridges.has(bridge)));
    if (added.length === 0) return;
    await this.#adoptOn(added, site);
    // Connections can be opened between the first adoption and the start of tracking.
    this.#cancelAdoption?.();
    this.#cancelAdoption = this.#context.clock.schedule(SECOND_ADOPTION_MS, () => void this.#adoptOn(added, site));
  }

  async stop(): Promise<void> {
    this.#cancelAdoption?.();
    await Promise.all([this.#deletions.stop(), this.#restorations.stop()]);
    this.#marker.close();
  }

  /** Returns true once for each flush. A failure, such as a full conntrack table, must not delay enforcement. */
  #takeFlush(): boolean {
    const [{ retries }, operation] = [this.#context, "check for a conntrack flush"];
    try {
      const isFlushed = !this.#marker.renew();
      if (isFlushed) this.#marker.place();
      retries.note(operation, undefined);
      return isFlushed;
    } catch (error) {
      retries.note(operation, messageOf(error), "a policy change may not end open UDP flows");
      return false;
    }
  }

  async #restoreDirections(): Promise<void> {
    const { kernel, clock, log } = this.#context;
    if (this.#last === undefined || this.#pickups === 0) return;
    const ranges = this.#last.site.networks.flatMap((network) => network.ranges);
    const count = await runSliced(restoreDirections(kernel, [...this.#last.bridges], ranges), clock);
    if (count > 0) log.info("tracked connections restored", { count });
  }

  /** A failure must not delay enforcement. Without adoption, a connection can stall until its client sends. */
  async #adoptOn(bridges: readonly string[], { networks }: Site): Promise<void> {
    const { kernel, clock, log } = this.#context;
    try {
      const ranges = networks.flatMap((network) => network.ranges);
      await adoptOpenConnections(kernel, bridges, ranges, clock);
    } catch (error) {
      log.warn("cannot track the connections that are older than the network policies", { problem: messageOf(error) });
    }
  }
}
