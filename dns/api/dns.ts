import type { ApiState } from "../../agent/http/state.ts";
import { NetError } from "../../lib/error.ts";
import { DNS_STATE } from "../agent/state.ts";
import type { Alias } from "../answer.ts";
import { formatRcode, formatRecordType, TYPE } from "../codes.ts";
import type { ForwardExplanation } from "../forward/forwarder.ts";
import { type Name, parseName } from "../name.ts";
import type { Subject } from "../naming.ts";
import { formatRecordData } from "../record.ts";
import type { DnsReport, DnsState } from "../report.ts";
import type { Origin, TracedRecord } from "../trace.ts";
import type { ZoneCount } from "../zones.ts";

type FactsState = Pick<ApiState, "facts" | "now">;

/** An entry of `GET /v1/hosts/{name}`, in the DC/OS format. */
export interface HostEntry {
  readonly host: string;
  readonly ip: string;
}

/** An entry of `GET /v1/services/{name}`. `ip` is omitted if the target has no local address record. */
export interface ServiceEntry {
  readonly service: string;
  readonly host: string;
  readonly port: number;
  readonly ip?: string;
}

/** Returns the DNS server's state. Throws a NetError `unavailable` if DNS is disabled. */
export function requireDns(api: ApiState): DnsState {
  const found = DNS_STATE.read(api);
  if (found !== undefined) return found;
  const [tried, reason] = ["query this node's DNS server", "DNS is disabled"];
  throw new NetError("unavailable", { tried, reason, remedy: "run `dcos-net config set dns on`" });
}

/** Resolves a name in the local zones. IPv4 addresses come first. */
export function listHostEntries(state: DnsState, text: string): HostEntry[] {
  const name = readName(text);
  return [TYPE.A, TYPE.AAAA].flatMap((type) => {
    return state.answers(name, type).flatMap(({ name: host, data }) => {
      return "address" in data ? [{ host, ip: data.address }] : [];
    });
  });
}

/** Returns one entry per SRV record and target address in the local zones. */
export function listServiceEntries(state: DnsState, text: string): ServiceEntry[] {
  return state.answers(readName(text), TYPE.SRV).flatMap(({ name: service, data }) => {
    if (data.type !== "SRV") return [];
    const entry = { service, host: data.target, port: data.port };
    const addresses = listHostEntries(state, data.target);
    return addresses.length === 0 ? [entry] : addresses.map(({ ip }) => ({ ...entry, ip }));
  });
}

/** A local zone in `GET /v1/dns/zones`. */
export interface ZoneEntry extends ZoneCount {
  readonly zone: string;
}

/** The response of `GET /v1/dns/zones`. */
export interface ZonesBody extends DnsReport {
  readonly zones: readonly ZoneEntry[];
  readonly aliases: readonly Alias[];
}

/** Returns the server status and the name and record counts of each local zone. */
export async function buildZonesBody({ zoneCounts, aliases, report, refresh }: DnsState): Promise<ZonesBody> {
  await refresh();
  const entries = [...zoneCounts()].map(([zone, count]) => ({ zone, ...count }));
  return { ...report(), zones: entries.sort((a, b) => (a.zone < b.zone ? -1 : 1)), aliases };
}

/** A DNS record with its origins. */
export interface TracedEntry {
  readonly name: string;
  readonly type: string;
  /** Seconds. */
  readonly ttl: number;
  readonly data: string;
  readonly origins: readonly OriginEntry[];
  /** The total number of origins. `origins` may be truncated. */
  readonly originCount: number;
}

/** The rule and data that produced a record. */
export interface OriginEntry {
  /** The naming rule. `form` is its name pattern. */
  readonly rule: string;
  readonly form: string;
  /** A description of the task, node or other subject of the record. */
  readonly of: string;
  readonly fact?: {
    readonly kind: string;
    readonly key: string;
    /** ID of the node that published the fact. `ownerName` falls back to this ID. */
    readonly owner: string;
    readonly ownerName: string;
    /** RFC 3339, UTC. `age` is the number of seconds since then, by the local clock. */
    readonly observedAt: string;
    readonly age: number;
  };
}

