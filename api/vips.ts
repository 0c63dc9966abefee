import type { BackendCounters } from "../l4lb/dataplane.ts";
import type { Vip } from "../l4lb/label.ts";
import type { ServiceState, VipReport, VipState } from "../l4lb/report.ts";
import { backendsOf, type Member, type VipBackend, type VipRow } from "../l4lb/row.ts";
import { backendName, serviceName } from "../l4lb/service.ts";
import { formatIp } from "../lib/address.ts";
import { VIP_ZONE } from "../lib/dcos-names.ts";
import { inTurns } from "../lib/turns.ts";
import { ERROR_CAUSES } from "./error-cause.ts";
import { HttpError } from "./http-error.ts";
import { readChoice, readQuery } from "./query.ts";

/** A task behind a backend. */
export interface VipTaskEntry {
  readonly task: string;
  readonly name: string;
  /** Id of the node whose word this is, and when it said so, seconds ago. */
  readonly owner: string;
  readonly age: number;
  readonly state: string;
  readonly health: string;
  /** True when its node can't be reached. */
  readonly lost: boolean;
  /** Why it gets no new connections, and for how many seconds; absent when it does. */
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
  /** True when DNS has it; absent for virtual IPs without name. */
  readonly inDns?: boolean;
  /** No node of a backend can be reached, and the last backends are kept. */
  readonly lost: boolean;
}

/** A virtual IP as `GET /v1/vips` shows it. The first three keys are those of DC/OS. */
export interface VipEntry {
  /** `<name>:<port>`, the whole name in DNS, or `<address>:<port>`. */
  readonly vip: string;
  readonly protocol: string;
  readonly backend: readonly VipBackendEntry[];
  readonly addresses: readonly VipAddressEntry[];
  readonly scheduler: string;
  /** Seconds. */
  readonly affinity: number;
  /** What is contradictory, in sentences. */
  readonly problems: readonly string[];
}

/** Every virtual IP that this node knows, sorted by name, protocol and port; each is made when it is asked for. Filter:
 *  `vip`, a name (with or without its zone), an address, or either with its port. `counters=yes` reads from the kernel
 *  what backends carry. Rejects with a NetError `unavailable` where there are none. */
export async function vipEntries(
  state: VipState | undefined,
  now: number,
  query: URLSearchParams,
): Promise<Iterable<VipEntry>> {
  const asked = readQuery(query, ["vip", "counters"]);
  const counters = readChoice("counters", asked.counters, ["yes", "no"]) === "yes";
  const vips = currentVips(state);
  const carried = counters ? countersOf(vips) : new Map<string, BackendCounters>();
  const rows = new Map<string, VipRow[]>();
  await inTurns([...vips.rows()], (row) => {
    if (asked.vip !== undefined && !isMeant(row, asked.vip)) return;
    const key = `${vipName(row.vip)} ${row.vip.protocol}`;
    const all = rows.get(key);
    if (all === undefined) rows.set(key, [row]);
    else all.push(row);
  });
  const names = [...rows.keys()].sort();
  return names.values().map((name) => entryOf(rows.get(name) ?? [], vips, now, carried));
}

/** The virtual IPs of this node. Throws a NetError `unavailable` that says why there are none. */
export function currentVips(state: VipState | undefined): VipReport {
  const tried = "look at the virtual IPs of this node";
  if (state === undefined) {
    const remedy = "set l4lb to auto and restart the agent";
    throw new HttpError(503, "unavailable", { tried, said: ERROR_CAUSES["l4lb-unavailable"], remedy });
  }
  const vips = state.current();
  if (vips !== undefined) return vips;
  const remedy = "ask again in a few seconds; if it stays so, `dcos-net status` says why";
  throw new HttpError(503, "unavailable", { tried, said: state.problem() ?? "the agent has just started", remedy });
}

/** Name in DNS or address, and port. */
export function vipName({ place, port }: Vip): string {
  return `${place.kind === "name" ? `${place.name}.${VIP_ZONE}` : formatIp(place.ip)}:${port}`;
}

function isMeant({ vip, service }: VipRow, text: string): boolean {
  const name = vip.place.kind === "name" ? vip.place.name : formatIp(vip.place.ip);
  const names = [name, `${name}.${VIP_ZONE}`, formatIp(service.ip)];
  return names.some((each) => each === text || `${each}:${vip.port}` === text);
}

function entryOf(
  rows: readonly VipRow[],
  vips: VipReport,
  now: number,
  carried: ReadonlyMap<string, BackendCounters>,
): VipEntry {
  const [first] = rows;
  if (first === undefined) throw new Error("a virtual IP without rows is not shown");
  const { vip, service } = first;
  return {
    vip: vipName(vip),
    protocol: vip.protocol,
    backend: rows.flatMap((row) =>
      backendsOf(row).map((each) => backendOf(each, now, carried.get(carriedKey(row, each)))),
    ),
    addresses: rows.map((row) => addressOf(row, vips)),
    scheduler: service.scheduler,
    affinity: service.affinity,
    problems: rows.flatMap(({ problems }) => problems),
  };
}

function addressOf({ vip, service, lost }: VipRow, vips: VipReport): VipAddressEntry {
  return {
    ip: formatIp(service.ip),
    ...vips.stateOf(service),
    ...(vip.place.kind === "name" && { inDns: vips.isNamed(vip.place.name, service.ip) }),
    lost,
  };
}

function backendOf(backend: VipBackend, now: number, carried: BackendCounters | undefined): VipBackendEntry {
  const { ip, port, weight, members } = backend;
  const entry = { ip: formatIp(ip), port, weight, tasks: members.map((member) => taskOf(member, now)) };
  if (carried === undefined) return entry;
  const { ip: _, port: __, ...counters } = carried;
  return { ...entry, counters };
}

/** A task behind a virtual IP, as it is shown. `now`: wall clock, milliseconds since 1970. */
export function taskOf({ fact: { body, owner, observedAt }, lost, drain }: Member, now: number): VipTaskEntry {
  const ageOf = (since: number): number => Math.max(0, Math.round((now - since) / 1000));
  return {
    task: body.id,
    name: body.name,
    owner,
    age: ageOf(observedAt),
    state: body.state,
    health: body.health,
    lost,
    ...(drain && { drain: { cause: drain.cause, age: ageOf(drain.since), isOver: drain.isOver } }),
  };
}

function countersOf(vips: VipReport): Map<string, BackendCounters> {
  return new Map(
    vips
      .counters()
      .flatMap(({ key, backends }) =>
        backends.map((each) => [`${serviceName(key)} ${backendName(each)}`, each] as const),
      ),
  );
}

function carriedKey({ service }: VipRow, backend: VipBackend): string {
  return `${serviceName(service)} ${backendName(backend)}`;
}
