import type { Refusal } from "../../agent/contracts/refusals.ts";
import { RESOLVER_PORT } from "../../dns/resolv-conf.ts";
import type { Edge } from "../../lib/net/edge.ts";
import { type EdgeTraffic, edgeKey, type FailingEdge, type TrafficReading } from "./edge.ts";

/** One attempt without an answer can be in flight at the time of a reading. */
const MIN_FAILED_ATTEMPTS = 3;
/** An edge is no longer failing if it has had no attempt for this long. */
const FAILURE_MEMORY_MS = 60_000;
/** A client's path is reported while its last failure is at most this old. */
const REPORT_MS = 25_000;
/** A shorter failure is usual while a server starts or is replaced. */
const MIN_DURATION_MS = 9000;
/** Two firewall reloads can be far enough apart for the duration, and each drops a few packets. */
const MIN_POLLS_WITH_DROPS = 3;
const MAX_ENTRIES = 1000;

export interface Path extends Omit<Edge, "backend"> {
  /** Set if the client is not on this node. */
  readonly isRemote?: boolean;
}

/** A client that keeps failing to reach a destination. */
export interface FailingPath extends Path {
  /** Unix milliseconds. */
  readonly since: number;
  /** The addresses to which the failed attempts were translated. */
  readonly backends: readonly string[];
  /** Zero if only the kernel's drops show the failure. */
  readonly attempts: number;
  readonly resets: number;
  /** Set if a network policy refuses the traffic. */
  readonly refusal?: Refusal;
}

interface Entry<Value> {
  readonly value: Value;
  readonly firstAt: number;
  readonly lastAt: number;
  refusal?: Refusal | undefined;
}

/** An edge with recent failures or drops, however few. */
export interface Suspect extends Edge {
  /** Records whether a policy refuses the edge. */
  readonly setRefusal: (refusal: Refusal | undefined) => void;
}

/** Tracks the edges whose attempts all fail, and the paths on which the kernel keeps dropping packets. */
export class FailureTracker {
  readonly #edges = new Map<string, Entry<FailingEdge>>();
  readonly #drops = new Map<string, Entry<Path> & { readonly polls: number }>();

  clear(): void {
    this.#edges.clear();
    this.#drops.clear();
  }

