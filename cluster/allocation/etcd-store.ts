import * as v from "valibot";
import { EtcdClient } from "../../lib/clients/etcd.ts";
import type { EtcdUrl } from "../../lib/clients/etcd-url.ts";
import type { Clock } from "../../lib/clock.ts";
import { asNetError, type NetError } from "../../lib/error.ts";
import { sleep } from "../../lib/scheduling/poll.ts";
import { createEngineStore, type EngineSession, encodeJson, leadershipLostError } from "./engine-store.ts";
import type { EntryWrite, LeaderStore } from "./store.ts";
import { parseStored, unreadableDataError } from "./stored.ts";

export interface EtcdStoreOptions {
  readonly url: EtcdUrl;
  readonly clock: Clock;
  /** The lifetime of the lease, after which another master can become the leader. */
  readonly sessionMs: number;
  readonly name: string;
}

const ELECTION_POLL_MS = 500;
/** Keeps a response of the largest entries within the client's size limit. */
const PAGE_ENTRIES = 48;

/** The gateway writes 64-bit numbers as text, and omits every zero, false and empty field. */
const int64 = v.optional(v.pipe(v.string(), v.regex(/^-?\d{1,19}$/)), "0");
const bytes = v.pipe(
  v.optional(v.string(), ""),
  v.transform((text) => Buffer.from(text, "base64")),
);
const rangeSchema = v.object({
  kvs: v.optional(v.array(v.object({ key: bytes, value: bytes, create_revision: int64, mod_revision: int64 })), []),
  more: v.optional(v.boolean(), false),
});
const transactionSchema = v.object({
  header: v.object({ revision: int64 }),
  succeeded: v.optional(v.boolean(), false),
});

export function createEtcdStore(options: EtcdStoreOptions): LeaderStore {
  return createEngineStore(async (signal, onWaiting) => {
    const session = new EtcdSession(await EtcdClient.open(options.url), options);
    try {
      await session.elect(signal, onWaiting);
      return session;
    } catch (error) {
      await session.close();
      throw error;
    }
  }, options.name);
}

/** A candidate's key is attached to a lease, and the key with the lowest revision leads, as in `etcdctl elect`. */
class EtcdSession implements EngineSession {
  /** etcd's default `--max-txn-ops` is 128. */
  readonly maxWrites = 100;
  readonly path: string;
  readonly #ending = Promise.withResolvers<NetError>();
  readonly lost = this.#ending.promise;
  readonly #closing = new AbortController();
  readonly #client: EtcdClient;
  readonly #options: EtcdStoreOptions;
  #lease: string | undefined;
  #closed: Promise<void> | undefined;
  /** The revision at which this session wrote `epoch`. */
  #epochRevision = "-1";

  constructor(client: EtcdClient, options: EtcdStoreOptions) {
    this.#client = client;
    this.#options = options;
    this.path = options.url.path;
  }

