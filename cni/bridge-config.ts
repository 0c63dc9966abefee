import type { Prefix } from "../lib/address.ts";
import {
  asAbsolutePath,
  asFlag,
  asInteger,
  asKeyword,
  asMac,
  asObject,
  asPrefix,
  asText,
  type ConfigObject,
  child,
  field,
  optional,
  readList,
  required,
} from "../lib/formats/go-json.ts";
import type { Parser } from "../lib/formats/shape.ts";
import type { NetworkGuard } from "../lib/net/network-guard.ts";
import { parseArguments } from "./arguments.ts";
import { checkInterfaceName } from "./environment.ts";
import { CNI_ERROR, CniError } from "./error.ts";
import type { RuntimeRequest } from "./request.ts";
import type { ResultDns } from "./result.ts";
import { asDns } from "./result-dns.ts";

/** Bridge plugin configuration: the reference plugin's keys (cni.dev, "bridge") plus `ipMasqExclude`. */
export interface BridgeConfig {
  /** Name of the bridge; created when missing. */
  readonly bridge: string;
  /** Assigns the gateway address to the bridge and enables IP forwarding. */
  readonly isGateway: boolean;
  /** Adds a default route via the gateway in the container. Implies isGateway. */
  readonly isDefaultGateway: boolean;
  /** Replaces a conflicting bridge address instead of failing. */
  readonly forceAddress: boolean;
  readonly ipMasq: boolean;
  /** dcos-net extension: destinations that are exempt from ipMasq, such as other overlays. */
  readonly ipMasqExclude: readonly Prefix[];
  /** Defaults to the bridge's MTU, which is the kernel default for a new bridge. */
  readonly mtu: number | undefined;
  readonly hairpinMode: boolean;
  readonly promiscMode: boolean;
  /** 0 disables VLAN tagging. */
  readonly vlan: number;
  readonly vlanTrunk: readonly number[];
  readonly preserveDefaultVlan: boolean;
  readonly macspoofchk: boolean;
  readonly enabledad: boolean;
  readonly disableContainerInterface: boolean;
  readonly portIsolation: boolean;
  /** MAC address of the container interface. Generated if undefined. */
  readonly mac: string | undefined;
  /** If undefined, the attachment is layer 2 only. */
  readonly ipam: { readonly type: string; readonly section: ConfigObject } | undefined;
  /** Overrides the IPAM plugin's DNS settings if any key is present, even with an empty list. */
  readonly dns: ResultDns | undefined;
  /** dcos-net extension: set by the agent for overlays that are isolated, closed or under policy. */
  readonly guard?: NetworkGuard;
  /** dcos-net extension: set by the agent if the flow cache needs a clsact qdisc on the host-side veth. */
  readonly clsact?: true;
}

const asMtu = asInteger(0, 65535);
const asVlan = asInteger(0, 4094);
const asTrunkVlan = asInteger(1, 4094);

/** Parses and validates the entire configuration. `args` is CNI_ARGS. Throws `invalid` or a CniError. */
export function readBridgeConfig(config: ConfigObject, request: RuntimeRequest, args: string): BridgeConfig {
  const flag = (key: string) => optional(config, key, asFlag) ?? false;
  const bridge = optional(config, "bridge", asText) ?? "cni0";
  checkBridgeName(bridge);
  // Accept both backend names that the reference plugin accepts, although masquerading always uses nftables.
  optional(config, "ipMasqBackend", asKeyword(["iptables", "nftables"]));
  const isDefaultGateway = flag("isDefaultGateway");
  const mac = request.mac ?? parseMac(parseArguments(args, ["MAC", "IP", "GATEWAY"]).get("MAC"));
  const guard = readGuard(config);
  const parsed: BridgeConfig = {
    bridge,
    isGateway: isDefaultGateway || flag("isGateway"),
    isDefaultGateway,
    forceAddress: flag("forceAddress"),
    ipMasq: flag("ipMasq"),
    ipMasqExclude: readList(config, "ipMasqExclude", asPrefix),
    mtu: optional(config, "mtu", asMtu) || undefined,
    hairpinMode: flag("hairpinMode"),
    promiscMode: flag("promiscMode"),
    vlan: optional(config, "vlan", asVlan) ?? 0,
    vlanTrunk: readList(config, "vlanTrunk", asTrunk).flat(),
    preserveDefaultVlan: optional(config, "preserveDefaultVlan", asFlag) ?? true,
    macspoofchk: flag("macspoofchk"),
    enabledad: flag("enabledad"),
    disableContainerInterface: flag("disableContainerInterface"),
    portIsolation: flag("portIsolation"),
    mac,
    ipam: readIpam(config),
    dns: readDns(config),
    ...(guard && { guard }),
    ...(optional(child(config, "dcosNet"), "clsact", asFlag) && { clsact: true }),
  };
  rejectConflictingOptions(parsed);
  return parsed;
}

export function readGuard(config: ConfigObject): NetworkGuard | undefined {
  const section = optional(child(config, "dcosNet"), "guard", asObject);
  if (section === undefined) return undefined;
  const identities = optional(section, "identities", asObject);
  return {
    ...(identities && {
      identities: { table: required(identities, "table", asText), pidFile: required(identities, "pidFile", asText) },
    }),
    tables: readList(section, "tables", asText),
    source: optional(section, "source", asAbsolutePath),
    bindAddresses: optional(section, "bindAddresses", asFlag) ?? false,
    bridgeNetfilter: optional(section, "bridgeNetfilter", asFlag) ?? false,
  };
}

function rejectConflictingOptions(config: BridgeConfig): void {
  if (config.hairpinMode && config.promiscMode) {
    throw new CniError(CNI_ERROR.invalidConfig, "cannot set hairpin mode and promiscuous mode at the same time.");
  }
  if (config.disableContainerInterface && config.ipam !== undefined) {
    throw new CniError(CNI_ERROR.invalidConfig, "cannot use IPAM when DisableContainerInterface flag is set");
  }
}

function checkBridgeName(name: string): void {
  try {
    checkInterfaceName(name);
  } catch (cause) {
    if (!(cause instanceof CniError)) throw cause;
    throw new CniError(CNI_ERROR.invalidConfig, `bridge: ${cause.message}`, cause.details);
  }
}

/** As in the reference plugin, an `ipam` object without a type disables IPAM. */
function readIpam(config: ConfigObject): BridgeConfig["ipam"] {
  const section = optional(config, "ipam", asObject);
  const type = section === undefined ? undefined : optional(section, "type", asText);
  return section === undefined || type === undefined ? undefined : { type, section };
}

/** Accepts `{id}`, `{minID, maxID}` or an object with all three keys. */
const asTrunk: Parser<readonly number[]> = (value, at) => {
  const trunk = asObject(value, at);
  const id = optional(trunk, "id", asTrunkVlan);
  const single = id === undefined ? [] : [id];
  if (id !== undefined && ["minID", "maxID"].every((key) => field(trunk, key) === undefined)) return single;
  const minId = required(trunk, "minID", asTrunkVlan);
  const maxId = required(trunk, "maxID", asInteger(minId, 4094));
  const range = Array.from({ length: maxId - minId + 1 }, (_, index) => minId + index);
  return [...single, ...range.filter((vlan) => vlan !== id)];
};

function parseMac(text: string | undefined): string | undefined {
  return text === undefined || text === "" ? undefined : asMac(text, "CNI_ARGS MAC");
}

function readDns(config: ConfigObject): ResultDns | undefined {
  const dns = optional(config, "dns", asDns);
  return dns === undefined || Object.values(dns).every((value) => value === undefined) ? undefined : dns;
}
