import { addressIn, sendDatagram } from "../kernel/sockets/datagram.ts";
import { formatIp, type Ip, ipFromBytes } from "../lib/address.ts";
import type { Cancel } from "../lib/clock.ts";
import { messageOf, stackOf } from "../lib/error.ts";
import { formatEndpoint } from "../lib/net/endpoint.ts";
import { startTimer } from "../lib/scheduling/controller.ts";
import { pollUntil } from "../lib/scheduling/poll.ts";
import type { Services } from "../lib/services.ts";
import { type Alias, findAlias } from "./answer.ts";
import { CLIENT_DOMAINS, type ClientNames, type ClientWait } from "./client-names.ts";
import { EXTENDED_ERROR, RCODE } from "./codes.ts";
import { CONFINED_REPLY, type ConfinedScope, Confinement, type InternalNetworks } from "./confinement.ts";
import { ServerCookies } from "./cookie.ts";
import { type Endpoint, isLinkLocal } from "./endpoint.ts";
import { ContainerSocket } from "./fast/container-socket.ts";
import { Denials } from "./fast/denials.ts";
import type { DeferredQuery } from "./fast/query-ring.ts";
import { RestrictedClients } from "./fast/restricted.ts";
import { SharedTable } from "./fast/table.ts";
import { Workers } from "./fast/workers.ts";
import type { Forwarding } from "./forward/forwarder.ts";
import type { ClientKey } from "./forward/pending.ts";
import type { Query } from "./message.ts";
import type { Name } from "./name.ts";
import { expandWildcardEndpoint } from "./own-endpoints.ts";
import { LARGE_BYTES, RateLimit } from "./rate.ts";
import { emptyReply, type Reply } from "./reply.ts";
import { type Authority, encode, type Outcome, respond, type Transport } from "./respond.ts";
import { listenTcp, type TcpServer } from "./tcp.ts";
import type { ServedZones } from "./zones.ts";

/** Interval between attempts to bind an address that is in use or not assigned yet. */
const RETRY_MS = 2000;
/** Interval between updates of the workers' clock, which counts whole seconds. */
const CLOCK_UPDATE_MS = 1000;
/** Number of names published per event loop iteration, so that queries are not delayed. */
const PUBLISH_BATCH_SIZE = 1000;
/** A mark costs a fraction of an entry. */
const MARK_BATCH_SIZE = 4000;

export type { Endpoint } from "./endpoint.ts";

const TRUNCATED_REPLY: Reply = { ...emptyReply(RCODE.NOERROR), truncated: true };
const NO_UPSTREAM_REPLY: Reply = emptyReply(RCODE.REFUSED, {
  code: EXTENDED_ERROR.NOT_AUTHORITATIVE,
  text: "no upstream is configured for this name",
});
const PROHIBITED_REPLY: Reply = emptyReply(RCODE.REFUSED, {
  code: EXTENDED_ERROR.PROHIBITED,
  text: "this server forwards only for its cluster and lan_clients",
});

/** Timeout and poll interval for draining forwarded queries at shutdown. */
const DRAIN_TIMEOUT_MS = 2000;
const DRAIN_POLL_MS = 10;

/** How long a query for an unknown name waits while the records load. Resolvers time out after 5 s by default. */
const MAX_HOLD_MS = 4000;
const HOLD_POLL_MS = 25;
/** Further queries fail immediately, so that held queries leave room for forwarded ones. */
const MAX_HELD_QUERIES = 256;
/** How long a container's query waits for a pending short name. */
const MAX_CLIENT_HOLD_MS = 1000;

/** The struct sockaddr of a UDP client, or the address of a TCP client. */
type QuerySource = Uint8Array | string;

/** A confined client of another listener. */
interface Confined {
  readonly scope: ConfinedScope;
}

/** A query is `held` while the records load or its client is unknown, and then `awaited` for a starting container. */
type Stage = "new" | "held" | "awaited";

