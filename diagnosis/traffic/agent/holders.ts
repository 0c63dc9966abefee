import type { FactView, Snapshot } from "../../../facts/view.ts";
import type { Cancel } from "../../../lib/clock.ts";
import type { Edge } from "../../../lib/net/edge.ts";
import { formatWorkload } from "../../../policy/selector.ts";
import {
  buildClaims,
  type Claim,
  type ClaimContext,
  chooseHolder,
  containerKey,
  describeFact,
  type WorkloadFact,
} from "../../../policy/workload-claims.ts";
import { listAddresses } from "../../../reachability/task-targets.ts";
import { portKey, type Target } from "./targets.ts";

const TABLES = ["tasks", "endpoints", "attachments"] as const;
/** A short job ends before its traffic is read, and clients keep trying a task that has ended. */
const ENDED_MEMORY_MS = 120_000;
const MAX_ENDED = 2000;

export interface Holder {
  /** `NAME.FRAMEWORK`, as in policy denials. */
  readonly name: string;
  /** The container port, or 0 for a port of the node that a host-mode task was allocated. */
  readonly port?: number;
}

/** Keyed by a container address or by {@link portKey}. */
export type Holders = ReadonlyMap<string, Holder>;

interface Search {
  readonly keys: ReadonlySet<string>;
  readonly ports: ReadonlySet<number>;
}

/**
 * Finds the services that hold the addresses of a reading. It scans the facts instead of keeping the workload index of
 * the policies, so that its memory grows with this node's traffic and not with the cluster.
 */
export class HolderFinder {
  readonly stop: Cancel;
  readonly #view: Pick<FactView, "snapshot">;
  readonly #context: ClaimContext;
  readonly #now: () => number;
  #ended: { readonly fact: WorkloadFact; readonly at: number }[] = [];
  #last: { readonly snapshot: Snapshot; readonly search: Search; readonly holders: Holders } | undefined;

  constructor(view: Pick<FactView, "snapshot" | "subscribe">, context: ClaimContext, now: () => number) {
    this.#view = view;
    this.#context = context;
    this.#now = now;
    this.stop = view.subscribe((delta) => {
      for (const table of TABLES)
        for (const { value } of delta[table].removed) this.#ended.push({ fact: value, at: now() });
      if (this.#ended.length > MAX_ENDED) this.#ended = this.#ended.slice(-MAX_ENDED / 2);
    });
  }

  *find(edges: readonly (Edge & Target)[]): Generator<void, Holders> {
    const ended = this.#ended.filter(({ at }) => this.#now() - at < ENDED_MEMORY_MS);
    if (ended.length < this.#ended.length) this.#last = undefined;
    this.#ended = [...ended];
    const search = { keys: new Set<string>(), ports: new Set<number>() };
    for (const { client, backend, targetKey, targetPort } of edges) {
      search.keys.add(client).add(backend).add(targetKey);
      search.ports.add(targetPort);
      yield;
    }
    const snapshot = this.#view.snapshot();
    const last = this.#last;
    const isKnown = last !== undefined && TABLES.every((table) => last.snapshot[table] === snapshot[table]);
    if (isKnown && search.keys.isSubsetOf(last.search.keys)) return last.holders;
    this.#last = undefined;
    if (edges.length === 0) return new Map();
    const past = yield* this.#scan([ended.map(({ fact }) => fact)], search);
    const present = yield* this.#scan(
      TABLES.map((table) => snapshot[table].values()),
      search,
    );
    const holders = new Map([...past, ...present]);
    this.#last = { snapshot, search, holders };
    return holders;
  }

  *#scan(tables: readonly Iterable<WorkloadFact>[], search: Search): Generator<void, Holders> {
    const holders = new Map<string, Holder>();
    const claims = new Map<string, Claim[]>();
    for (const table of tables)
      for (const fact of table) {
        this.#claimAddresses(fact, search, claims);
        this.#claimHostPorts(fact, search, holders);
        yield;
      }
    for (const [address, candidates] of claims) {
      const workload = chooseHolder(candidates)?.workload;
      if (workload !== undefined) holders.set(address, { name: formatWorkload(workload) });
      yield;
    }
    return holders;
  }

  #claimAddresses(fact: WorkloadFact, { keys }: Search, claims: Map<string, Claim[]>): void {
    if (!listAddresses(fact).some((address) => keys.has(address))) return;
    for (const claim of buildClaims(containerKey(fact), { [fact.kind]: fact }, this.#context))
      for (const address of claim.workload.addresses) claims.set(address, [...(claims.get(address) ?? []), claim]);
  }

  #claimHostPorts(fact: WorkloadFact, { keys, ports }: Search, holders: Map<string, Holder>): void {
    if (fact.kind !== "task" || fact.body.state === "terminal") return;
    const task = fact.body;
    for (const { protocol, host, container = 0 } of task.ports) {
      const published = task.mode === "host" ? container : host;
      if (published === undefined || !ports.has(published)) continue;
      const port = task.mode === "host" && task.agentPorts.includes(container) ? 0 : container;
      for (const key of task.agent.addresses.map((address) => portKey(address, protocol, published)))
        if (keys.has(key)) holders.set(key, { name: formatWorkload(describeFact(fact, this.#context)), port });
    }
  }
}
