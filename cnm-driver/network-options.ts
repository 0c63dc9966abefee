import { formatIp, tryParseIp } from "../lib/address.ts";
import { NetError } from "../lib/error.ts";
import { asObject, asText, type ConfigObject } from "../lib/formats/go-json.ts";

/** The options of `docker network create -o key=value`. */
export interface NetworkOptions {
  readonly overlay: string | undefined;
  /** A cluster network, which is created if it does not exist. */
  readonly network: string | undefined;
  /** The Compose project that owns `network`. */
  readonly project: string | undefined;
  /** Bytes. */
  readonly mtu: number | undefined;
  readonly bridge: string | undefined;
  readonly isolated: boolean;
  readonly masquerade: boolean;
  /** Name prefix for container interfaces. */
  readonly ifacePrefix: string | undefined;
  /** Default host address for published ports. `0.0.0.0` overrides the engine's default with all addresses. */
  readonly hostBinding: string | undefined;
}

/** The key under which Docker passes user options. */
const GENERIC = "com.docker.network.generic";
const OVERLAY = "overlay";
const NETWORK = "network";
const PROJECT = "project";
const ISOLATED = "isolated";
const MTU = "com.docker.network.driver.mtu";
export const BRIDGE = "com.docker.network.bridge.name";
export const ICC = "com.docker.network.bridge.enable_icc";
const MASQUERADE = "com.docker.network.bridge.enable_ip_masquerade";
export const IFACE_PREFIX = "com.docker.network.container_iface_prefix";
export const HOST_BINDING = "com.docker.network.bridge.host_binding_ipv4";
const SUPPORTED_OPTIONS = [
  NETWORK,
  PROJECT,
  OVERLAY,
  ISOLATED,
  MTU,
  BRIDGE,
  ICC,
  MASQUERADE,
  IFACE_PREFIX,
  HOST_BINDING,
];
/**
 * Options that Docker's tools set. The driver ignores them, because the network's subnets already determine the address
 * families.
 */
const IGNORED_OPTIONS = ["com.docker.network.enable_ipv4", "com.docker.network.enable_ipv6"];

const INTERNAL = "com.docker.network.internal";

/**
 * Parses the driver options of CreateNetwork. If Docker's bridge driver has an equivalent option, this driver uses the
 * same option name. Throws `invalid` for an unknown option or invalid value.
 */
export function readNetworkOptions(options: ConfigObject): NetworkOptions {
  const generic = options.fields[GENERIC];
  const given = generic === undefined || generic === null ? {} : asObject(generic, GENERIC).fields;
  // A Compose override file can replace the value of an option, but cannot reliably remove the option.
  const isCleared = (key: string): boolean =>
    PROJECT in given && given[key] === "" && key !== NETWORK && key !== PROJECT;
  const userOptions = Object.fromEntries(Object.entries(given).filter(([key]) => !isCleared(key)));
  const unknown = Object.keys(userOptions).find((key) => ![...SUPPORTED_OPTIONS, ...IGNORED_OPTIONS].includes(key));
  if (unknown !== undefined)
    throw optionError(unknown, "this driver has no such option", `use one of ${SUPPORTED_OPTIONS.join(", ")}`);
  const read = (key: string) => (userOptions[key] === undefined ? undefined : asText(userOptions[key], key));
  const flag = (key: string) => readFlag(key, read(key));
  const network = readName(NETWORK, read(NETWORK));
  const project = readName(PROJECT, read(PROJECT));
  if (network !== undefined && read(OVERLAY) !== undefined)
    throw optionError(OVERLAY, `the option ${NETWORK} also selects an overlay`, "specify only one of the two options");
  if (network === undefined && project !== undefined)
    throw optionError(PROJECT, "no cluster network is specified", `add -o ${NETWORK}=NAME`);
  return {
    overlay: read(OVERLAY),
    network,
    project,
    mtu: readMtu(read(MTU)),
    bridge: readBridge(read(BRIDGE)),
    isolated: flag(ISOLATED) ?? flag(ICC) === false,
    masquerade: flag(MASQUERADE) ?? true,
    ifacePrefix: readPrefix(read(IFACE_PREFIX)),
    hostBinding: readBinding(read(HOST_BINDING)),
  };
}

/** Returns true if the network was created with `--internal`. */
export function isInternal(options: ConfigObject): boolean {
  const value = options.fields[INTERNAL];
  return value === true || value === "true";
}

/** Accepts the same values as Docker's built-in drivers (Go's strconv.ParseBool). */
function readFlag(key: string, value: string | undefined): boolean | undefined {
  if (value === undefined) return undefined;
  if (["1", "t", "T", "true", "TRUE", "True"].includes(value)) return true;
  if (["0", "f", "F", "false", "FALSE", "False"].includes(value)) return false;
  throw optionError(key, `${JSON.stringify(value.slice(0, 50))} is not a boolean`, "specify true or false");
}

/** Only makes the name safe for messages. The cluster applies its own rules when it creates a network. */
function readName(key: string, value: string | undefined): string | undefined {
  if (value === undefined || /^[\w.-]{1,255}$/.test(value)) return value;
  throw optionError(key, `${JSON.stringify(value.slice(0, 50))} is not a valid name`, "use letters, digits, _ and -");
}

function readMtu(value: string | undefined): number | undefined {
  if (value === undefined || value === "0") return undefined;
  const mtu = /^\d{1,5}$/.test(value) ? Number(value) : 0;
  if (mtu >= 68 && mtu <= 65535) return mtu;
  throw optionError(
    MTU,
    `${JSON.stringify(value.slice(0, 50))} is not a valid MTU`,
    "specify a value from 68 to 65535",
  );
}

function readBridge(value: string | undefined): string | undefined {
  if (value === undefined || (/^[\w.-]{1,15}$/.test(value) && !/^\.{1,2}$/.test(value))) return value;
  throw optionError(
    BRIDGE,
    `${JSON.stringify(value.slice(0, 50))} is not a valid interface name`,
    "use 1 to 15 letters and digits",
  );
}

/** Leaves room for Docker's numeric suffix within the 15-character limit on interface names. */
function readPrefix(value: string | undefined): string | undefined {
  if (value === undefined || /^[A-Za-z][\w.-]{0,11}$/.test(value)) return value;
  throw optionError(
    IFACE_PREFIX,
    `${JSON.stringify(value.slice(0, 50))} is not a valid interface name prefix`,
    "use 1 to 12 letters",
  );
}

function readBinding(value: string | undefined): string | undefined {
  const ip = value === undefined ? undefined : tryParseIp(value);
  if (value === undefined) return undefined;
  if (ip?.family === 4) return formatIp(ip);
  throw optionError(
    HOST_BINDING,
    `${JSON.stringify(value.slice(0, 50))} is not an IPv4 address`,
    "specify one of this host's addresses",
  );
}

function optionError(key: string, reason: string, remedy: string): NetError {
  return new NetError("invalid", {
    tried: `use driver option ${JSON.stringify(key.slice(0, 100))}`,
    reason,
    remedy,
  });
}