export interface DnsServerOptions extends Pick<Services, "log" | "clock"> {
  readonly listen: readonly Endpoint[];
  readonly zones: ServedZones;
  readonly authority: Omit<Authority, "zones" | "recursion">;
  /** If undefined, queries for external names are refused. */
  readonly forward: Forwarding | undefined;
  /** Restricts forwarding to some client addresses. The workers cannot check that, so they get no cached responses. */
  readonly mayForward?: (client: string) => boolean;
  /** Number of UDP worker threads. */
  readonly workers: number;
  /** Memory reserved for the workers' shared table. */
  readonly tableBytes: number;
  /** Once the table has this many entries, a name enters it only with its first query. Default: no limit. */
  readonly preloadedNames?: number;
  /** Each function returns the descriptor of a bound socket. By default, the server binds its own. */
  readonly openSocket?: Readonly<Record<Transport, (ip: Ip, port: number) => number>> | undefined;
}

/** A bound listen address. */
export interface BoundEndpoint {
  readonly ip: Ip;
  readonly udpPort: number;
  readonly tcpPort: number;
}

/** Serves the zones over UDP and TCP. */
export class DnsServer {
  readonly confinement = new Confinement();
  readonly #restricted = new RestrictedClients();
  readonly #options: DnsServerOptions;
  #authority: Authority;
  readonly #table: SharedTable;
  readonly #denials: Denials;
  readonly #workers: Workers;
  readonly #tcp: TcpServer[] = [];
  readonly #cancels = new Set<Cancel>();
  readonly #bound: BoundEndpoint[] = [];
  /** A stack of name batches waiting to be published. */
  readonly #unpublished: Iterator<Name>[] = [];
  #publishing = false;
  #heldQueries = 0;
  #clientNames: ClientNames | undefined;
  #clientWait: ClientWait | undefined;
  readonly #cookies: ServerCookies;
  readonly #rateLimit: RateLimit;
  /** While `ending`, the server completes pending queries but accepts no new ones. */
  #state: "serving" | "ending" | "stopped" = "serving";

