import { equalIp, formatIp, type Ip, tryParseIp } from "../lib/address.ts";
import { type ProfileSetting, profileOf } from "../lib/dcos/profile.ts";
import { NetError } from "../lib/error.ts";
import { splitWords } from "../lib/text/words.ts";
import { type Endpoint, tryParseUpstream } from "./endpoint.ts";
import { type ForwardZone, tryParseForwardZone } from "./forward/route.ts";
import { isUnder, type Name, parseName } from "./name.ts";
import type { CustomAlias } from "./naming.ts";
import { backupPathIn, DEFAULT_RESOLV_CONF, type ResolvConfPaths } from "./resolv-conf-file.ts";

export const CACHE_BYTES = 64 << 20;

/** Listen addresses are limited because each worker polls all of its sockets. */
const MAX_ADDRESSES = 15;
/** Custom aliases must be under this domain, but outside the zones generated from facts. */
const ALIAS_ZONE = "thisdcos.directory";
const RESERVED_ZONES = ["l4lb", "mesos", "dcos", "thisnode"].map((label) => `${label}.${ALIAS_ZONE}`);

/** The raw settings, named as in the configuration file. */
interface RawSettings extends Partial<ProfileSetting> {
  readonly dns_addresses: string;
  readonly dns_listen: string;
  readonly dns_listen_interface: string;
  readonly dns_listen_exclude: string;
  readonly dns_device: string;
  readonly dns_port: number;
  readonly dns_workers: number;
  readonly dns_upstreams: string;
  readonly dns_forward_zones: string;
  readonly dns_resolv_conf: string;
  readonly dns_aliases: string;
  readonly dns_public_addresses: string;
  readonly dns_cluster_id: string;
  readonly dns_search: string;
  readonly dns_notrack: "on" | "off";
  readonly state_dir: string;
}
type Key = Exclude<keyof RawSettings, keyof ProfileSetting>;

/** Parsed and validated DNS settings. */
export interface DnsSettings {
  /** Name of the DNS interface, or empty if another program configures the addresses. */
  readonly device: string;
  readonly port: number;
  /** Addresses that the agent puts on the device. */
  readonly addresses: readonly Ip[];
  /** The configured listen endpoints. */
  readonly listen: readonly Endpoint[];
  /** The interface on whose addresses the server also listens: a name, `*` for all, or empty for none. */
  readonly listenInterface: string;
  /** Addresses on which the server never listens. */
  readonly excluded: readonly Ip[];
  /** Addresses exempt from connection tracking. */
  readonly untracked: readonly Ip[];
  /** True if the server must not access nftables. */
  readonly avoidsNftables?: boolean;
  readonly workers: number;
  /** Capacity of the response cache. */
  readonly cacheBytes: number;
  /** Default upstreams. If undefined, they come from the original resolv.conf. */
  readonly upstreams: readonly Endpoint[] | undefined;
  readonly forwardZones: readonly ForwardZone[];
  /** Zones in which the reverse names of nodes are forwarded instead of served. */
  readonly forwardedNodeZones: readonly Name[];
  readonly custom: readonly CustomAlias[];
  /** This node's public addresses, in canonical form. */
  readonly publicAddresses: readonly string[];
  /** The cluster's label under `dcos.directory`. */
  readonly clusterId: string | undefined;
  /** Domains for the host's search list. */
  readonly search: readonly Name[];
  readonly resolvConf: ResolvConfPaths & {
    /** If false, the file is never written. */
    readonly isEnabled: boolean;
  };
}

