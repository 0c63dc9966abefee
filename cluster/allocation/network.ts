import type { Prefix } from "../../lib/address.ts";
import { OVERLAY_SECTION } from "../../lib/dcos/config.ts";
import { isObject } from "../../lib/formats/object.ts";
import type { Overlay } from "../networks/cluster.ts";
import { MAX_MTU, MIN_MTU } from "../networks/mtu.ts";
import { listOverlayRanges, readOui, readOverlays, readPool } from "../networks/network-keys.ts";
import { invalidConfigError, type ObjectFile, type Problem, readObject, Section } from "../networks/section.ts";
import { findOverlaps } from "../networks/subnet.ts";
import { isDcosConfig, readDcosConfig } from "./dcos-config.ts";
import { requireOverlaysFit } from "./overlay-entries.ts";

/** The leader's configuration, called `dcos_overlay_network` in DC/OS. */
export interface OverlayNetwork {
  readonly vtepSubnet: Prefix;
  readonly vtepSubnet6: Prefix | undefined;
  /** Lowercase OUI of the tunnel endpoints' MAC addresses, such as `70:b3:d5`. */
  readonly macOui: string;
  /** MTU of the tunnel device in bytes. Defaults to the overlay MTU. */
  readonly vtepMtu: number | undefined;
  /** In the order of the configuration. */
  readonly overlays: readonly Overlay[];
}

const NETWORK_KEYS = ["vtep_subnet", "vtep_subnet6", "vtep_mac_oui", "vtep_mtu", "overlays"] as const;

/** The DC/OS defaults. Its IPv4 ranges belong to others on the Internet. */
export const DCOS_NETWORK = {
  vtep_subnet: "44.128.0.0/20",
  vtep_subnet6: "fd01:a::/64",
  vtep_mac_oui: "70:B3:D5:00:00:00",
  overlays: [
    { name: "dcos", subnet: "9.0.0.0/8", prefix: 24 },
    { name: "dcos6", subnet6: "fd01:b::/64", prefix6: 80 },
  ],
} as const;

/** The ranges that `init` selects on a host that uses none of them. */
export const DEFAULT_NETWORK = {
  ...DCOS_NETWORK,
  vtep_subnet: "10.238.240.0/20",
  overlays: [{ ...DCOS_NETWORK.overlays[0], subnet: "10.240.0.0/12" }, DCOS_NETWORK.overlays[1]],
} as const;

/**
 * Validates a parsed `dcos_overlay_network`. In addition to the DC/OS checks, it rejects:
 * - unknown keys;
 * - ranges that overlap or are too small for one usable subnet;
 * - overlay names that are unsafe as file or device names;
 * - IPv6 overlays if `vtep_subnet6` is missing, because they would be unreachable.
 * Throws a NetError `invalid` that names `source` and lists all invalid keys. `path` is the key of `value` in `file`.
 */
export function parseOverlayNetwork(
  value: unknown,
  source = OVERLAY_SECTION,
  file?: ObjectFile,
  path = "",
): OverlayNetwork {
  if (!isObject(value)) {
    const message = `${path && `${path}: `}must be an object with vtep_subnet, vtep_mac_oui and overlays`;
    throw invalidConfigError(source, [{ key: path, message }], file);
  }
  const problems: Problem[] = [];
  const section = new Section(path, value, problems);
  section.allow(NETWORK_KEYS);
  for (const key of ["vtep_subnet", "vtep_mac_oui", "overlays"]) section.required(key);
  const vtepSubnet = readPool(section, "vtep_subnet", 4);
  const vtepSubnet6 = readPool(section, "vtep_subnet6", 6);
  const macOui = readOui(section);
  const vtepMtu = section.integer("vtep_mtu", MIN_MTU, MAX_MTU);
  const definitions = readOverlays(section) ?? [];
  if (Array.isArray(value["overlays"]) && value["overlays"].length === 0) {
    section.problem("overlays", "must list at least one overlay; to disable an overlay, set enabled: false");
  }
  const overlays = definitions.map(({ overlay }) => overlay);
  const spaces = listOverlayRanges(definitions);
  if (vtepSubnet !== undefined) spaces.push({ key: section.path("vtep_subnet"), prefix: vtepSubnet });
  if (vtepSubnet6 !== undefined) spaces.push({ key: section.path("vtep_subnet6"), prefix: vtepSubnet6 });
  problems.push(...findOverlaps(spaces));
  requireVtepSubnet6(section, overlays);
  if (problems.length > 0 || vtepSubnet === undefined || macOui === undefined)
    throw invalidConfigError(source, problems, file);
  return { vtepSubnet, vtepSubnet6, macOui, vtepMtu, overlays };
}

/**
 * Parses a file with the value of `dcos_overlay_network`, or a whole DC/OS config.yaml. Throws like {@link
 * parseOverlayNetwork}, adding line and column numbers.
 */
export function parseOverlayNetworkText(
  content: Uint8Array | string,
  source: string,
  warn: (problem: string) => void = () => {},
): OverlayNetwork {
  const file = readObject(content, source);
  const network = isDcosConfig(file.values)
    ? parseDcosConfig(file, source, warn)
    : parseOverlayNetwork(file.values, source, file);
  requireOverlaysFit(network.overlays, `use ${source}`);
  return network;
}

function parseDcosConfig(file: ObjectFile, source: string, warn: (problem: string) => void): OverlayNetwork {
  const { section = DCOS_NETWORK, isEnabled, warnings } = readDcosConfig(file, source);
  const network = parseOverlayNetwork(section, source, file, OVERLAY_SECTION);
  for (const warning of warnings) warn(warning);
  return isEnabled ? network : { ...network, overlays: network.overlays.map((each) => ({ ...each, enabled: false })) };
}

function requireVtepSubnet6(section: Section, overlays: readonly Overlay[]): void {
  const names = overlays.filter(({ v6 }) => v6 !== undefined).map(({ name }) => name);
  if (names.length > 0 && !section.has("vtep_subnet6")) {
    section.problem("vtep_subnet6", `is required, because ${names.join(", ")} has IPv6 addresses`);
  }
}
