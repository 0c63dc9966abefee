import { contains, type Ip, ipFromBytes, type Prefix } from "../../lib/address.ts";
import type { Clock } from "../../lib/clock.ts";
import { pollUntil } from "../../lib/scheduling/poll.ts";
import { withTimeLimit } from "../../lib/scheduling/time-limit.ts";
import { RCODE, TYPE } from "../codes.ts";
import { CONFINED_REPLY, type ConfinedScope } from "../confinement.ts";
import type { ContainerSocket } from "../fast/container-socket.ts";
import { decodeQuery, type Query, readRecord, u16 } from "../message.ts";
import type { Name } from "../name.ts";
import type { RecordWaits } from "../record-waits.ts";
import { emptyReply, encodeReply, type Reply } from "../reply.ts";
import { maxResponseBytes, type Transport } from "../respond.ts";
import { parseReverseName } from "../reverse.ts";
import type { DnsServer } from "../server.ts";
import {
  buildAddressReply,
  buildReply,
  encodeAddressQuery,
  SHORT_NAME_TYPES,
  TTL_SECONDS,
} from "../short-name-reply.ts";
import type { DnsClient, ShortNameAddresses, ShortNames } from "../short-names.ts";
import { BlockedUpstream, RUNTIME_PROBE_MS } from "./blocked-upstream.ts";

/** How long a new container's first queries wait for its own fact, which holds its links. */
export const MAX_CLIENT_WAIT_MS = 1000;
/** How long a failed lookup waits for the name while a starting agent loads its records. */
export const MAX_LOADING_WAIT_MS = 2000;
/** Further queries do not wait. */
const MAX_WAITING = 64;
/** Lifetime and maximum number of the cached results of probes of the runtime's resolver. */
const PROBE_CACHE_MS = TTL_SECONDS * 1000;
const MAX_PROBES = 256;
/** Old resolver libraries ignore further search domains. */
const MAX_SEARCH_DOMAINS = 6;

/** The names that the resolver serves in every container. */
export interface NameSources {
  readonly shortNames: Pick<ShortNames, "lookup" | "reverse" | "knows">;
  readonly waits: RecordWaits;
  readonly cluster: Pick<DnsServer, "serves" | "answer" | "confinement">;
  /** Returns true if `cluster` forwards external names to this server. */
  readonly isUpstream: (server: Ip) => boolean;
  /** Returns true while names may still be missing after a start. */
  readonly isLoading: () => boolean;
}

export interface ContainerAnswersOptions extends NameSources {
  readonly client: () => DnsClient;
  /** Returns the socket whose worker answers some of the container's queries before they reach this class. */
  readonly fastPath?: () => Pick<ContainerSocket, "publishShortName" | "withdrawShortNames" | "watchLabel"> | undefined;
  /** Queries the runtime's resolver. Returns undefined on failure. */
  readonly relay: (message: Uint8Array, transport: Transport) => Promise<Uint8Array | undefined>;
  /** Lists the subnets of the container's networks that use another driver. */
  readonly listOtherSubnets: () => readonly Prefix[];
  /** Lists the name servers from which a socket in the container awaits a reply. */
  readonly listAwaitedServers: () => readonly Ip[];
  readonly clock: Clock;
}

interface Request {
  readonly message: Uint8Array;
  readonly query: Query;
  readonly transport: Transport;
}

type Response = Promise<Uint8Array | undefined> | Uint8Array | undefined;

/** Answers one container's queries from the short names, the cluster's zones or the runtime's resolver. */
export class ContainerAnswers {
  readonly #options: ContainerAnswersOptions;
  readonly #external: BlockedUpstream;
  readonly #probes = new Map<Name, Promise<boolean>>();
  #otherSubnets: readonly Prefix[] = [];
  #probesExpireAt = Number.NEGATIVE_INFINITY;
  #clientDeadline: number | undefined;
  #waiting = 0;
  /** The latest single label that was denied, and the domains that the container has appended to such labels. */
  #deniedLabel: Name | undefined;
  #searchDomains: readonly Name[] = [];

  constructor(options: ContainerAnswersOptions) {
    this.#options = options;
    const forward = (message: Uint8Array, transport: Transport) => options.cluster.answer(message, transport, this);
    this.#external = new BlockedUpstream({ ...options, forward });
  }

