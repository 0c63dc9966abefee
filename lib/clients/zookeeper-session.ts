import { ACL, type Client, CreateMode, createClient, Exception, Id, Permission, State } from "node-zookeeper-client";
import type { Cancel, Clock } from "../clock.ts";
import { type ErrorCode, messageOf, NetError } from "../error.ts";
import { Subscribers } from "../scheduling/subscribers.ts";
import { waitAtMost } from "../scheduling/time-limit.ts";
import type { EnsembleUrl } from "./ensemble-url.ts";
import { guardConnection } from "./zookeeper-connection.ts";

export interface SessionOptions {
  readonly url: EnsembleUrl;
  readonly clock: Clock;
  /**
   * The session timeout, after which ZooKeeper expires a silent session and removes its ephemeral znodes. Also used as
   * the request timeout.
   */
  readonly sessionMs: number;
}

/** One write of a transaction. */
export type Write =
  | { readonly do: "create"; readonly path: string; readonly data: Uint8Array }
  | { readonly do: "set"; readonly path: string; readonly data: Uint8Array }
  | { readonly do: "remove"; readonly path: string };

/** A znode's data and version. */
export interface Content {
  readonly data: Uint8Array;
  readonly version: number;
}

/**
 * Timeout for establishing a session. Each attempt uses a new session: under Bun, a refused socket never reports that
 * it has closed, so the library does not fail over to another server.
 */
const CONNECT_MS = 3000;
/** Maximum delay between the library's own connection attempts. */
const SPIN_MS = 500;

type Callback<T> = (error: Error | Exception | null, result: T) => void;

/** Maps ZooKeeper error codes (KeeperException.Code) to NetError codes. */
const ERROR_CODES: Readonly<Record<number, ErrorCode>> = {
  [Exception.CONNECTION_LOSS]: "unavailable",
  [Exception.OPERATION_TIMEOUT]: "timeout",
  [Exception.NO_NODE]: "not-found",
  [Exception.NO_AUTH]: "permission",
  [Exception.BAD_VERSION]: "conflict",
  [Exception.NODE_EXISTS]: "already-exists",
  [Exception.SESSION_EXPIRED]: "unavailable",
  [Exception.AUTH_FAILED]: "permission",
};

/**
 * A promise-based ZooKeeper session. Every request has a timeout, because the library waits forever for a server that
 * accepts connections but does not respond. Callers must not use version 0 in a condition, because the library treats
 * it as "any version".
 */
export class ZooKeeperSession {
  readonly #client: Client;
  readonly #options: SessionOptions;
  readonly #disconnect: () => void;
  readonly #acl: ACL[];
  /** Notified when the session ends. A shared promise would retain a callback for every request ever made. */
  readonly #listeners = new Subscribers<[reason: NetError]>();
  #endReason: NetError | undefined;
  #cancelExpiryTimer: Cancel | undefined;

  private constructor(options: SessionOptions) {
    const { url, sessionMs } = options;
    this.#options = options;
    const identity = url.credentials === undefined ? new Id("world", "anyone") : new Id("auth", "");
    this.#acl = [new ACL(Permission.ALL, identity)];
    this.#client = createClient(url.servers.join(","), { sessionTimeout: sessionMs, spinDelay: SPIN_MS, retries: 0 });
    this.#disconnect = guardConnection(this.#client, options.clock);
    if (url.credentials !== undefined) this.#client.addAuthInfo("digest", Buffer.from(url.credentials));
  }