/** The response of `GET /v1/dns/query`. */
export interface QueryBody {
  /** The queried name, before alias resolution. The field name is part of the API. */
  readonly asked: string;
  readonly type: string;
  /** The queried name after alias resolution. */
  readonly name: string;
  readonly status: string;
  /** Absent for names outside the local zones. */
  readonly zone?: string;
  readonly records: readonly TracedEntry[];
  /** For an external name, the upstream resolvers and their response. */
  readonly forwarded?: ForwardExplanation;
  /** The extended DNS error text, if the response has one. */
  readonly reason?: string;
}

/** Resolves a name and reports the origin of each record. */
export async function buildQueryBody(
  api: FactsState,
  state: DnsState,
  nameText: string,
  requestedType: string | undefined,
): Promise<QueryBody> {
  const queriedName = readName(nameText);
  const type = readType(requestedType ?? "A");
  const { name, zone, reply, records } = state.trace(queriedName, type);
  const forwarded = reply === undefined ? await state.explain(name, type) : undefined;
  return {
    asked: queriedName,
    type: formatRecordType(type),
    name,
    status: reply === undefined ? externalNameStatus(forwarded) : formatRcode(reply.rcode),
    ...(zone !== undefined && { zone }),
    records: records.map((record) => toTracedEntry(api, record)),
    ...(forwarded !== undefined && { forwarded }),
    ...(reply?.extendedError !== undefined && { reason: reply.extendedError.text }),
  };
}

/** Returns the status for a name outside the local zones. */
function externalNameStatus(forwarded: ForwardExplanation | undefined): string {
  return forwarded === undefined ? "REFUSED" : "FORWARDED";
}

function toTracedEntry(api: FactsState, { record, origins, originCount }: TracedRecord): TracedEntry {
  const { name, ttl, data } = record;
  const entries = origins.map((origin) => toOriginEntry(api, origin));
  return { name, type: data.type, ttl, data: formatRecordData(data), origins: entries, originCount };
}

function toOriginEntry(api: FactsState, { rule, form, source: { subject, fact } }: Origin): OriginEntry {
  const of = describeSubject(subject);
  if (fact === undefined) return { rule, form, of };
  const { key, owner, observedAt } = fact;
  const kind = "kind" in fact ? fact.kind : "task";
  const ownerName = api.facts().nodes.get(owner)?.fact.body.name ?? owner;
  const age = Math.max(0, Math.round((api.now() - observedAt) / 1000));
  const at = new Date(observedAt).toISOString();
  return { rule, form, of, fact: { kind, key, owner, ownerName, observedAt: at, age } };
}

function describeSubject(subject: Subject): string {
  switch (subject.kind) {
    case "fixed":
      return "built-in names";
    case "cluster":
      return "cluster nodes";
    case "node":
      return `node ${subject.node.name}`;
    case "task":
      return `task ${subject.task.name} of ${subject.task.framework.name}, ${subject.task.id}`;
    case "vip":
      return `virtual IP ${[subject.vip.label, subject.vip.framework].filter(Boolean).join(" of ")}`;
    case "mesos":
      return `Mesos-DNS record ${subject.record.name}`;
    case "custom":
      return "the dns_aliases setting";
  }
}

function readName(text: string): Name {
  const name = parseName(text);
  if (name !== undefined) return name;
  const reason = `${JSON.stringify(text.slice(0, 100))} is not a valid DNS name`;
  throw new NetError("invalid", {
    tried: "look up a name",
    reason,
    remedy: "use at most 63 bytes per label and 253 in total",
  });
}

/** Parses a record type such as `AAAA`, `srv` or `TYPE65` (RFC 3597 section 5). */
export function readType(text: string): number {
  const word = text.toUpperCase();
  const known = Object.entries(TYPE).find(([name]) => name === word)?.[1];
  const number = known ?? Number(/^TYPE(\d{1,5})$/.exec(word)?.[1] ?? Number.NaN);
  if (number >= 1 && number <= 65_535) return number;
  const remedy = "use A, AAAA, SRV, CNAME, PTR, NS, SOA, ANY or TYPE<number>";
  const reason = `${JSON.stringify(text.slice(0, 30))} is not a valid record type`;
  throw new NetError("invalid", { tried: "look up a name", reason, remedy });
}