  /** Returns undefined unless the container has only internal networks. */
  findConfinement(): ConfinedScope | undefined {
    const { cluster, client } = this.#options;
    return cluster.confinement.findByClient(client(), () => this.#listOtherSubnets().length > 0);
  }

  /** Returns undefined to drop the message. Answers synchronously if possible. */
  answer(message: Uint8Array, transport: Transport): Response {
    const { shortNames, client, clock } = this.#options;
    const decoded = decodeQuery(message);
    if (decoded.outcome === "dropped") return undefined;
    const request = { message, query: decoded.query, transport };
    if (decoded.outcome === "refused") return this.#relay(request);
    if (isSingleLabel(request.query.name) && !shortNames.knows(client())) {
      this.#clientDeadline ??= clock.monotonic() + MAX_CLIENT_WAIT_MS;
      if (clock.monotonic() < this.#clientDeadline)
        return this.#waitUntil(() => shortNames.knows(client()), this.#clientDeadline).then(() =>
          this.#resolve(request),
        );
    }
    return this.#resolve(request);
  }

  #resolve(request: Request): Response {
    const { shortNames, cluster, client, isLoading } = this.#options;
    const { name, type } = request.query;
    if (type === TYPE.PTR) return this.#resolveAddress(request);
    const found = this.#lookUp(request.query);
    if (found !== undefined) return this.#answerShortName(request, found);
    // A single label can be both a container on another network and the top of a zone, such as `zk`.
    if (!isSingleLabel(name)) {
      this.#learnSearchDomain(name);
      return cluster.serves(name) ? this.#askCluster(request.message, request.transport) : this.#relayOrWait(request);
    }
    const isMissing = isLoading() && shortNames.lookup(client(), name) === undefined;
    return isMissing ? this.#relayWhileLoading(request) : this.#relayOrWait(request);
  }

