import { formatIp, type Ip, tryParseIp } from "../lib/address.ts";
import { NetError } from "../lib/error.ts";
import { wordsOf } from "../lib/words.ts";
import { type Endpoint, tryParseUpstream } from "./endpoint.ts";
import { type ForwardZone, tryParseForwardZone } from "./forward/route.ts";
import { isUnder, type Name, parseName } from "./name.ts";
import type { CustomAlias } from "./naming.ts";
import { DEFAULT_RESOLV_CONF, type ResolvConfPlaces } from "./resolv-conf-file.ts";

/** Addresses of a list at most: a worker looks at each of its sockets in turn. */
const MAX_ADDRESSES = 15;
/** Below it operators may have names of their own, but not in these zones, which are made from facts. */
const ALIAS_ZONE = "thisdcos.directory";
const TAKEN_ZONES = ["l4lb", "mesos", "dcos", "thisnode"].map((label) => `${label}.${ALIAS_ZONE}`);

/** The settings by the names of the manual. */
interface GivenSettings {
  readonly dns_addresses: string;
  readonly dns_listen: string;
  readonly dns_device: string;
  readonly dns_port: number;
  readonly dns_workers: number;
  readonly dns_upstreams: string;
  readonly dns_forward_zones: string;
  readonly dns_cache_bytes: number;
  readonly dns_resolv_conf: string;
  readonly dns_aliases: string;
  readonly dns_public_addresses: string;
  readonly dns_cluster_id: string;
  readonly dns_search: string;
  readonly dns_notrack: "on" | "off";
  readonly state_dir: string;
}
type Key = keyof GivenSettings;

/** The settings of the DNS server, read and checked. */
export interface DnsSettings {
  /** Link that carries the addresses; empty: another program sets them up. */
  readonly device: string;
  readonly port: number;
  /** Addresses that the agent puts on the device. */
  readonly addresses: readonly Ip[];
  /** All that are served. */
  readonly listen: readonly Endpoint[];
  /** Addresses whose queries aren't tracked. */
  readonly untracked: readonly Ip[];
  readonly workers: number;
  /** Memory for the answers of others. */
  readonly cacheBytes: number;
  /** Who is asked about names that no other zone has; undefined: whom resolv.conf named before us. */
  readonly upstreams: readonly Endpoint[] | undefined;
  readonly forwardZones: readonly ForwardZone[];
  readonly custom: readonly CustomAlias[];
  /** Under which this node is reached from outside, canonical text. */
  readonly publicAddresses: readonly string[];
  /** Label of the cluster's names below `dcos.directory`. */
  readonly clusterId: string | undefined;
  /** Domains for the host's search list. */
  readonly search: readonly Name[];
  readonly resolvConf: ResolvConfPlaces & {
    /** False: the file is only read. */
    readonly isKept: boolean;
  };
}

/** Throws a NetError `invalid` that names the setting. */
export function dnsSettings(config: GivenSettings): DnsSettings {
  const addresses = addressList(config, "dns_addresses");
  const further = addressList(config, "dns_listen");
  const listen = distinct([...addresses, ...further]).map((ip) => ({ ip, port: config.dns_port }));
  if (listen.length === 0 || listen.length > MAX_ADDRESSES) {
    const said = `dns_addresses and dns_listen name ${listen.length} addresses`;
    const remedy = `name 1 to ${MAX_ADDRESSES}`;
    throw new NetError("invalid", { tried: "start the DNS server", said, remedy });
  }
  const upstreams = wordsOf(config.dns_upstreams).map((word) => upstreamOf("dns_upstreams", word));
  return {
    device: config.dns_device,
    port: config.dns_port,
    addresses,
    listen,
    untracked: config.dns_notrack === "on" ? addresses : [],
    workers: config.dns_workers === 0 ? defaultWorkers() : config.dns_workers,
    cacheBytes: config.dns_cache_bytes,
    upstreams: upstreams.length === 0 ? undefined : upstreams,
    forwardZones: config.dns_forward_zones.split(/\s+/).filter(Boolean).map(forwardZone),
    custom: wordsOf(config.dns_aliases).map(customAlias),
    publicAddresses: addressList(config, "dns_public_addresses").map(formatIp),
    clusterId: config.dns_cluster_id === "" ? undefined : nameOf("dns_cluster_id", config.dns_cluster_id),
    search: wordsOf(config.dns_search).map((word) => nameOf("dns_search", word)),
    resolvConf: {
      path: config.dns_resolv_conf || DEFAULT_RESOLV_CONF,
      backup: `${config.state_dir}/resolv.conf.before`,
      isKept: config.dns_resolv_conf !== "",
    },
  };
}

/** One for each processor but one, which is for the programs that ask. */
export function defaultWorkers(): number {
  return Math.min(8, Math.max(1, navigator.hardwareConcurrency - 1));
}

/** The IP addresses that a setting lists, each once. */
function addressList(config: GivenSettings, key: Key): Ip[] {
  const list = wordsOf(String(config[key])).map((word) => {
    const ip = tryParseIp(word);
    if (ip === undefined) throw refusal(key, word, "is no IP address", "give addresses separated by commas");
    return ip;
  });
  return distinct(list);
}

function distinct(list: readonly Ip[]): Ip[] {
  return [...new Map(list.map((ip) => [formatIp(ip), ip])).values()];
}

function upstreamOf(key: Key, word: string): Endpoint {
  const upstream = tryParseUpstream(word);
  if (upstream !== undefined) return upstream;
  throw refusal(key, word, "is no address with or without port", "give for example 10.0.0.53,[fd00::53]:5353");
}

function forwardZone(word: string): ForwardZone {
  const zone = tryParseForwardZone(word);
  if (zone !== undefined) return zone;
  const remedy = "give for example corp.example=10.0.0.54,10.0.0.55:5353";
  throw refusal("dns_forward_zones", word, "is no zone with addresses to ask", remedy);
}

function customAlias(word: string): CustomAlias {
  const key = "dns_aliases";
  const [left = "", right = ""] = word.split(/=(.*)/s);
  const [name, target] = [nameOf(key, left), nameOf(key, right)];
  const isOwn = isUnder(name, ALIAS_ZONE) && name !== ALIAS_ZONE && !TAKEN_ZONES.some((zone) => isUnder(name, zone));
  if (isOwn) return { name, target };
  const remedy = `give names below ${ALIAS_ZONE}, such as registry.component.${ALIAS_ZONE}`;
  throw refusal(key, left, "is no name that can be given away", remedy);
}

function nameOf(key: Key, word: string): Name {
  const name = parseName(word);
  if (name !== undefined && name !== "") return name;
  throw refusal(key, word, "is no name", "give names such as a.example");
}

function refusal(key: Key, word: string, problem: string, remedy: string): NetError {
  const said = `${JSON.stringify(word.slice(0, 100))} ${problem}`;
  return new NetError("invalid", { tried: `use the setting ${key}`, said, remedy });
}
