import { CACHED_VERDICTS } from "../../agent/contracts/packet-path.ts";
import type { FeatureContext } from "../../agent/feature.ts";
import { FlushMarker } from "../../kernel/packet-path/conntrack/marker.ts";
import {
  adoptOpenConnections,
  type Hints,
  restoreDirections,
} from "../../kernel/packet-path/conntrack/open-connections.ts";
import { mayBeTranslated } from "../../kernel/packet-path/rules/translated-ports.ts";
import { formatIp, type Prefix } from "../../lib/address.ts";
import type { Cancel } from "../../lib/clock.ts";
import { messageOf, tryOr } from "../../lib/error.ts";
import { type Controller, startController } from "../../lib/scheduling/controller.ts";
import { runSliced } from "../../lib/scheduling/time-slice.ts";
import type { Policy, Subject } from "../model.ts";
import { couldSelectOn } from "../selector.ts";
import { StaleFlows } from "../stale-flows.ts";
import type { SubjectDelta } from "../subject-index.ts";
import { POLICY_TABLE } from "../table/objects.ts";
import { PICKED_UP } from "../table/sets.ts";
import type { Site } from "../table/site.ts";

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
  readonly #listWorkloads: () => Iterable<Subject>;
  readonly #staleFlows: StaleFlows;
  readonly #marker: FlushMarker;
  readonly #deletions: Controller;
  readonly #restorations: Controller;
  #pickups = 0;
  #last: { readonly site: Site; readonly policies: readonly Policy[]; readonly bridges: Set<string> } | undefined;
  /** The bridges whose second adoption has not succeeded yet. */
  #pending: { readonly bridges: ReadonlySet<string>; isDue: boolean } | undefined;
  #cancelAdoption: Cancel | undefined;

  constructor(context: FeatureContext, self: string, listWorkloads: () => Iterable<Subject>) {
    const { kernel, clock, random, retries } = context;
    this.#context = context;
    this.#self = self;
    this.#listWorkloads = listWorkloads;
    this.#staleFlows = new StaleFlows(kernel.conntrack);
    this.#marker = new FlushMarker(kernel);
    this.#deletions = startController(clock, {
      name: "stale-flows",
      run: () => this.#staleFlows.delete((addresses) => CACHED_VERDICTS.read(context.state)?.retire(addresses)),
      pace: IDLE_MS,
      minGapMs: DELETION_GAP_MS,
      backoff: { first: DELETION_GAP_MS, max: DELETION_GAP_MS },
      random,
      finding: { retries, operation: "delete the flows of ended tasks" },
    });
    this.#restorations = startController(clock, {
      name: "flow-directions",
      run: () => this.#restore(),
      pace: IDLE_MS,
      minGapMs: RESTORATION_GAP_MS,
      backoff: { first: RESTORATION_GAP_MS, max: DELETION_GAP_MS },
      random,
      finding: {
        retries,
        operation: "restore the direction of open connections",
        impact: "a policy change may not end them",
      },
    });
  }

  /** Checks whether conntrack has lost open connections. Returns true after a flush, which {@link adopt} repairs. */
  poll(): boolean {
    if (this.#last === undefined) return false;
    const [element] = this.#context.kernel.nftables.rawElements("inet", POLICY_TABLE, PICKED_UP.name) ?? [];
    const pickups = element?.packets ?? 0;
    const isFlushed = this.#isMarkerMissing();
    if (pickups !== this.#pickups && pickups > 0 && !isFlushed) this.#restorations.request();
    this.#pickups = pickups;
    return isFlushed;
  }

  /** This node enforces the ingress rules of the next holder of a local address, so those flows cannot wait. */
  noteChange(delta: SubjectDelta): void {
    const nodes = this.#staleFlows.note(delta);
    if (nodes.includes(this.#self)) this.#deletions.requestUrgently();
    else if (nodes.length > 0) this.#deletions.request();
  }

  /**
   * Adopts the open connections on the bridges that come under policy, and on all of them after a conntrack flush.
   * `areTracked` is true after a restart.
   */
  async adopt(site: Site, policies: readonly Policy[], areTracked: boolean): Promise<void> {
    const [last, isFlushed] = [this.#last, this.#restoreMarker()];
    // The marker is also missing before the first policy.
    if (isFlushed && last !== undefined) this.#context.log.info("conntrack flush detected");
    if (!isFlushed && last?.site === site && last.policies === policies) return;
    const networks = site.networks.filter(({ name }) => policies.some(({ tasks }) => couldSelectOn(tasks, name)));
    const bridges = new Set(networks.flatMap((network) => network.bridges));
    this.#last = { site, policies, bridges };
    const added = [...bridges].filter((bridge) => isFlushed || !(areTracked || last?.bridges.has(bridge)));
    if (added.length === 0) return;
    const { clock, log } = this.#context;
    const pending = { bridges: new Set([...(this.#pending?.bridges ?? []), ...added]), isDue: false };
    this.#pending = pending;
    this.#cancelAdoption?.();
    // A failure must not delay enforcement. The second adoption is reported and retried.
    await this.#adoptOn(added, site).catch((error: unknown) =>
      log.warn("cannot track the connections that are older than the network policies", { problem: messageOf(error) }),
    );
    // Connections can be opened between the first adoption and the start of tracking.
    this.#cancelAdoption = clock.schedule(SECOND_ADOPTION_MS, () => {
      pending.isDue = true;
      this.#restorations.requestUrgently();
    });
  }

  async stop(): Promise<void> {
    this.#cancelAdoption?.();
    await Promise.all([this.#deletions.stop(), this.#restorations.stop()]);
    this.#marker.close();
  }

  /** The next pass reports a failure. */
  #isMarkerMissing(): boolean {
    return tryOr(() => !this.#marker.renew(), false);
  }

  /** Returns true if the marker was missing. A failure, such as a full conntrack table, must not delay enforcement. */
  #restoreMarker(): boolean {
    let [isRestored, problem]: [boolean, string?] = [false];
    try {
      if (!this.#marker.renew()) {
        this.#marker.create();
        isRestored = true;
      }
    } catch (error) {
      problem = messageOf(error);
    }
    this.#context.retries.note("check for a conntrack flush", problem, "a policy change may not end open UDP flows");
    return isRestored;
  }

  async #restore(): Promise<void> {
    if (this.#last === undefined) return;
    const [{ kernel, clock, log }, { site, bridges }, pending] = [this.#context, this.#last, this.#pending];
    const adopted = pending?.isDue ? pending.bridges : new Set<string>();
    if (adopted.size > 0) {
      await this.#adoptOn([...adopted], site);
      if (this.#pending === pending) this.#pending = undefined;
    }
    if (this.#pickups === 0) return;
    const steps = restoreDirections(kernel, [...bridges.difference(adopted)], listRanges(site), this.#findHints());
    const count = await runSliced(steps, clock);
    if (count > 0) log.info("tracked connections restored", { count });
  }

  async #adoptOn(bridges: readonly string[], site: Site): Promise<void> {
    const { kernel, clock } = this.#context;
    await adoptOpenConnections(kernel, bridges, listRanges(site), clock, this.#findHints());
  }

  #findHints(): Hints {
    const published = new Set<string>();
    for (const { node, addresses, ports } of this.#listWorkloads()) {
      if (node !== this.#self) continue;
      for (const { container } of ports.filter(({ protocol, host }) => protocol === "tcp" && host !== undefined))
        for (const address of addresses) published.add(`${address} ${container}`);
    }
    const { config, state } = this.#context;
    return {
      isPublished: ({ ip, port }, client) =>
        published.has(`${formatIp(ip)} ${port}`) && mayBeTranslated(config, client.port),
      isBypassed: (tuple) => CACHED_VERDICTS.read(state)?.carries(tuple) === true,
    };
  }
}

function listRanges({ networks }: Site): Prefix[] {
  return networks.flatMap((network) => network.ranges);
}
