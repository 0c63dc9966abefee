import type { Cancel, Clock } from "../../lib/clock.ts";
import { findCertificateFor } from "../tls/identities.ts";
import type { AcmeStorage, HistoryEntry } from "./storage.ts";

export const MAX_HOLDERS = 1000;
const MAX_REPLACED = 10;
const EMPTY: HistoryEntry = { fingerprint: "", generation: 0, holders: [], replaced: [] };

/** The renewal requests and node removals in the cluster definition. */
export interface ClusterRecords {
  /** This node's ID. */
  readonly self: string;
  readonly readGeneration: (name: string) => number;
  readonly writeGeneration: (name: string, generation: number) => void;
  readonly isRemoved: (node: string) => boolean;
  readonly subscribe: (onChange: () => void) => Cancel[];
}

/**
 * Tracks the generation of each stored certificate and the nodes that have its key, and so decides which keys must be
 * replaced. Facts cannot list these nodes, because a node's facts may be gone long before an operator removes it.
 */
export class KeyHistory {
  readonly #storage: AcmeStorage;
  readonly #records: ClusterRecords;
  readonly #clock: Clock;
  readonly #entries = new Map<string, HistoryEntry>();
  readonly #unsaved = new Set<string>();
  #saving: Promise<unknown> = Promise.resolve();

  constructor(storage: AcmeStorage, records: ClusterRecords, clock: Clock) {
    this.#storage = storage;
    this.#records = records;
    this.#clock = clock;
  }

  get(name: string): HistoryEntry {
    return this.#entries.getOrInsertComputed(name, () => {
      const fingerprint = findCertificateFor(name, this.read(name))?.fingerprint ?? "";
      const saved = this.#storage.historyFile(name).readOr(() => undefined) ?? EMPTY;
      // The certificate and its history are separate files, so the history can describe another certificate.
      return saved.fingerprint === fingerprint ? saved : { ...EMPTY, fingerprint, replaced: saved.replaced };
    });
  }

  /** Returns the current certificate with its key. */
  read(name: string): string | undefined {
    return this.#storage.read(name);
  }

  /** Returns the generation that the hostname's certificate should have. */
  wantedGeneration(name: string): number {
    return Math.max(this.#records.readGeneration(name), this.get(name).generation + Number(this.#isExposed(name)));
  }

  isOutdated(name: string): boolean {
    return this.get(name).generation < this.wantedGeneration(name);
  }

  /** Calls `onChange` whenever a wanted generation may have changed. */
  subscribe(onChange: () => void): Cancel[] {
    return this.#records.subscribe(onChange);
  }

  /** Records other nodes that have the current key. */
  addHolders(name: string, nodes: readonly string[]): void {
    const entry = this.get(name);
    const added = new Set(nodes.filter((node) => node !== this.#records.self && !entry.holders.includes(node)));
    if (added.size > 0) this.#set(name, { ...entry, holders: [...entry.holders, ...added].slice(-MAX_HOLDERS) });
  }

  /** Requests a new key if a removed node has the current one. All load balancers request the same generation. */
  replaceIfExposed(name: string): boolean {
    const generation = this.wantedGeneration(name);
    if (!this.#isExposed(name) || generation === this.#records.readGeneration(name)) return false;
    this.#records.writeGeneration(name, generation);
    return true;
  }

  /** Stores a certificate, and keeps its predecessor so that an operator can still revoke it. */
  async write(name: string, pem: string, fingerprint: string, generation: number): Promise<void> {
    const replaced = this.#listUnexpired(name).filter((each) => each.fingerprint !== fingerprint);
    await this.#storage.write(name, pem);
    const before = this.get(name);
    const holders = before.fingerprint === fingerprint ? before.holders : [];
    this.#set(name, { fingerprint, generation, holders, replaced });
  }

  /** Returns the unexpired predecessors of the current certificate. */
  listReplaced(name: string): HistoryEntry["replaced"] {
    return this.get(name).replaced.filter(({ until }) => until > this.#clock.now());
  }

  /** Returns a current or replaced certificate with its key. */
  find(name: string, fingerprint: string): string | undefined {
    if (fingerprint === this.get(name).fingerprint) return this.read(name);
    return this.listReplaced(name).find((each) => each.fingerprint === fingerprint)?.pem;
  }

  /** Removes unneeded certificates that are outdated or due for renewal, and returns their hostnames. */
  removeUnused(needed: ReadonlySet<string>): string[] {
    const due = this.#storage.removeUnused(needed, this.#clock.now());
    for (const name of due) this.#entries.delete(name);
    const unused = this.#storage.listNames().filter((name) => !needed.has(name));
    const outdated = unused.filter((name) => this.get(name).fingerprint !== "" && this.isOutdated(name));
    for (const name of outdated) {
      this.replaceIfExposed(name);
      const replaced = this.#listUnexpired(name);
      this.#storage.remove(name);
      this.#set(name, { ...EMPTY, replaced });
    }
    for (const name of unused) {
      if (this.get(name).fingerprint !== "" || this.listReplaced(name).length > 0) continue;
      this.#storage.removeHistory(name);
      this.#entries.delete(name);
      this.#unsaved.delete(name);
    }
    return [...due, ...outdated];
  }

  /** Saves the changes. After a failure, they stay in effect, and the next call saves them. */
  save(): Promise<void> {
    const saved = this.#saving.then(async () => {
      for (const name of [...this.#unsaved]) {
        const entry = this.get(name);
        await this.#storage.historyFile(name).writeDurably(entry);
        if (this.get(name) === entry) this.#unsaved.delete(name);
      }
    });
    this.#saving = Promise.allSettled([saved]);
    return saved;
  }

  #set(name: string, entry: HistoryEntry): void {
    this.#entries.set(name, entry);
    this.#unsaved.add(name);
  }

  #isExposed(name: string): boolean {
    return this.get(name).holders.some((node) => this.#records.isRemoved(node));
  }

  #listUnexpired(name: string): HistoryEntry["replaced"] {
    const pem = this.read(name) ?? "";
    const { fingerprint = "", until = 0 } = findCertificateFor(name, pem) ?? {};
    const current = until > this.#clock.now() ? [{ fingerprint, until, pem }] : [];
    return [...this.listReplaced(name).slice(1 - MAX_REPLACED), ...current];
  }
}