  async elect(signal: AbortSignal, onWaiting: () => void): Promise<void> {
    const { clock, sessionMs, name } = this.#options;
    const tried = "join the leader election in etcd";
    const grant = { TTL: Math.ceil(sessionMs / 1000) };
    const { ID: lease } = await this.#ask("reach etcd", "lease/grant", grant, v.object({ ID: int64 }), signal);
    this.#lease = lease;
    const key = this.#key(this.#candidate);
    await this.#ask(tried, "kv/put", { key, value: encodeJson({ name }).toBase64(), lease }, v.object({}), signal);
    void this.#keepAlive(lease).catch((error: unknown) => this.#end(asNetError(error)));
    const ended = AbortSignal.any([signal, this.#closing.signal]);
    const oldest = { ...this.#directory("election"), sort_target: "CREATE", sort_order: "ASCEND", limit: 1 };
    while (!ended.aborted) {
      // An outage ends the wait only if it also ends the lease.
      const range = await this.#ask(tried, "kv/range", oldest, rangeSchema, ended).catch(ignoreOutage);
      if (range?.kvs[0]?.key.toBase64() === key) return;
      if (range !== undefined) onWaiting();
      await sleep(clock, ELECTION_POLL_MS, ended);
    }
    throw signal.aborted ? leadershipLostError(tried, "the candidacy was canceled") : await this.lost;
  }

  async read(name: string): Promise<Uint8Array | undefined> {
    return (await this.#range(name, { key: this.#key(name) })).kvs[0]?.value;
  }

  async list(directory: string): Promise<Map<string, Uint8Array>> {
    const entries = new Map<string, Uint8Array>();
    const prefixLength = `${this.path}/${directory}/`.length;
    for (let request = { ...this.#directory(directory), limit: PAGE_ENTRIES }; ;) {
      const { kvs, more } = await this.#range(directory, request);
      for (const { key, value } of kvs) entries.set(key.toString().slice(prefixLength), value);
      const last = kvs.at(-1);
      if (!more || last === undefined) return entries;
      request = { ...request, key: Buffer.concat([last.key, Buffer.of(0)]).toBase64() };
    }
  }

  async raiseEpoch(marker: object, above: number): Promise<number> {
    const key = this.#key("epoch");
    const [present] = (await this.#range("epoch", { key })).kvs;
    const previous = present === undefined ? 0 : parseStored(present.value, `${this.path}/epoch`)["epoch"];
    if (typeof previous !== "number" || !Number.isSafeInteger(previous))
      throw unreadableDataError(`${this.path}/epoch`, "the epoch is missing or invalid");
    const epoch = Math.max(previous, above) + 1;
    // The second condition stops a candidate that was paused after its election from deposing its successor.
    const compare = [
      { key, target: "MOD", result: "EQUAL", mod_revision: present?.mod_revision ?? "0" },
      { key: this.#key(this.#candidate), target: "VERSION", result: "GREATER", version: "0" },
    ];
    this.#epochRevision = await this.#transact(compare, [{ name: "epoch", data: encodeJson({ ...marker, epoch }) }]);
    return epoch;
  }

  async transact(writes: readonly EntryWrite[]): Promise<void> {
    const fence = { key: this.#key("epoch"), target: "MOD", result: "EQUAL", mod_revision: this.#epochRevision };
    await this.#transact([fence], writes);
  }

  close(): Promise<void> {
    this.#end(leadershipLostError("remain the leader", "the session was closed"));
    this.#closed ??= this.#revokeLease();
    return this.#closed;
  }

  get #candidate(): string {
    return `election/candidate-${this.#lease}`;
  }

  /** Renews the lease until the session ends. A new etcd leader extends all leases, so a short outage ends none. */
  async #keepAlive(lease: string): Promise<void> {
    const { clock, sessionMs } = this.#options;
    const { signal } = this.#closing;
    const tried = "renew the lease in etcd";
    const renewal = v.object({ result: v.object({ TTL: int64 }) });
    let renewedAt = clock.monotonic();
    for (;;) {
      await sleep(clock, sessionMs / 4, signal);
      if (signal.aborted) return;
      try {
        const { result } = await this.#ask(tried, "lease/keepalive", { ID: lease }, renewal, signal);
        if (Number(result.TTL) <= 0) throw leadershipLostError(tried, "the lease has expired");
        const { kvs } = await this.#ask(tried, "kv/range", { key: this.#key(this.#candidate) }, rangeSchema, signal);
        if (kvs.length === 0) throw leadershipLostError(tried, "the candidate's key was removed");
        renewedAt = clock.monotonic();
      } catch (error) {
        if (clock.monotonic() - renewedAt > 2 * sessionMs) throw error;
        ignoreOutage(error);
      }
    }
  }

  /** If etcd is out of reach, the lease expires instead. */
  async #revokeLease(): Promise<void> {
    if (this.#lease === undefined) return;
    await this.#ask("resign", "lease/revoke", { ID: this.#lease }, v.object({})).catch(() => undefined);
  }

  /** Returns the revision after the transaction. */
  async #transact(compare: readonly object[], writes: readonly EntryWrite[]): Promise<string> {
    const tried = "write to etcd";
    const operations = writes.map(({ name, data }) =>
      data === undefined
        ? { request_delete_range: { key: this.#key(name) } }
        : { request_put: { key: this.#key(name), value: data.toBase64() } },
    );
    // A member evaluates a transaction without any operation on its own, possibly outdated, copy.
    const success = operations.length > 0 ? operations : [{ request_range: { key: this.#key("epoch") } }];
    const { header, succeeded } = await this.#client.call({
      tried,
      path: "kv/txn",
      body: { compare, success },
      response: transactionSchema,
      timeoutMs: this.#options.sessionMs,
      // A delayed copy of a write could overwrite a later write.
      isRepeatable: writes.length === 0,
    });
    if (!succeeded) throw leadershipLostError(tried, "another master has become the leader");
    return header.revision;
  }

  #range(name: string, body: object): Promise<v.InferOutput<typeof rangeSchema>> {
    const request = { path: "kv/range", body, response: rangeSchema, timeoutMs: this.#options.sessionMs };
    return this.#client.call({ ...request, tried: `read ${this.path}/${name} in etcd`, isRepeatable: true });
  }

  /** Sends a small request, whose timeout leaves time to try another member before the lease expires. */
  #ask<T>(tried: string, path: string, body: object, response: v.GenericSchema<unknown, T>, signal?: AbortSignal) {
    const timeoutMs = Math.round(this.#options.sessionMs / 3);
    return this.#client.call({ tried, path, body, response, timeoutMs, isRepeatable: true }, signal);
  }

  #key(name: string): string {
    return Buffer.from(`${this.path}/${name}`).toBase64();
  }

  /** The character `0` follows `/`. */
  #directory(name: string): { readonly key: string; readonly range_end: string } {
    return { key: this.#key(`${name}/`), range_end: this.#key(`${name}0`) };
  }

  #end(reason: NetError): void {
    this.#ending.resolve(reason);
    this.#closing.abort();
  }
}

function ignoreOutage(error: unknown): undefined {
  if (asNetError(error).code !== "unavailable") throw error;
}