  constructor(options: DnsServerOptions) {
    const { zones, authority, forward, workers, log } = options;
    const recursion = forward !== undefined;
    this.#options = options;
    this.#authority = { ...authority, zones, recursion };
    this.#table = new SharedTable(options.tableBytes);
    this.#denials = new Denials(this.#table, zones);
    this.reserveDomains([...CLIENT_DOMAINS, ...listAliasDomains(authority.aliases)], []);
    this.#cookies = new ServerCookies(crypto.getRandomValues(new Uint8Array(16)));
    this.#rateLimit = new RateLimit(crypto.getRandomValues(new Int32Array(1))[0] ?? 0);
    this.#workers = new Workers({
      table: this.#table,
      restricted: this.#restricted,
      count: workers,
      openSocket: options.openSocket?.udp,
      recursion,
      onDeferred: (deferred) => this.#answerDeferred(deferred),
      onFailure: (error) => log.error("worker failed, another takes its place", { error }),
    });
    if (options.mayForward === undefined) forward?.publishTo(this.#table);
    if (recursion) this.#startWorkerClock();
    this.publish();
    this.listen(options.listen);
  }

  /** Adds listen endpoints. Failed binds are retried. */
  listen(endpoints: readonly Endpoint[]): void {
    for (const endpoint of endpoints) this.#listen(endpoint, false);
  }

  setAliases(aliases: readonly Alias[]): void {
    this.reserveDomains(listAliasDomains(aliases), listAliasDomains(this.#authority.aliases));
    this.#authority = { ...this.#authority, aliases };
  }

  setInternalNetworks(internal: InternalNetworks | undefined): void {
    this.confinement.set(internal);
    this.#restricted.setRanges(this.confinement.ranges);
  }

  /** Keeps the workers from answering the cluster's names on the socket of a container that may be confined. */
  restrictContainer(fd: number, isRestricted: boolean): void {
    this.#restricted.setSocket(fd, isRestricted);
  }

  /** Declares the domains in which short names can exist. See {@link Denials.reserve}. */
  reserveDomains(added: readonly Name[], removed: readonly Name[]): void {
    this.#denials.reserve(added, removed);
  }

  /** Lets a worker read a container's UDP socket, and pass the remaining queries to `onQuery`. Takes ownership of `fd`. */
  serveContainer(fd: number, onQuery: (query: DeferredQuery) => void): ContainerSocket {
    return new ContainerSocket(fd, this.#workers.adopt(fd, onQuery), this.#table, this.#options.clock);
  }

  /**
   * Adds names that depend on the client. They take precedence over upstream servers, but not over the zones. Those
   * within a zone must be in a reserved domain.
   */
  setClientNames(clientNames: ClientNames | undefined, clientWait?: ClientWait): void {
    this.#clientNames = clientNames;
    this.#clientWait = clientWait;
  }

  /** Returns the endpoints bound so far. */
  bound(): readonly BoundEndpoint[] {
    return this.#bound;
  }

  /** Returns true if the name belongs to a local zone. */
  serves(name: Name): boolean {
    const alias = findAlias(name, this.#authority.aliases);
    return alias !== undefined || this.#options.zones.zoneOf(name) !== undefined;
  }

  /** Returns true if a local zone has records with exactly this name. */
  hasRecord(name: Name): boolean {
    return this.#options.zones.get(name) !== undefined;
  }

  /** Answers a query that another listener received. Returns undefined to drop the query. Never throws or rejects. */
  answer(
    message: Uint8Array,
    transport: Transport,
    client?: ClientKey,
    scope?: ConfinedScope,
  ): Promise<Uint8Array | undefined> | Uint8Array | undefined {
    return this.#answer(message, transport, scope && { scope }, undefined, client);
  }

  /** Returns fast path statistics. */
  fastPath(): { readonly names: number; readonly answered: number; readonly bytes: number } {
    return { names: this.#table.size, answered: this.#workers.answered(), bytes: this.#table.bytesUsed };
  }

  /**
   * Publishes zone changes to the workers, newest first. Large changes are spread over several event loop iterations,
   * and workers serve a name's previous records until it is published.
   */
  publish(): void {
    const { zones, preloadedNames = Number.POSITIVE_INFINITY } = this.#options;
    this.#unpublished.push(zones.settle(() => this.#table.size < preloadedNames));
    this.#publishBatch();
  }

  /**
   * Stops accepting queries and drains pending ones, with a timeout. No query is lost if another process already serves
   * the same addresses.
   */
  async stop(): Promise<void> {
    this.#state = "ending";
    for (const cancel of this.#cancels) cancel();
    for (const tcp of this.#tcp) tcp.end();
    await this.#workers.end();
    await pollUntil(this.#options.clock, DRAIN_TIMEOUT_MS, () => this.#workers.waiting() === 0, DRAIN_POLL_MS);
    this.#state = "stopped";
    for (const tcp of this.#tcp) tcp.stop();
    this.#workers.close();
  }

  /** Keeps the workers' clock current so that they can age cached responses. */
  #startWorkerClock(): void {
    const { clock } = this.#options;
    // A timer can fire a fraction of a millisecond before the second begins.
    const updateClock = (): void => this.#table.setSeconds(Math.floor((clock.monotonic() + 1) / 1000));
    updateClock();
    this.#cancels.add(startTimer(clock, "worker-clock", CLOCK_UPDATE_MS, updateClock));
  }

  #publishBatch(): void {
    const areMarksCurrent = this.#denials.publish(MARK_BATCH_SIZE);
    if (this.#publishEntries() && areMarksCurrent) return;
    if (this.#publishing) return;
    this.#publishing = true;
    this.#schedule(0, () => {
      this.#publishing = false;
      this.#publishBatch();
    });
  }

  /** Returns false if more names may remain. */
  #publishEntries(): boolean {
    for (let left = PUBLISH_BATCH_SIZE; left > 0; left--) {
      const name = this.#takeUnpublishedName();
      if (name === undefined) return true;
      this.#table.put(name, this.#options.zones.outline(name));
    }
    return false;
  }

  #enableDenials(name: Name): void {
    const zone = this.#options.zones.zoneOf(name);
    if (zone !== undefined && findAlias(name, this.#authority.aliases) === undefined) this.#denials.enable(zone);
  }

  #publishOnDemand(name: Name): void {
    const { zones, preloadedNames } = this.#options;
    if (preloadedNames !== undefined && zones.follow(name)) this.#table.put(name, zones.outline(name));
  }

  #takeUnpublishedName(): Name | undefined {
    for (;;) {
      const next = this.#unpublished.at(-1)?.next();
      if (next?.done !== true) return next?.value;
      this.#unpublished.pop();
    }
  }

  #listen(endpoint: Endpoint, isRetry: boolean): void {
    const { log } = this.#options;
    const at = { address: formatIp(endpoint.ip), port: endpoint.port };
    try {
      const udpPort = this.#workers.listen(endpoint.ip, endpoint.port || this.#findFreePort(endpoint.ip));
      this.#listenTcp(endpoint.ip, udpPort);
      if (endpoint.ip.value === 0n) this.#bindHostAddresses({ ip: endpoint.ip, port: udpPort }, new Set());
      log.info("listening", { ...at, port: udpPort });
    } catch (error) {
      if (!isRetry) log.warn("cannot listen yet", { ...at, error: messageOf(error), retry_ms: RETRY_MS });
      this.#schedule(RETRY_MS, () => this.#listen(endpoint, true));
    }
  }

  /** Picks a free port using TCP, because TIME_WAIT often blocks a port that is free for UDP. */
  #findFreePort(ip: Ip): number {
    const listener = listenTcp(formatIp(ip), 0, (message) => this.#answer(message, "tcp"));
    const { port } = listener;
    listener.stop();
    return port;
  }

  /**
   * Binds a UDP socket to each current and future host address. A wildcard socket picks its source address by route,
   * and clients ignore replies from an address that they did not query.
   */
  #bindHostAddresses(wildcard: Endpoint, served: Set<string>): void {
    for (const endpoint of expandWildcardEndpoint(wildcard)) {
      const text = formatEndpoint(endpoint);
      if (served.has(text) || isLinkLocal(endpoint.ip)) continue;
      served.add(text);
      try {
        this.#workers.listen(endpoint.ip, endpoint.port);
      } catch (error) {
        const problem = messageOf(error);
        this.#options.log.warn("answers over UDP may come from another address", { asked: text, problem });
      }
    }
    this.#schedule(RETRY_MS, () => this.#bindHostAddresses(wildcard, served));
  }

  /** Listens for TCP on the UDP port number, retrying if the port is in use. */
  #listenTcp(ip: Ip, udpPort: number): void {
    try {
      const local = this.#options.openSocket?.tcp(ip, udpPort) ?? formatIp(ip);
      const tcp = listenTcp(local, udpPort, (message, client) => this.#answer(message, "tcp", client));
      this.#tcp.push(tcp);
      this.#bound.push({ ip, udpPort, tcpPort: tcp.port });
    } catch (error) {
      const at = { address: formatIp(ip), port: udpPort };
      this.#options.log.warn("cannot listen to TCP yet", { ...at, error: messageOf(error), retry_ms: RETRY_MS });
      this.#schedule(RETRY_MS, () => this.#listenTcp(ip, udpPort));
    }
  }

  #schedule(delayMs: number, action: () => void): void {
    if (this.#state !== "serving") return;
    const cancel = this.#options.clock.schedule(delayMs, () => {
      this.#cancels.delete(cancel);
      if (this.#state === "serving") action();
    });
    this.#cancels.add(cancel);
  }

  /**
   * Answers a query that a worker passed to the main thread, synchronously if possible. Creating a promise for each
   * query would make local responses much more expensive.
   */
  #answerDeferred(deferred: DeferredQuery): void {
    const reply = this.#answer(deferred.message, "udp", deferred.source);
    if (reply instanceof Promise)
      void reply.then((forwardedReply) => this.#sendDeferredReply(deferred, forwardedReply));
    else this.#sendDeferredReply(deferred, reply);
  }

  #sendDeferredReply({ fd, source }: DeferredQuery, reply: Uint8Array | undefined): void {
    this.#workers.finished();
    if (reply === undefined || this.#state === "stopped") return;
    if (!sendDatagram(fd, reply, source)) {
      this.#options.log.debug("cannot send an answer", { to: formatIp(ipFromBytes(addressIn(source))) });
    }
  }

  /** Returns undefined to drop the query. Never throws or rejects. */
  #answer(
    message: Uint8Array,
    transport: Transport,
    sender?: QuerySource | Confined,
    stage: Stage = "new",
    client?: ClientKey,
  ): Promise<Uint8Array | undefined> | Uint8Array | undefined {
    try {
      const from = sourceOf(sender);
      const source = typeof from === "string" ? undefined : from;
      const makeCookie =
        source && ((cookie: Uint8Array) => this.#cookies.option(cookie, addressIn(source), this.#now()));
      const outcome = this.#confine(respond(message, transport, this.#authority, makeCookie), transport, sender);
      if (outcome.outcome === "dropped") return undefined;
      const { query } = outcome;
      const isProvisional = outcome.outcome === "reply" && outcome.isProvisional === true;
      const isUnknown = outcome.outcome === "foreign" || isProvisional || isDenial(outcome.message);
      const isDenied = outcome.outcome === "reply" && isUnknown && !isProvisional;
      if (isDenied) this.#enableDenials(query.name);
      const waited = isDenied && stage !== "awaited" ? this.#awaitRecord(query, from) : undefined;
      if (waited !== undefined) return waited.then(() => this.#answer(message, transport, sender, "awaited"));
      const canHold = stage === "new" && this.#heldQueries < MAX_HELD_QUERIES;
      const own = isUnknown ? this.#answerClient(query, from, canHold) : undefined;
      if (typeof own === "object")
        return this.#applyRateLimit(encode(query, own, transport, this.#authority), query, source);
      if ((isProvisional || own === "pending") && canHold) return this.#hold(message, transport, query, sender);
      if (!isUnknown) this.#publishOnDemand(query.name);
      if (outcome.outcome === "reply") return this.#applyRateLimit(outcome.message, query, source);
      const forwarded = this.#forward(query, transport, client ?? from ?? "").then(async (reply) => {
        // A network can be named like a top-level domain, so the upstream servers are queried before any wait.
        const late = isDenial(reply)
          ? await this.#awaitRecord(query, from)?.then(() => this.#answerClient(query, from, false))
          : undefined;
        const final = typeof late === "object" ? encode(query, late, transport, this.#authority) : reply;
        return this.#applyRateLimit(final, query, source);
      });
      return forwarded.catch((error: unknown) => this.#handleFailure(error));
    } catch (error) {
      return this.#handleFailure(error);
    }
  }

  /** Denies a confined client every external name, and the cluster names that do not concern it. */
  #confine(outcome: Outcome, transport: Transport, sender: QuerySource | Confined | undefined): Outcome {
    if (sender === undefined || outcome.outcome === "dropped") return outcome;
    const scope = isConfined(sender) ? sender.scope : this.confinement.findByAddress(() => formatSource(sender));
    if (scope === undefined) return outcome;
    const { query } = outcome;
    const isAllowed =
      outcome.outcome === "reply" &&
      (readRcode(outcome.message) !== RCODE.NOERROR || this.confinement.concerns(scope, query.name, this.#authority));
    return isAllowed
      ? outcome
      : { outcome: "reply", query, message: encode(query, CONFINED_REPLY, transport, this.#authority) };
  }

  #answerClient(query: Query, from: QuerySource | undefined, canHold: boolean): ReturnType<ClientNames> {
    return from === undefined ? undefined : this.#clientNames?.(query, () => formatSource(from), canHold);
  }

  #awaitRecord(query: Query, from: QuerySource | undefined): Promise<void> | undefined {
    if (from === undefined || this.#heldQueries >= MAX_HELD_QUERIES) return undefined;
    const waited = this.#clientWait?.(query, () => formatSource(from));
    if (waited !== undefined) this.#heldQueries++;
    return waited?.finally(() => this.#heldQueries--);
  }

  /** Answers a query once the records have loaded and its client is known, or when the wait ends. */
  async #hold(
    message: Uint8Array,
    transport: Transport,
    query: Query,
    sender?: QuerySource | Confined,
  ): Promise<Uint8Array | undefined> {
    const { clock } = this.#options;
    const from = sourceOf(sender);
    const clientDeadline = clock.monotonic() + MAX_CLIENT_HOLD_MS;
    this.#heldQueries++;
    const isReady = (): boolean => {
      const own = this.#answerClient(query, from, true);
      if (this.#state !== "serving" || typeof own === "object") return true;
      return this.#authority.isLoading?.() !== true && (own === undefined || clock.monotonic() >= clientDeadline);
    };
    await pollUntil(clock, MAX_HOLD_MS, isReady, HOLD_POLL_MS);
    this.#heldQueries--;
    return this.#answer(message, transport, sender, "held");
  }

  #handleFailure(error: unknown): undefined {
    this.#options.log.error("answering failed", { error: messageOf(error), stack: stackOf(error) });
  }

  async #forward(query: Query, transport: Transport, client: QuerySource | ClientKey): Promise<Uint8Array> {
    const identify = (): ClientKey => (client instanceof Uint8Array ? formatSource(client) : client);
    const { forward, mayForward } = this.#options;
    if (mayForward?.(formatSource(String(identify()))) === false)
      return encode(query, PROHIBITED_REPLY, transport, this.#authority);
    const reply = (await forward?.forward(query, transport, identify)) ?? NO_UPSTREAM_REPLY;
    return reply instanceof Uint8Array ? reply : encode(query, reply, transport, this.#authority);
  }

  /** Replaces a large UDP reply with a truncated one if the client is rate-limited. */
  #applyRateLimit(reply: Uint8Array, query: Query, source: Uint8Array | undefined): Uint8Array {
    if (source === undefined || reply.length <= LARGE_BYTES || this.#allowsLargeReply(query, source)) return reply;
    return encode(query, TRUNCATED_REPLY, "udp", this.#authority);
  }

  /** A valid cookie proves that the source address is not spoofed. */
  #allowsLargeReply({ edns }: Query, source: Uint8Array): boolean {
    if (edns?.cookie !== undefined && this.#cookies.isValid(edns.cookie, addressIn(source), this.#now())) return true;
    return this.#rateLimit.allows(source, 0, this.#options.clock.monotonic());
  }

  /** Returns Unix time in seconds. */
  #now(): number {
    return Math.floor(this.#options.clock.now() / 1000);
  }
}

function listAliasDomains(aliases: readonly Alias[]): Name[] {
  return aliases.map(({ from }) => from);
}

function readRcode(reply: Uint8Array): number {
  return (reply[3] ?? 0) & 0xf;
}

function isDenial(reply: Uint8Array): boolean {
  return readRcode(reply) === RCODE.NXDOMAIN;
}

function sourceOf(sender: QuerySource | Confined | undefined): QuerySource | undefined {
  return isConfined(sender) ? undefined : sender;
}

function isConfined(sender: QuerySource | Confined | undefined): sender is Confined {
  return typeof sender === "object" && "scope" in sender;
}

/** A wildcard IPv6 socket reports IPv4 clients as mapped addresses. */
function formatSource(source: QuerySource): string {
  const text = typeof source === "string" ? source : formatIp(ipFromBytes(addressIn(source)));
  return text.replace(/^::ffff:(?=\d+\.)/, "");
}