/** Throws a NetError `invalid` that names the setting. */
export function parseDnsSettings(config: RawSettings): DnsSettings {
  const addresses = parseAddressList(config, "dns_addresses");
  const extraAddresses = parseAddressList(config, "dns_listen");
  const excluded = parseAddressList(config, "dns_listen_exclude");
  const listen = distinct([...addresses, ...extraAddresses])
    .filter((ip) => !excluded.some((each) => equalIp(each, ip)))
    .map((ip) => ({ ip, port: config.dns_port }));
  if (listen.length === 0 || listen.length > MAX_ADDRESSES) {
    const reason = `dns_addresses and dns_listen contain ${listen.length} addresses${excluded.length > 0 ? " that are not excluded" : ""}`;
    const remedy = `specify 1 to ${MAX_ADDRESSES} addresses in total`;
    throw new NetError("invalid", { tried: "start the DNS server", reason, remedy });
  }
  const upstreams = splitWords(config.dns_upstreams).map((word) => parseUpstream("dns_upstreams", word));
  const forwardZones = config.dns_forward_zones.split(/\s+/).filter(Boolean).map(parseForwardZone);
  return {
    device: config.dns_device,
    port: config.dns_port,
    addresses,
    listen,
    listenInterface: config.dns_listen_interface,
    excluded,
    untracked: config.dns_notrack === "on" ? addresses : [],
    ...(!profileOf(config).nftables && { avoidsNftables: true }),
    workers: config.dns_workers === 0 ? defaultWorkers() : config.dns_workers,
    cacheBytes: CACHE_BYTES,
    upstreams: upstreams.length === 0 ? undefined : upstreams,
    forwardZones,
    // DC/OS forwarded these queries, and services such as HDFS and Kerberos depend on the site's names for the hosts.
    forwardedNodeZones: profileOf(config).hasDcosServices ? ["arpa"] : forwardZones.map(({ zone }) => zone),
    custom: splitWords(config.dns_aliases).map(parseCustomAlias),
    publicAddresses: parseAddressList(config, "dns_public_addresses").map(formatIp),
    clusterId: config.dns_cluster_id === "" ? undefined : parseDomainName("dns_cluster_id", config.dns_cluster_id),
    search: splitWords(config.dns_search).map((word) => parseDomainName("dns_search", word)),
    resolvConf: {
      path: config.dns_resolv_conf || DEFAULT_RESOLV_CONF,
      backup: backupPathIn(config.state_dir),
      isEnabled: config.dns_resolv_conf !== "",
    },
  };
}

/** Returns one worker per CPU, up to eight, leaving one CPU for clients. */
export function defaultWorkers(): number {
  return Math.min(8, Math.max(1, navigator.hardwareConcurrency - 1));
}

/** Parses a list of IP addresses and removes duplicates. */
function parseAddressList(config: RawSettings, key: Key): Ip[] {
  const list = splitWords(String(config[key])).map((word) => {
    const ip = tryParseIp(word);
    if (ip === undefined) throw settingError(key, word, "is not an IP address", "specify comma-separated addresses");
    return ip;
  });
  return distinct(list);
}

function distinct(list: readonly Ip[]): Ip[] {
  return [...new Map(list.map((ip) => [formatIp(ip), ip])).values()];
}

function parseUpstream(key: Key, word: string): Endpoint {
  const upstream = tryParseUpstream(word);
  if (upstream !== undefined) return upstream;
  throw settingError(
    key,
    word,
    "is not an IP address with an optional port",
    "use a value such as 10.0.0.53,[fd00::53]:5353",
  );
}

function parseForwardZone(word: string): ForwardZone {
  const zone = tryParseForwardZone(word);
  if (zone !== undefined) return zone;
  const remedy = "use a value such as corp.example=10.0.0.54,10.0.0.55:5353";
  throw settingError("dns_forward_zones", word, "is not a valid forward zone", remedy);
}

function parseCustomAlias(word: string): CustomAlias {
  const key = "dns_aliases";
  const [left = "", right = ""] = word.split(/=(.*)/s);
  const [name, target] = [parseDomainName(key, left), parseDomainName(key, right)];
  const isAllowed =
    isUnder(name, ALIAS_ZONE) && name !== ALIAS_ZONE && !RESERVED_ZONES.some((zone) => isUnder(name, zone));
  if (isAllowed) return { name, target };
  const remedy = `use an unreserved name under ${ALIAS_ZONE}, such as registry.component.${ALIAS_ZONE}`;
  throw settingError(key, left, "is not allowed as an alias", remedy);
}

function parseDomainName(key: Key, word: string): Name {
  const name = parseName(word);
  if (name !== undefined && name !== "") return name;
  throw settingError(key, word, "is not a valid domain name", "use a name such as a.example");
}

function settingError(key: Key, word: string, problem: string, remedy: string): NetError {
  const reason = `${JSON.stringify(word.slice(0, 100))} ${problem}`;
  return new NetError("invalid", { tried: `use the setting ${key}`, reason, remedy });
}
