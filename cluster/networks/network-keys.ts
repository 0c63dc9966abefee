import type { Family, Prefix } from "../../lib/address.ts";
import type { Overlay, OverlayRange } from "./cluster.ts";
import { type FlatKeys, findFlatProblem, readFlatKeys } from "./flat.ts";
import type { Section } from "./section.ts";
import { bridgeName, checkReservedOverlap, type NamedPrefix, overlayNameProblem, validateRange } from "./subnet.ts";

export const MAX_OVERLAYS = 256;
/** Compose's rule for project names, limited to the length of a network name. */
const PROJECT_NAME = /^[a-z0-9][a-z0-9_-]{0,62}$/;
const OVERLAY_KEYS = [
  "name",
  "subnet",
  "prefix",
  "subnet6",
  "prefix6",
  "enabled",
  "isolated",
  "closed",
  "internal",
  "project",
  "gateway",
  "dynamic",
  "static",
] as const;

/** An overlay and its configuration key, such as `overlays[1]`. */
export interface Definition {
  readonly key: string;
  readonly overlay: Overlay;
}

/** Parses the `overlays` list, if present. Reports and skips overlays with invalid names. */
export function readOverlays(file: Section): Definition[] | undefined {
  const names = new Map<string, string>();
  const devices = new Map<string, string>();
  return file.sections("overlays", MAX_OVERLAYS)?.flatMap((section) => {
    section.allow(OVERLAY_KEYS);
    const name = readName(section, names, devices);
    const v4 = readRange(section, "subnet", "prefix", 4, section.has("gateway"));
    const v6 = readRange(section, "subnet6", "prefix6", 6);
    if (!section.has("subnet") && !section.has("subnet6")) section.problem("subnet", "or subnet6 is required");
    const enabled = section.flag("enabled") ?? true;
    const access = { ...readAccess(section), ...readFlatKeys(section) };
    const problem = findFlatProblem({ v4, v6, ...access });
    if (problem !== undefined) section.problem(...problem);
    return name === undefined ? [] : [{ key: section.where, overlay: { name, v4, v6, enabled, ...access } }];
  });
}

/** The properties that determine which containers and addresses an overlay's containers can reach. */
export type Access = Pick<Overlay, "isolated" | "closed" | "internal" | "project">;

/** The keys that only a closed overlay can have. */
export type ClosedKeys = Omit<Access, "isolated"> & FlatKeys;

/** Returns the keys that are set, without the optional keys that have their default value. */
export function pickClosedKeys(
  keys: { readonly [K in keyof ClosedKeys]?: Readonly<ClosedKeys[K]> | undefined },
): ClosedKeys {
  const { closed, internal, project, gateway, dynamic, static: addresses = [] } = keys;
  return {
    ...(closed && { closed }),
    ...(internal && { internal }),
    ...(project !== undefined && { project }),
    ...(gateway !== undefined && { gateway }),
    ...(dynamic !== undefined && { dynamic }),
    ...(addresses.length > 0 && { static: [...addresses] }),
  };
}

/** Returns the key of an invalid combination, and a message that is worded to follow the key. */
export function findAccessProblem({ isolated, closed, internal, project }: Access): [string, string] | undefined {
  if (project !== undefined && !PROJECT_NAME.test(project)) {
    return ["project", "must be 1 to 63 lowercase letters, digits, '_' or '-' and start with a letter or digit"];
  }
  if (isolated && closed) return ["isolated", "cannot be combined with closed, internal or project"];
  if (internal && !closed) return ["internal", "requires a closed network"];
  return project !== undefined && !closed ? ["project", "requires a closed network"] : undefined;
}

function readAccess(section: Section): Access {
  const internal = section.flag("internal");
  const project = section.text("project");
  const closed = section.flag("closed") ?? (internal === true || project !== undefined || section.has("gateway"));
  const access = { isolated: section.flag("isolated") ?? false, ...pickClosedKeys({ closed, internal, project }) };
  const problem = findAccessProblem(access);
  if (problem !== undefined) section.problem(...problem);
  return access;
}

/** Returns the overlays' address ranges with their configuration keys. */
export function listOverlayRanges(definitions: readonly Definition[]): NamedPrefix[] {
  return definitions.flatMap(({ key, overlay: { v4, v6 } }) => [
    ...(v4 === undefined ? [] : [{ key: `${key}.subnet`, prefix: v4.subnet }]),
    ...(v6 === undefined ? [] : [{ key: `${key}.subnet6`, prefix: v6.subnet }]),
  ]);
}

/** A pool of tunnel endpoints: `vtep_subnet` or `vtep_subnet6`. */
export function readPool(file: Section, key: string, family: Family): Prefix | undefined {
  const prefix = file.network(key, family);
  if (prefix === undefined) return undefined;
  const unusable = checkReservedOverlap(prefix);
  if (unusable !== undefined) file.problem(key, unusable);
  // The MAC address contains 24 bits of the IPv4 endpoint, so a pool wider than /8 would produce duplicates.
  const [widest, narrowest] = family === 4 ? [8, 30] : [0, 126];
  if (prefix.length < widest || prefix.length > narrowest) {
    file.problem(key, `must be /${widest} to /${narrowest}, not /${prefix.length}`);
  }
  return prefix;
}

/** Returns the lowercase OUI for tunnel endpoint MAC addresses, such as `70:b3:d5`. */
export function readOui(file: Section): string | undefined {
  const text = file.text("vtep_mac_oui");
  if (text === undefined) return undefined;
  const oui = /^([0-9a-f]{2}:[0-9a-f]{2}:[0-9a-f]{2}):00:00:00$/.exec(text.toLowerCase())?.[1];
  if (oui === undefined) {
    return file.problem("vtep_mac_oui", "must be three bytes and three zeros, such as 70:B3:D5:00:00:00");
  }
  // The lowest bit of the first byte marks group addresses, which no device can own (IEEE 802).
  if ((Number.parseInt(oui.slice(0, 2), 16) & 1) === 1) {
    return file.problem("vtep_mac_oui", "must not be a multicast address: make the first byte even");
  }
  return oui;
}

/** Detects duplicates with `names` (overlay name to key) and `devices` (bridge name to overlay name). */
function readName(section: Section, names: Map<string, string>, devices: Map<string, string>): string | undefined {
  section.required("name");
  const name = section.text("name");
  if (name === undefined) return undefined;
  const problem = overlayNameProblem(name);
  if (problem !== undefined) return section.problem("name", `${JSON.stringify(name)} ${problem}`);
  const existingKey = names.get(name);
  if (existingKey !== undefined) return section.problem("name", `"${name}" is already used by ${existingKey}`);
  names.set(name, section.path("name"));
  const device = bridgeName("m", name);
  const other = devices.get(device);
  if (other !== undefined) {
    return section.problem("name", `"${name}" and "${other}" would share the bridge ${device}: choose another name`);
  }
  devices.set(device, name);
  return name;
}

function readRange(
  section: Section,
  key: string,
  lengthKey: string,
  family: Family,
  isFlat = false,
): OverlayRange | undefined {
  const subnet = section.network(key, family);
  const nodeLength = section.integer(lengthKey, 0, family === 4 ? 32 : 128);
  if (section.has(key) !== section.has(lengthKey)) {
    const [missing, present] = section.has(key) ? [lengthKey, key] : [key, lengthKey];
    return section.problem(missing, `is required with ${present}`);
  }
  if (subnet === undefined || nodeLength === undefined) return undefined;
  const range = { subnet, nodeLength };
  for (const problem of validateRange(range, isFlat)) section.problem(key, problem);
  return range;
}