  /**
   * Connects to any server in the ensemble. Rejects with an `unavailable` NetError on timeout or if `signal` aborts.
   */
  static async open(options: SessionOptions, signal: AbortSignal): Promise<ZooKeeperSession> {
    const session = new ZooKeeperSession(options);
    const connected = Promise.withResolvers<void>();
    session.#client.on("state", (state: State) => session.#onState(state));
    session.#client.once("connected", () => connected.resolve());
    session.#client.connect();
    try {
      const limitMs = Math.min(CONNECT_MS, options.sessionMs);
      await session.#withTimeout(
        `reach ZooKeeper at ${options.url.servers.join(", ")}`,
        connected.promise,
        limitMs,
        signal,
      );
      return session;
    } catch (error) {
      await session.close();
      throw error;
    }
  }

  /**
   * Calls `listener` once when the session expires, fails to authenticate, is closed or stays disconnected for the
   * session timeout. If the session has already ended, calls `listener` immediately. Returns an unsubscribe function.
   */
  whenEnded(listener: (reason: NetError) => void): Cancel {
    if (this.#endReason === undefined) return this.#listeners.add(listener);
    listener(this.#endReason);
    return () => {};
  }

  /** Creates a persistent znode and its parents unless they exist. */
  async makePath(path: string): Promise<void> {
    await this.#call<string>(`create ${path}`, (done) => this.#client.mkdirp(path, this.#acl, done));
  }

  /** Creates an ephemeral znode named `prefix` plus a ten-digit sequence number, and returns its path. */
  createEphemeral(prefix: string, data: Uint8Array): Promise<string> {
    return this.#call(`create ${prefix}`, (done) =>
      this.#client.create(prefix, Buffer.from(data), this.#acl, CreateMode.EPHEMERAL_SEQUENTIAL, done),
    );
  }

  children(path: string): Promise<string[]> {
    return this.#call(`list ${path}`, (done) => this.#client.getChildren(path, done));
  }

  /**
   * Lists a znode's children and calls `changed` once when they may have changed. Pass the same function on every call,
   * because the library retains each watcher until it fires.
   */
  watchChildren(path: string, changed: () => void): Promise<string[]> {
    return this.#call(`list ${path}`, (done) => this.#client.getChildren(path, changed, done));
  }

  /** Returns undefined if the znode does not exist. */
  async read(path: string): Promise<Content | undefined> {
    try {
      return await this.#call<Content>(`read ${path}`, (done) =>
        this.#client.getData(path, (error, data, stat) =>
          done(error, { data: data ?? new Uint8Array(), version: stat?.version ?? 0 }),
        ),
      );
    } catch (error) {
      if (error instanceof NetError && error.code === "not-found") return undefined;
      throw error;
    }
  }

  /** Overwrites a znode and returns its new version, which is 1 after the first write. */
  async set(path: string, data: Uint8Array): Promise<number> {
    const stat = await this.#call<{ readonly version: number }>(`write ${path}`, (done) =>
      this.#client.setData(path, Buffer.from(data), done),
    );
    return stat.version;
  }

  /** Applies all writes atomically if `path` has `version`, or else throws `conflict`. `version` must not be 0. */
  async commit(path: string, version: number, writes: readonly Write[]): Promise<void> {
    if (version === 0) throw new Error("cannot check version 0: the ZooKeeper client treats it as any version");
    const transaction = this.#client.transaction().check(path, version);
    for (const write of writes) {
      if (write.do === "create") transaction.create(write.path, Buffer.from(write.data), this.#acl);
      else if (write.do === "set") transaction.setData(write.path, Buffer.from(write.data));
      else transaction.remove(write.path);
    }
    await this.#call<unknown>(`write ${writes.length} znodes`, (done) => transaction.commit(done));
  }

  exists(path: string): Promise<boolean> {
    return this.#call(`check for ${path}`, (done) =>
      this.#client.exists(path, (error, stat) => done(error, stat !== null && stat !== undefined)),
    );
  }

  /** Returns whether the znode exists. If so, calls `onGone` once when it may have been deleted. */
  watch(path: string, onGone: () => void): Promise<boolean> {
    return this.#call(`watch ${path}`, (done) =>
      this.#client.exists(path, onGone, (error, stat) => done(error, stat !== null && stat !== undefined)),
    );
  }

  /**
   * Closes the session, which removes its ephemeral znodes immediately. Resolves when the server confirms or the
   * timeout expires. Safe to call after the session has ended.
   */
  async close(): Promise<void> {
    this.#cancelExpiryTimer?.();
    this.#end(sessionError("unavailable", "use the ZooKeeper session", "the session was closed"));
    const closed = Promise.withResolvers<void>();
    this.#client.once("disconnected", () => closed.resolve());
    if (this.#client.getState() !== State.SYNC_CONNECTED) closed.resolve();
    this.#client.close();
    await waitAtMost(this.#options.sessionMs, closed.promise, this.#options.clock);
    this.#disconnect();
  }

  #onState(state: State): void {
    this.#cancelExpiryTimer?.();
    this.#cancelExpiryTimer = undefined;
    if (this.#endReason !== undefined) return;
    if (state === State.EXPIRED)
      this.#end(sessionError("unavailable", "use the ZooKeeper session", "the session has expired"));
    if (state === State.AUTH_FAILED) {
      this.#end(sessionError("permission", "use ZooKeeper", "the server rejected the username or password"));
    }
    if (state !== State.DISCONNECTED) return;
    // A disconnected client is not notified when its session expires, so track the timeout locally.
    this.#cancelExpiryTimer = this.#options.clock.schedule(this.#options.sessionMs, () => {
      this.#end(sessionError("unavailable", "use the ZooKeeper session", "the connection was lost for too long"));
    });
  }

  #end(reason: NetError): void {
    if (this.#endReason !== undefined) return;
    this.#endReason = reason;
    this.#listeners.notify(reason);
    this.#listeners.clear();
  }

  #call<T>(tried: string, request: (done: Callback<T>) => void): Promise<T> {
    const { promise, resolve, reject } = Promise.withResolvers<T>();
    request((error, result) => {
      if (error === null || error === undefined) resolve(result);
      else reject(zooKeeperError(tried, error));
    });
    return this.#withTimeout(tried, promise, this.#options.sessionMs);
  }

  /** Rejects on timeout or as soon as the session ends. */
  async #withTimeout<T>(tried: string, promise: Promise<T>, limitMs: number, signal?: AbortSignal): Promise<T> {
    const limit = Promise.withResolvers<never>();
    const cancel = this.#options.clock.schedule(limitMs, () => {
      limit.reject(sessionError("unavailable", tried, `no response within ${limitMs} ms`));
    });
    const abort = () => limit.reject(sessionError("unavailable", tried, "the request was canceled"));
    if (signal?.aborted) abort();
    signal?.addEventListener("abort", abort);
    const unsubscribe = this.whenEnded(limit.reject);
    // Avoid an unhandled rejection if the request fails after the timeout.
    promise.catch(() => undefined);
    try {
      return await Promise.race([promise, limit.promise]);
    } finally {
      cancel();
      unsubscribe();
      signal?.removeEventListener("abort", abort);
    }
  }
}

function zooKeeperError(tried: string, error: Error | Exception): NetError {
  const code = error instanceof Exception ? error.getCode() : undefined;
  return sessionError(
    (code === undefined ? undefined : ERROR_CODES[code]) ?? "io",
    tried,
    error instanceof Exception ? error.toString() : messageOf(error),
    error,
  );
}

function sessionError(code: ErrorCode, tried: string, reason: string, cause?: unknown): NetError {
  const remedy = "check that the ZooKeeper servers are running, have a quorum and accept the credentials";
  return new NetError(code, { tried, reason, remedy, cause });
}
