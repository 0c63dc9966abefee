import { NetError } from "../../lib/error.ts";
import type { Change } from "./registry.ts";
import type { EntryWrite, LeaderStore, Term, TermLog } from "./store.ts";
import {
  parseStored,
  readNetwork,
  readRecord,
  STORED_FORMAT,
  type StoredState,
  serializeNetwork,
  serializeRecord,
} from "./stored.ts";

/** ZooKeeper rejects requests of 1 MiB or more (jute.maxbuffer), so large commits are split. */
const MAX_TRANSACTION_BYTES = 400_000;

/** The connection of an elected master to etcd or ZooKeeper. Names are relative to the path of the URL. */
export interface EngineSession {
  readonly path: string;
  readonly maxWrites: number;
  /** Resolves once the session or its candidacy has ended. */
  readonly lost: Promise<NetError>;
  read(name: string): Promise<Uint8Array | undefined>;
  /** Returns the entries of a directory by their own names. A missing directory is empty. */
  list(directory: string): Promise<Map<string, Uint8Array>>;
  /** Writes `marker` to the entry `epoch`, and returns an epoch that exceeds `above` and all earlier ones. */
  raiseEpoch(marker: object, above: number): Promise<number>;
  /**
   * Applies writes to distinct names atomically. Rejects with a NetError `conflict` if another session has raised the
   * epoch since, even if there are no writes.
   */
  transact(writes: readonly EntryWrite[]): Promise<void>;
  /** Withdraws the candidacy. Never rejects. */
  close(): Promise<void>;
}

/** Joins the election, and resolves once this master has won it. See {@link LeaderStore.lead}. */
export type Elect = (signal: AbortSignal, onWaiting: () => void) => Promise<EngineSession>;

/**
 * A store in an engine, for clusters with several masters. Below the path of the URL:
 *
 * | Entry | Content |
 * |---|---|
 * | `election/<candidate>` | ends with its session; the oldest candidate leads |
 * | `epoch` | set by each new leader |
 * | `network` | the active overlay configuration |
 * | `nodes/<id>` | one node's record |
 * | `changes/<number>` | the records of one operator's change |
 *
 * Every write is a transaction that checks the version of `epoch`. This fences a leader that was paused, partitioned
 * or deposed without noticing. A new leader sets `epoch` before it reads the state, so no other process can modify
 * the state afterward. `name` identifies the leader to operators who inspect the engine.
 */
export function createEngineStore(elect: Elect, name: string): LeaderStore {
  return {
    async lead(signal, onWaiting = () => {}, above = () => 0) {
      const session = await elect(signal, onWaiting);
      try {
        const present = await session.read("epoch");
        // In ZooKeeper, the entry is empty before the first term.
        if (present !== undefined && present.length > 0) parseStored(present, `${session.path}/epoch`);
        const epoch = await session.raiseEpoch({ format: STORED_FORMAT, leader: name }, above());
        return new EngineTerm(session, epoch, await readState(session));
      } catch (error) {
        await session.close();
        throw error;
      }
    },
  };
}

async function readState(session: EngineSession): Promise<StoredState> {
  const network = await session.read("network");
  const nodes = await session.list("nodes");
  return {
    network: network && readNetwork(parseStored(network, `${session.path}/network`)["network"]),
    records: [...nodes].map(([id, data]) => readRecord(parseStored(data, `${session.path}/nodes/${id}`)["node"])),
  };
}

class EngineTerm implements Term {
  readonly epoch: number;
  readonly stored: StoredState;
  readonly #ending = Promise.withResolvers<NetError>();
  readonly lost = this.#ending.promise;
  readonly log: TermLog = {
    read: () => this.#session.list("changes"),
    write: (writes) => this.#write(writes.map(({ name, data }) => ({ name: `changes/${name}`, data }))),
  };
  readonly #session: EngineSession;
  #hasEnded = false;

  constructor(session: EngineSession, epoch: number, stored: StoredState) {
    this.#session = session;
    this.epoch = epoch;
    this.stored = stored;
    void session.lost.then((reason) => this.#end(reason));
  }

  commit(changes: readonly Change[]): Promise<void> {
    return this.#write(changes.map(toWrite));
  }

  async resign(): Promise<void> {
    this.#end(leadershipLostError("remain the leader", "the leader resigned"));
    await this.#session.close();
  }

  async #write(writes: readonly EntryWrite[]): Promise<void> {
    const tried = "write to the store";
    if (this.#hasEnded) throw leadershipLostError(tried, "this leadership term has ended");
    try {
      for (const part of splitIntoTransactions(writes, this.#session.maxWrites))
        await this.#session.transact([...part.values()]);
    } catch (error) {
      this.#end(error instanceof NetError ? error : leadershipLostError(tried, String(error)));
      throw error;
    }
  }

  #end(reason: NetError): void {
    this.#hasEnded = true;
    this.#ending.resolve(reason);
  }
}

function toWrite(change: Change): EntryWrite {
  if (change.do === "remove") return { name: `nodes/${change.id}`, data: undefined };
  const [name, value] =
    change.do === "network"
      ? ["network", { network: serializeNetwork(change.network) }]
      : [`nodes/${change.record.id}`, { node: serializeRecord(change.record) }];
  return { name, data: encodeJson({ format: STORED_FORMAT, ...value }) };
}

/** Returns at least one transaction. Each one keeps only the last write to a name. */
function splitIntoTransactions(writes: readonly EntryWrite[], maxWrites: number): Map<string, EntryWrite>[] {
  let part = new Map<string, EntryWrite>();
  const parts = [part];
  let bytes = 0;
  for (const write of writes) {
    const size = write.name.length + 200 + (write.data?.length ?? 0);
    if (part.size >= maxWrites || (part.size > 0 && bytes + size > MAX_TRANSACTION_BYTES)) {
      part = new Map();
      parts.push(part);
      bytes = 0;
    }
    part.set(write.name, write);
    bytes += size;
  }
  return parts;
}

export function encodeJson(value: object): Uint8Array {
  return new TextEncoder().encode(JSON.stringify(value));
}

export function leadershipLostError(tried: string, reason: string): NetError {
  const remedy = "wait for the next leader election";
  return new NetError("conflict", { tried, reason, remedy });
}
