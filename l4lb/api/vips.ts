import { HttpError } from "../../agent/http/http-error.ts";
import { readChoice, readQuery } from "../../agent/http/query.ts";
import { isReachable } from "../../inventory/reachable.ts";
import { formatIp } from "../../lib/address.ts";
import { VIP_ZONE } from "../../lib/dcos/names.ts";
import { forEachSliced } from "../../lib/scheduling/time-slice.ts";
import type { BackendCounters } from "../dataplane.ts";
import type { Vip } from "../label.ts";
import type { ServiceState, VipReport, VipState } from "../report.ts";
import { collectBackends, type Member, type VipBackend, type VipRow } from "../row.ts";
import { backendName, serviceName } from "../service.ts";
import { L4LB_IS_OFF } from "./error-cause.ts";

/** A task behind a backend. */
export interface VipTaskEntry {
  readonly task: string;
  readonly name: string;
  /** ID of the node that published the task. `age` is the fact's age in seconds. */
  readonly owner: string;
  readonly age: number;
  readonly state: string;
  readonly health: string;
  /** True if the task's node is unreachable. */
  readonly lost: boolean;
  /** Set if the task is drained. `age` is in seconds. */
  readonly drain?: { readonly cause: string; readonly age: number; readonly isOver: boolean };
}

export interface VipBackendEntry {
  readonly ip: string;
  readonly port: number;
  readonly weight: number;
  readonly tasks: readonly VipTaskEntry[];
  readonly counters?: Omit<BackendCounters, "ip" | "port">;
}

/** One address of a virtual IP. */
export interface VipAddressEntry extends ServiceState {
  readonly ip: string;
  /** Whether DNS returns this address. Omitted for unnamed virtual IPs. */
  readonly inDns?: boolean;
  /** True if all backend nodes are unreachable and the last known backends are retained. */
  readonly lost: boolean;
}

/** An entry of `GET /v1/vips`. The first three keys are compatible with DC/OS. */
export interface VipEntry {
  /** `<fully qualified name>:<port>` or `<address>:<port>`. */
  readonly vip: string;
  readonly protocol: string;
  readonly backend: readonly VipBackendEntry[];
  readonly addresses: readonly VipAddressEntry[];
  readonly scheduler: string;
  /** Seconds. */
  readonly affinity: number;
  /** Messages about conflicting labels. */
  readonly problems: readonly string[];
}

/**
 * Returns a lazy, sorted list of virtual IPs. `vip` filters by name or address; the zone and port are optional.
 * `counters=yes` reads backend counters from the kernel. Rejects with a NetError `unavailable` if the load balancer is
 * not running.
 */
export async function listVipEntries(
  state: VipState | undefined,
  now: number,
  query: URLSearchParams,
): Promise<Iterable<VipEntry>> {
  const params = readQuery(query, ["vip", "counters"]);
  const counters = readChoice("counters", params.counters, ["yes", "no"]) === "yes";
  const vips = requireVips(state);
  const backendCounters = counters ? await readCounters(vips) : new Map<string, BackendCounters>();
  const rows = new Map<string, VipRow[]>();
  await forEachSliced([...vips.rows()], (row) => {
    if (params.vip !== undefined && !matchesFilter(row, params.vip)) return;
    const key = `${vipName(row.vip)} ${row.vip.protocol}`;
    rows.getOrInsert(key, []).push(row);
  });
  const names = [...rows.keys()].sort();
  return names.values().map((name) => toVipEntry(rows.get(name) ?? [], vips, now, backendCounters));
}

/** Returns the load balancer's state. Throws a NetError `unavailable` if it is disabled or has not started. */
export function requireVips(state: VipState | undefined): VipReport {
  const tried = "read this node's virtual IPs";
  if (state === undefined) {
    const remedy = "run `dcos-net config set l4lb auto`";
    throw new HttpError(503, "unavailable", { tried, reason: L4LB_IS_OFF, remedy });
  }
  const vips = state.current();
  if (vips !== undefined) return vips;
  const remedy = "retry in a few seconds; if the error persists, run `dcos-net status`";
  throw new HttpError(503, "unavailable", { tried, reason: state.problem() ?? "the agent has just started", remedy });
}

/** Formats a virtual IP as its DNS name or address, followed by the port. */
export function vipName({ host, port }: Vip): string {
  return `${host.kind === "name" ? `${host.name}.${VIP_ZONE}` : formatIp(host.ip)}:${port}`;
}

function matchesFilter({ vip, service }: VipRow, text: string): boolean {
  const name = vip.host.kind === "name" ? vip.host.name : formatIp(vip.host.ip);
  const names = [name, `${name}.${VIP_ZONE}`, formatIp(service.ip)];
  return names.some((each) => each === text || `${each}:${vip.port}` === text);
}

function toVipEntry(
  rows: readonly VipRow[],
  vips: VipReport,
  now: number,
  backendCounters: ReadonlyMap<string, BackendCounters>,
): VipEntry {
  const [first] = rows;
  if (first === undefined) throw new Error("a virtual IP must have at least one row");
  const { vip, service } = first;
  return {
    vip: vipName(vip),
    protocol: vip.protocol,
    backend: rows.flatMap((row) =>
      collectBackends(row).map((each) => toBackendEntry(each, now, backendCounters.get(counterKey(row, each)))),
    ),
    addresses: rows.map((row) => toAddressEntry(row, vips)),
    scheduler: service.scheduler,
    affinity: service.affinity,
    problems: rows.flatMap(({ problems }) => problems),
  };
}

function toAddressEntry({ vip, service, lost }: VipRow, vips: VipReport): VipAddressEntry {
  return {
    ip: formatIp(service.ip),
    ...vips.stateOf(service),
    ...(vip.host.kind === "name" && { inDns: vips.isNamed(vip.host.name, service.ip) }),
    lost,
  };
}

function toBackendEntry(
  backend: VipBackend,
  now: number,
  backendCounters: BackendCounters | undefined,
): VipBackendEntry {
  const { ip, port, weight, members } = backend;
  const entry = { ip: formatIp(ip), port, weight, tasks: members.map((member) => toVipTaskEntry(member, now)) };
  if (backendCounters === undefined) return entry;
  const { ip: _, port: __, ...counters } = backendCounters;
  return { ...entry, counters };
}

/** Converts a backend task to its API form. `now` is Unix time in milliseconds. */
export function toVipTaskEntry({ fact, drain }: Member, now: number): VipTaskEntry {
  const { body, owner, observedAt } = fact;
  const ageOf = (since: number): number => Math.max(0, Math.round((now - since) / 1000));
  return {
    task: body.id,
    name: body.name,
    owner,
    age: ageOf(observedAt),
    state: body.state,
    health: body.health,
    lost: !isReachable(fact),
    ...(drain && { drain: { cause: drain.cause, age: ageOf(drain.since), isOver: drain.isOver } }),
  };
}

async function readCounters(vips: VipReport): Promise<Map<string, BackendCounters>> {
  const counters = new Map<string, BackendCounters>();
  await forEachSliced(await vips.counters(), ({ key, backends }) => {
    for (const each of backends) counters.set(`${serviceName(key)} ${backendName(each)}`, each);
  });
  return counters;
}

function counterKey({ service }: VipRow, backend: VipBackend): string {
  return `${serviceName(service)} ${backendName(backend)}`;
}
