import type { Level } from "../../lib/log.ts";
import type { Alias } from "../answer.ts";
import type { InternalNetworks } from "../confinement.ts";
import type { ForwardZone } from "../forward/route.ts";
import type { Name } from "../name.ts";
import type { DnsRecord } from "../record.ts";
import type { OverlayLayout } from "../record-waits.ts";
import type { SandboxEndpoint } from "../sandbox/resolver.ts";
import type { NamedContainer } from "../short-names.ts";
import type { Zone } from "../zone.ts";

/** The settings that a failover needs to restore the host's own name servers. */
export interface FailoverSettings {
  readonly state_dir: string;
  readonly run_dir: string;
  readonly dns_resolv_conf: string;
}

/** The DNS process never reads the configuration file, which may be invalid. Endpoints are `IP:PORT`. */
export interface ServerSettings {
  /** A process keeps the `node`, `workers` and `cacheBytes` that it started with, and never closes an endpoint. */
  readonly node: string;
  readonly workers: number;
  readonly cacheBytes: number;
  readonly listen: readonly string[];
  readonly aliases: readonly Alias[];
  readonly forwardZones: readonly (Omit<ForwardZone, "upstreams"> & { readonly upstreams: readonly string[] })[];
  /** The zone in which Mesos-DNS wildcards apply. */
  readonly mesosZone?: Name | undefined;
  /** Undefined if short names are disabled. */
  readonly shortNames?: ShortNameSettings | undefined;
  /** Undefined if there is no internal network. */
  readonly internal?: InternalNetworks | undefined;
  readonly failover: FailoverSettings;
  readonly logLevel: Level;
  /** The agent's process, if no other watchdog would end that process when it hangs. */
  readonly watchedAgent?: { readonly pid: number; readonly start: string } | undefined;
}

export interface ShortNameSettings {
  readonly closedOverlays: readonly string[];
  readonly dockerSocket: string;
  /** Absent in some saved tables. */
  readonly layout?: OverlayLayout;
  /** The host's search list, which containers inherit. */
  readonly searchDomains?: readonly string[];
}

/** The entries that the agent replicates to the DNS process, by table. All of them are encoded as JSON. */
export interface Entries {
  /** The local Docker containers in which to answer, by endpoint ID. */
  readonly containers: SandboxEndpoint;
  /** The containers of the cluster that have short names, by workload ID. */
  readonly endpoints: NamedContainer;
  /** Records by origin. */
  readonly records: readonly DnsRecord[];
  readonly zones: Zone;
  /** A single entry with the key {@link SETTINGS_KEY}. */
  readonly settings: ServerSettings;
}

export type TableName = keyof Entries;

export const SETTINGS_KEY = "";

/**
 * The order of transmission. A starting container waits for the first two tables. A zone that preceded its records
 * would deny their names.
 */
export const TABLE_NAMES: readonly TableName[] = ["containers", "endpoints", "records", "zones", "settings"];

export interface Table<Entry> {
  keys(): Iterable<string>;
  get(key: string): Entry | undefined;
}

export interface WritableTable<Entry> extends Table<Entry> {
  /** An undefined entry removes the key. */
  set(key: string, entry: Entry | undefined): void;
}

/** Sets an entry, or removes it if `entry` is absent. */
export interface Update<T extends TableName = TableName> {
  readonly table: T;
  readonly key: string;
  readonly entry?: Entries[T] | undefined;
}

/** Small enough that encoding or applying one batch does not delay queries. */
export const UPDATES_PER_BATCH = 200;

/** Returns a table that calls `onChange` after each change. */
export function createTable<Entry>(
  onChange: (key: string, after: Entry | undefined, before: Entry | undefined) => void = () => {},
): WritableTable<Entry> {
  const entries = new Map<string, Entry>();
  return {
    keys: () => entries.keys(),
    get: (key) => entries.get(key),
    set(key, entry) {
      const before = entries.get(key);
      if (Bun.deepEquals(before, entry)) return;
      if (entry === undefined) entries.delete(key);
      else entries.set(key, entry);
      onChange(key, entry, before);
    },
  };
}
