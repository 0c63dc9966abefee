import { contains, parsePrefix, tryParseIp } from "../lib/address.ts";
import { memoWeak } from "../lib/collections/memo.ts";
import { SHORT_NAME_DOMAIN } from "../lib/host/container-records.ts";
import { RCODE, TYPE } from "./codes.ts";
import type { Query } from "./message.ts";
import type { Name } from "./name.ts";
import type { OverlayLayout, RecordWaits, RecordWaitsOptions, SendQuery } from "./record-waits.ts";
import { emptyReply, type Reply } from "./reply.ts";
import { parseReverseName } from "./reverse.ts";
import { buildAddressReply, buildReply, SHORT_NAME_TYPES } from "./short-name-reply.ts";
import type { DnsClient, ShortNames } from "./short-names.ts";

const SUFFIX = `.${SHORT_NAME_DOMAIN}`;
/** The domain of the names on Podman's own networks. */
const PODMAN_SUFFIX = /\.dns\.podman$/;
/** The domains that clients append to short names. */
export const CLIENT_DOMAINS: readonly Name[] = [SHORT_NAME_DOMAIN, "dns.podman"];

/**
 * Answers a query according to the client's canonical address. Returns `pending` if an answer may soon be available,
 * and undefined to leave the query to the zones or the upstream servers. `canHold` is false on the last attempt.
 */
export type ClientNames = (query: Query, address: () => string, canHold: boolean) => Reply | "pending" | undefined;

/** After a denial, waits for the record of a starting container. Returns undefined if none can come. */
export type ClientWait = (query: Query, address: () => string) => Promise<void> | undefined;

type Lookups = Pick<ShortNames, "hasClients" | "clientAt" | "lookup" | "reverse" | "mayResolve">;

export interface ClientNamesOptions extends Pick<RecordWaitsOptions, "settings" | "isLive"> {
  readonly shortNames: Lookups;
  readonly waits: RecordWaits;
  /** Returns true if the name belongs to a local zone. */
  readonly serves: (name: Name) => boolean;
  /** Returns true while names may still be missing after a start. */
  readonly isLoading: () => boolean;
}

/**
 * Resolves short names for local containers that query the node's DNS server: those of Podman and nerdctl. Other local
 * workloads, such as Mesos tasks, get only reverse names and the names under the search domain.
 */
export function createClientNames(options: ClientNamesOptions): ClientNames {
  const { shortNames, isLoading } = options;
  return (query, address, canHold) => {
    const { name, type } = query;
    const client = findClient(options, query, address);
    if (name.endsWith(SUFFIX)) {
      const shortName = name.slice(0, -SUFFIX.length);
      if (client !== undefined && !client.isInferred) return answerName(shortNames, client, query, shortName);
      return answerWithoutRecord(options, client, query, canHold);
    }
    if (client === undefined) return undefined;
    if (type === TYPE.PTR) return answerAddress(options, client, query);
    if (!SHORT_NAME_TYPES.has(type)) return undefined;
    const reply = answerName(shortNames, client, query, name.replace(PODMAN_SUFFIX, ""));
    return reply ?? (!name.includes(".") && isLoading() ? "pending" : undefined);
  };
}

/** `send` queries the node's DNS server. */
export function createClientWait(options: ClientNamesOptions, send: SendQuery): ClientWait {
  const { waits } = options;
  return (query, address) => {
    const { name, type } = query;
    const client = findClient(options, query, address);
    if (client === undefined) return undefined;
    if (type === TYPE.PTR) return waits.awaitAddress(client, parseReverseName(name));
    // A resolver tries a single label without a domain only after the search domain, for which it has already waited.
    if (client.isInferred || !SHORT_NAME_TYPES.has(type) || !name.includes(".")) return undefined;
    const shortName = name.endsWith(SUFFIX) ? name.slice(0, -SUFFIX.length) : name.replace(PODMAN_SUFFIX, "");
    return waits.awaitName(client, shortName, send);
  };
}

const parseSubnets = memoWeak(({ subnets = [] }: OverlayLayout) =>
  subnets.map(({ overlay, subnet }) => ({ overlay, prefix: parsePrefix(subnet) })),
);

/** Infers a client from its subnet only for queries that are never forwarded, so that no upstream answer is hidden. */
function findClient(options: ClientNamesOptions, { name, type }: Query, source: () => string): DnsClient | undefined {
  const { shortNames, settings, serves } = options;
  const known = shortNames.hasClients() ? shortNames.clientAt(source()) : undefined;
  if (known !== undefined || !(name.endsWith(SUFFIX) || (type === TYPE.PTR && serves(name)))) return known;
  const [layout, address] = [settings()?.layout, source()];
  const ip = tryParseIp(address);
  if (layout === undefined || ip === undefined || layout.gateways.includes(address)) return undefined;
  const own = parseSubnets(layout).find(({ prefix }) => contains(prefix, ip));
  return own && { networks: [own.overlay], addresses: [address], isInferred: true };
}

/** Answers under the search domain for a task, or for a container whose record the agent has not sent. */
function answerWithoutRecord(
  { shortNames, settings, isLive }: ClientNamesOptions,
  client: DnsClient | undefined,
  query: Query,
  canHold: boolean,
): ReturnType<ClientNames> {
  const name = query.name.slice(0, -SUFFIX.length);
  const reply = client && answerName(shortNames, client, query, name);
  // A new container's record can give a single label another meaning. A reverse name has dots, and must not wait.
  if (canHold && isLive() && (reply === undefined || !name.includes("."))) return "pending";
  if (reply !== undefined || isLive()) return reply;
  // The name may be on one of the client's networks. Other names keep NXDOMAIN, because SERVFAIL ends musl's search.
  const { ranges = [], subnets = [] } = settings()?.layout ?? {};
  const isUndecided = [...ranges, ...subnets].some(({ overlay }) => shortNames.mayResolve(overlay, name));
  return isUndecided ? emptyReply(RCODE.SERVFAIL) : undefined;
}

function answerName(shortNames: Lookups, client: DnsClient, query: Query, name: string): Reply | undefined {
  const found = shortNames.lookup(client, name);
  return found && buildAddressReply(query, found);
}

function answerAddress(options: ClientNamesOptions, client: DnsClient, query: Query): Reply | undefined {
  const { shortNames, waits, isLoading } = options;
  const address = parseReverseName(query.name);
  if (address === undefined) return undefined;
  // A client without a record has no short names. In the cluster's own domain, the name hides no external name.
  const target = shortNames.reverse(client, address, client.isInferred && SUFFIX);
  if (target !== undefined) return buildReply(query, [{ type: "PTR", target }]);
  return !isLoading() && waits.isUnknownPeer(client, address) ? emptyReply(RCODE.SERVFAIL) : undefined;
}