  #askCluster(message: Uint8Array, transport: Transport): Response {
    return this.#options.cluster.answer(message, transport, undefined, this.findConfinement());
  }

  /** Only the container's queries reveal a search list that differs from the host's. */
  #learnSearchDomain(name: Name): void {
    if (this.#deniedLabel === undefined || !name.startsWith(`${this.#deniedLabel}.`)) return;
    const domain = name.slice(this.#deniedLabel.length + 1);
    this.#searchDomains = [...new Set([domain, ...this.#searchDomains])].slice(0, MAX_SEARCH_DOMAINS);
  }

  /** If the runtime denies the name, waits briefly for a container that has just started on another node. */
  async #relayOrWait(request: Request): Promise<Uint8Array | undefined> {
    const { waits, cluster, client } = this.#options;
    const { query } = request;
    const reply = await this.#relay(request);
    if (!isDenial(reply) || !SHORT_NAME_TYPES.has(query.type)) return reply;
    const send = (message: Uint8Array, name: Name): Response =>
      cluster.serves(name) || this.findConfinement()
        ? this.#askCluster(message, "udp")
        : this.#external.resolve(message, "udp", () => false);
    await waits.awaitName(client(), query.name, send, this.#searchDomains);
    const found = this.#lookUp(query);
    if (found !== undefined) return this.#answerShortName(request, found);
    if (isSingleLabel(query.name)) {
      this.#deniedLabel = query.name;
      this.#options.fastPath?.()?.watchLabel(query.name);
    }
    return reply;
  }

  #lookUp({ name, type }: Query): ShortNameAddresses | undefined {
    const { shortNames, client } = this.#options;
    return SHORT_NAME_TYPES.has(type) ? shortNames.lookup(client(), name) : undefined;
  }

  async #resolveAddress(request: Request): Promise<Uint8Array | undefined> {
    const { shortNames, waits, client } = this.#options;
    const address = parseReverseName(request.query.name);
    const known = await this.#findReverseName(request, address);
    if (known !== undefined) return known;
    // The runtime knows a local container before the cluster does.
    if (address === undefined || !waits.isUnknownPeer(client(), address)) return this.#relay(request);
    // The runtime's name may be shared with a replica, so it comes first only while the client itself has no record.
    const early = shortNames.knows(client()) ? undefined : await this.#relay(request);
    if (hasAnswers(early)) return early;
    await waits.awaitAddress(client(), address);
    const reply = (await this.#findReverseName(request, address)) ?? early ?? (await this.#relay(request));
    return hasAnswers(reply) ? reply : encode(request, emptyReply(RCODE.SERVFAIL));
  }

  async #findReverseName(request: Request, address: string | undefined): Promise<Uint8Array | undefined> {
    const { shortNames, cluster, client } = this.#options;
    const { message, query, transport } = request;
    const target = address === undefined ? undefined : shortNames.reverse(client(), address);
    if (target !== undefined) return encode(request, buildReply(query, [{ type: "PTR", target }]));
    const reply = cluster.serves(query.name) ? await this.#askCluster(message, transport) : undefined;
    return hasAnswers(reply) ? reply : undefined;
  }

  #answerShortName(request: Request, found: ShortNameAddresses): Response {
    const probe = found.isLocal ? undefined : this.#probeRuntime(request.query);
    if (probe === undefined) {
      this.#publish(request.query.name, found);
      return encode(request, buildAddressReply(request.query, found));
    }
    return probe.then((isRuntimeName) => {
      if (isRuntimeName) return this.#relay(request);
      // The name or the container's networks may have changed during the probe.
      const current = this.#probes.get(request.query.name) === probe ? this.#lookUp(request.query) : undefined;
      if (current !== undefined) this.#publish(request.query.name, current);
      return encode(request, buildAddressReply(request.query, found));
    });
  }

  /** Lets the worker repeat an answer. If the answer has no local container, it is valid only as long as the probes. */
  #publish(name: Name, found: ShortNameAddresses): void {
    const { shortNames, client, fastPath, clock } = this.#options;
    const lifetimeMs = found.isLocal ? undefined : Math.max(0, this.#probesExpireAt - clock.monotonic());
    if (shortNames.knows(client())) fastPath?.()?.publishShortName(name, found, lifetimeMs);
  }

  /**
   * Checks whether a container on one of the other networks has the name, because a remote container must not shadow
   * it. Returns undefined if there is no other network.
   */
  #probeRuntime(query: Query): Promise<boolean> | undefined {
    const { relay, clock } = this.#options;
    const subnets = this.#listOtherSubnets();
    if (subnets.length === 0) return undefined;
    return this.#probes.getOrInsertComputed(query.name, async () => {
      const probe = encodeAddressQuery(query.name);
      if (probe === undefined) return false;
      const reply = await withTimeLimit(RUNTIME_PROBE_MS, relay(probe, "udp"), clock, async () => undefined);
      const record = hasAnswers(reply) ? readRecord(reply, probe.length) : undefined;
      if (reply === undefined || record?.type !== TYPE.A || record.end - record.dataAt !== 4) return false;
      const ip = ipFromBytes(reply.subarray(record.dataAt, record.end));
      return subnets.some((subnet) => contains(subnet, ip));
    });
  }

  #listOtherSubnets(): readonly Prefix[] {
    const { listOtherSubnets, clock } = this.#options;
    if (clock.monotonic() >= this.#probesExpireAt || this.#probes.size >= MAX_PROBES) {
      this.#probes.clear();
      this.#options.fastPath?.()?.withdrawShortNames();
      this.#otherSubnets = listOtherSubnets();
      this.#probesExpireAt = clock.monotonic() + PROBE_CACHE_MS;
    }
    return this.#otherSubnets;
  }

  async #relay(request: Request): Promise<Uint8Array> {
    const { message, transport, query } = request;
    // Before release 26, Docker's resolver forwards the queries of internal networks to the host's own resolver.
    if (this.findConfinement() !== undefined) return encode(request, CONFINED_REPLY);
    const mayBeLocal = () =>
      isSingleLabel(query.name) || query.type === TYPE.PTR || this.#listOtherSubnets().length > 0;
    const reply = await this.#external.resolve(message, transport, mayBeLocal);
    return reply ?? encode(request, emptyReply(RCODE.SERVFAIL));
  }

  async #relayWhileLoading(request: Request): Promise<Uint8Array | undefined> {
    const { isLoading, clock } = this.#options;
    const deadline = clock.monotonic() + MAX_LOADING_WAIT_MS;
    const reply = await this.#relay(request);
    if (isDenial(reply))
      await this.#waitUntil(() => !isLoading() || this.#lookUp(request.query) !== undefined, deadline);
    const found = this.#lookUp(request.query);
    return found === undefined ? reply : this.#answerShortName(request, found);
  }

  async #waitUntil(isDone: () => boolean, deadline: number): Promise<void> {
    const { clock } = this.#options;
    if (this.#waiting >= MAX_WAITING) return;
    this.#waiting++;
    await pollUntil(clock, deadline - clock.monotonic(), isDone);
    this.#waiting--;
  }
}

function isSingleLabel(name: Name): boolean {
  return name !== "" && !name.includes(".");
}

/** On an internal network, Docker's resolver denies a name with SERVFAIL or REFUSED. */
function isDenial(reply: Uint8Array): boolean {
  return (u16(reply, 2) & 0xf) !== RCODE.NOERROR;
}

function hasAnswers(reply: Uint8Array | undefined): reply is Uint8Array {
  return reply !== undefined && u16(reply, 6) > 0;
}

function encode({ query, transport }: Request, reply: Reply): Uint8Array {
  return encodeReply(query, reply, { limit: maxResponseBytes(query, transport), recursion: true });
}