  /** Call this before adding the edges of a reading. */
  expire(now: number): void {
    expire(this.#edges, now - FAILURE_MEMORY_MS);
  }

  /** Many UDP protocols never reply, so DNS is the only one that counts. */
  addEdge(traffic: EdgeTraffic, { at, intervalMs, overflow }: TrafficReading): void {
    const { attempts, accepted, resets, sentBytes: _sent, receivedBytes: _received, ...ends } = traffic;
    if (ends.protocol !== "tcp" && ends.port !== RESOLVER_PORT) return;
    const key = edgeKey(ends);
    const known = this.#edges.get(key);
    // A full set can have room for an edge's attempts but not for its accepted connections.
    if (accepted > 0 || (overflow > 0 && resets === 0)) this.#edges.delete(key);
    else if (attempts + resets > 0 && (known !== undefined || makeRoom(this.#edges))) {
      const value = {
        ...ends,
        attempts: attempts + (known?.value.attempts ?? 0),
        resets: resets + (known?.value.resets ?? 0),
        since: known?.value.since ?? at - intervalMs,
      };
      this.#edges.set(key, { ...known, value, firstAt: known?.firstAt ?? at, lastAt: at });
    }
  }

  /** Adds the paths that have had a drop since the previous call. */
  addDrops(paths: readonly Path[], now: number): void {
    expire(this.#drops, now - REPORT_MS);
    for (const path of paths) {
      const known = this.#drops.get(pathKey(path));
      const polls = known?.lastAt === now ? known.polls : (known?.polls ?? 0) + 1;
      if (known !== undefined || makeRoom(this.#drops))
        this.#drops.set(pathKey(path), { ...known, value: path, firstAt: known?.firstAt ?? now, lastAt: now, polls });
    }
  }

  listSuspects(now: number): Suspect[] {
    return [...listSuspects(this.#edges, now), ...listSuspects(this.#drops, now)];
  }

  /** Returns the TCP edges whose recent attempts all failed, most attempts first. */
  listEdges(): FailingEdge[] {
    return Array.from(this.#edges.values(), ({ value }) => value)
      .filter(({ protocol, attempts }) => protocol === "tcp" && attempts >= MIN_FAILED_ATTEMPTS)
      .sort((a, b) => b.attempts - a.attempts);
  }

  /** Returns the paths that have been failing for a while and still do, most attempts first. */
  listPaths(now: number): FailingPath[] {
    const isRecent = ({ lastAt }: Entry<unknown>) => now - lastAt <= REPORT_MS;
    // A refused backend of a virtual IP must not hide the failure of another.
    const byPath = Map.groupBy(
      this.#edges.values().filter(isRecent),
      ({ value, refusal }) => `${pathKey(value)} ${refusal?.explanation}`,
    );
    const counted = [...byPath.values()].flatMap(summarize);
    // A drop has the addresses from before or after the translation.
    const covered = new Set(
      counted.flatMap((path) =>
        [path.destination, ...path.backends].map((destination) => pathKey({ ...path, destination })),
      ),
    );
    const dropped = [...this.#drops.values()]
      .filter((entry) => isRecent(entry) && entry.lastAt - entry.firstAt >= MIN_DURATION_MS)
      .filter(({ value, polls }) => polls >= MIN_POLLS_WITH_DROPS && !covered.has(pathKey(value)))
      .map(({ value, firstAt, refusal }) => ({
        ...value,
        since: firstAt,
        backends: [],
        attempts: 0,
        resets: 0,
        ...(refusal && { refusal }),
      }));
    return [...counted.sort((a, b) => b.attempts - a.attempts), ...dropped];
  }
}

function pathKey({ protocol, client, destination, port }: Path): string {
  return `${protocol} ${client} ${destination} ${port}`;
}

function listSuspects(entries: Map<string, Entry<Path & Partial<Edge>>>, now: number): Suspect[] {
  return [...entries]
    .filter(([, { lastAt }]) => now - lastAt <= REPORT_MS)
    .map(([key, { value }]) => ({
      ...value,
      backend: value.backend ?? value.destination,
      setRefusal(refusal) {
        const entry = entries.get(key);
        // Once the policy allows an edge, its earlier refusals must not appear as a fault.
        if (entry?.refusal !== undefined && refusal === undefined) entries.delete(key);
        else if (entry !== undefined) entry.refusal = refusal;
      },
    }));
}

function expire(entries: Map<string, Entry<unknown>>, oldest: number): void {
  for (const [key, { lastAt }] of entries) if (lastAt < oldest) entries.delete(key);
}

/** A port scan must not keep out a real failure, so the oldest entry gives way unless it has failed repeatedly. */
function makeRoom(entries: Map<string, Entry<unknown>>): boolean {
  if (entries.size < MAX_ENTRIES) return true;
  const [key, oldest] = entries.entries().next().value ?? [];
  if (key === undefined || oldest === undefined) return true;
  entries.delete(key);
  if (oldest.lastAt === oldest.firstAt) return true;
  entries.set(key, oldest);
  return false;
}

/** Adds up the edges of one path, which differ in their backends. */
function summarize(entries: readonly Entry<FailingEdge>[]): FailingPath[] {
  const edges = entries.map(({ value }) => value);
  const sum = (count: "attempts" | "resets") => edges.reduce((total, edge) => total + edge[count], 0);
  const durationMs =
    Math.max(...entries.map(({ lastAt }) => lastAt)) - Math.min(...entries.map(({ firstAt }) => firstAt));
  const [first] = edges;
  if (first === undefined || sum("attempts") < MIN_FAILED_ATTEMPTS || durationMs < MIN_DURATION_MS) return [];
  const { backend: _, ...path } = first;
  const backends = edges.map(({ backend }) => backend).filter((backend) => backend !== path.destination);
  const since = Math.min(...edges.map((edge) => edge.since));
  const refusal = entries[0]?.refusal;
  return [{ ...path, since, backends, attempts: sum("attempts"), resets: sum("resets"), ...(refusal && { refusal }) }];
}
