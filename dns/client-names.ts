import { SHORT_NAME_DOMAIN } from "../lib/host/container-records.ts";
import { RCODE, TYPE } from "./codes.ts";
import type { Query } from "./message.ts";
import type { RecordWaits, SendQuery } from "./record-waits.ts";
import { emptyReply, type Reply } from "./reply.ts";
import { parseReverseName } from "./reverse.ts";
import { buildAddressReply, buildReply, SHORT_NAME_TYPES } from "./short-name-reply.ts";
import type { DnsClient, ShortNames } from "./short-names.ts";

const SUFFIX = `.${SHORT_NAME_DOMAIN}`;

/**
 * Answers a query according to the client's canonical address. Returns `pending` if an answer may soon be available,
 * and undefined to leave the query to the zones or the upstream servers.
 */
export type ClientNames = (query: Query, address: () => string) => Reply | "pending" | undefined;

/** After a denial, waits for the record of a starting container. Returns undefined if none can come. */
export type ClientWait = (query: Query, address: () => string) => Promise<void> | undefined;

type Lookups = Pick<ShortNames, "hasClients" | "clientAt" | "lookup" | "reverse">;

export interface ClientNamesOptions {
  readonly shortNames: Lookups;
  readonly waits: Pick<RecordWaits, "isUnknownPeer">;
  /** Returns true while names may still be missing after a start. */
  readonly isLoading: () => boolean;
  /** Returns false while the agent is away, so that waiting for a new container is useless. */
  readonly isLive: () => boolean;
}

/** Resolves short names for local containers that query the node's DNS server: those of Podman and nerdctl. */
export function createClientNames(options: ClientNamesOptions): ClientNames {
  const { shortNames, isLoading, isLive } = options;
  return (query, address) => {
    const { name, type } = query;
    const isQualified = name.endsWith(SUFFIX);
    const client = shortNames.hasClients() ? shortNames.clientAt(address()) : undefined;
    // Only containers have the search domain. A new container's first query can arrive before its record is read.
    if (client === undefined) return isQualified && isLive() ? "pending" : undefined;
    if (isQualified) return answerName(shortNames, client, query, name.slice(0, -SUFFIX.length));
    if (type === TYPE.PTR) return answerAddress(options, client, query);
    if (!SHORT_NAME_TYPES.has(type)) return undefined;
    return answerName(shortNames, client, query, name) ?? (!name.includes(".") && isLoading() ? "pending" : undefined);
  };
}

/** `send` queries the node's DNS server. */
export function createClientWait(shortNames: Lookups, waits: RecordWaits, send: SendQuery): ClientWait {
  return ({ name, type }, address) => {
    const client = shortNames.hasClients() ? shortNames.clientAt(address()) : undefined;
    if (client === undefined) return undefined;
    if (type === TYPE.PTR) return waits.awaitAddress(client, parseReverseName(name));
    // A resolver tries a single label without a domain only after the search domain, for which it has already waited.
    if (!SHORT_NAME_TYPES.has(type) || !name.includes(".")) return undefined;
    return waits.awaitName(client, name.endsWith(SUFFIX) ? name.slice(0, -SUFFIX.length) : name, send);
  };
}

function answerName(shortNames: Lookups, client: DnsClient, query: Query, name: string): Reply | undefined {
  const found = shortNames.lookup(client, name);
  return found && buildAddressReply(query, found);
}

function answerAddress(options: ClientNamesOptions, client: DnsClient, query: Query): Reply | undefined {
  const { shortNames, waits, isLoading } = options;
  const address = parseReverseName(query.name);
  if (address === undefined) return undefined;
  const target = shortNames.reverse(client, address);
  if (target !== undefined) return buildReply(query, [{ type: "PTR", target }]);
  return !isLoading() && waits.isUnknownPeer(client, address) ? emptyReply(RCODE.SERVFAIL) : undefined;
}
