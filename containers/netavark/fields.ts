import { hasUncheckedFields } from "../../history/migrations/podman.ts";
import { contains, type Prefix, tryParseIp, tryParsePrefix } from "../../lib/address.ts";
import { isObject } from "../../lib/formats/object.ts";
import { overlayNameOption, type PodmanNetwork, type PodmanRoute, parseFlag } from "./network.ts";

/** A part of a network definition that the driver cannot apply. */
export interface Unsupported {
  /** The field as the user writes it. */
  readonly field: string;
  readonly reason: string;
}

export const ISOLATE_MEANING =
  "isolate=true blocks traffic between the network's own containers; unlike with Podman's bridge driver, it does not separate the network from other networks";

const MAX_METRIC = 2 ** 32 - 1;

const isInteger = (text: string, min: number, max: number) =>
  /^\d{1,10}$/.test(text) && Number(text) >= min && Number(text) <= max;

/** The supported keys of `podman network create --opt`. */
const OPTIONS: Readonly<Record<string, readonly [expected: string, isValid: (value: string) => boolean]>> = {
  overlay: ["the name of an overlay", (value) => value !== ""],
  mtu: ["a size in bytes, such as 1450", (value) => value === "0" || isInteger(value, 68, 65_535)],
  metric: [`a number up to ${MAX_METRIC}`, (value) => isInteger(value, 0, MAX_METRIC)],
  no_default_route: ["true or false", (value) => parseFlag(value) !== undefined],
  isolate: ["true or false", (value) => value === "true" || value === "false"],
  mode: ["managed", (value) => value === "managed"],
};

/** The options that only Podman's bridge driver implements. */
const BRIDGE_OPTIONS = new Set(["vlan", "vrf", "outbound_addr4", "outbound_addr6"]);

/** The fields that Podman itself uses, and the fields that this file and `create.ts` check. */
const KNOWN_FIELDS = new Set([
  ...["name", "id", "driver", "created", "labels", "network_interface", "subnets", "routes", "ipv6_enabled"],
  ...["internal", "dns_enabled", "network_dns_servers", "options", "ipam_options"],
]);

/**
 * Lists the fields that have no effect. `create` rejects them. A stored network can still have some, because earlier
 * releases accepted them, and because `podman network update` does not call the driver.
 */
export function listUnsupported(network: PodmanNetwork): Unsupported[] {
  const unknown = Object.entries(network).filter(([key, value]) => !KNOWN_FIELDS.has(key) && isSet(value));
  return [
    ...unknown.map(([field]) => ({ field, reason: "the driver does not know this field" })),
    ...checkOptions(network),
    ...checkIpam(network),
    ...checkRoutes(network),
    ...(isSet(network.network_dns_servers)
      ? [{ field: "--dns", reason: "the node's DNS server has the same upstream servers for all networks" }]
      : []),
  ];
}

/** Lists the unsupported keys of `--network NAME:KEY=VALUE`, which are all keys that Podman does not parse itself. */
export function listContainerOptions(options: PodmanNetwork["options"]): Unsupported[] {
  return Object.keys(options ?? {}).map((field) => ({ field, reason: "the driver has no options for a container" }));
}

export function formatUnsupported(fields: readonly Unsupported[]): string {
  return fields.map(({ field, reason }) => `${field} (${reason})`).join(", ");
}

export function isIsolated(network: PodmanNetwork): boolean {
  return network.options?.["isolate"] === "true" && overlayNameOption(network) === undefined;
}

function isSet(value: unknown): boolean {
  return Array.isArray(value) || isObject(value) ? Object.keys(value).length > 0 : Boolean(value);
}

function* checkOptions(network: PodmanNetwork): Generator<Unsupported> {
  const isOverlay = overlayNameOption(network) !== undefined;
  for (const [key, value] of Object.entries(network.options ?? {})) {
    const field = `--opt ${key}=${value}`;
    const [expected, isValid] = (Object.hasOwn(OPTIONS, key) && OPTIONS[key]) || [];
    if (BRIDGE_OPTIONS.has(key)) yield { field, reason: "only Podman's bridge driver has this option" };
    else if (isValid === undefined)
      yield { field, reason: `unknown option ${key}; the options are ${Object.keys(OPTIONS).join(", ")}` };
    else if (!isValid(value)) yield { field, reason: `the value must be ${expected}` };
    else if (isOverlay && key === "mtu" && value !== "0") yield { field, reason: "the overlay determines the MTU" };
    else if (isOverlay && key === "isolate" && value === "true")
      yield { field, reason: "on an overlay, use a closed network or a policy instead" };
  }
}

function* checkIpam({ ipam_options: options }: PodmanNetwork): Generator<Unsupported> {
  for (const key of Object.keys(options ?? {}))
    if (key !== "driver") yield { field: `IPAM option ${key}`, reason: "the driver has no IPAM options" };
}

function* checkRoutes(network: PodmanNetwork): Generator<Unsupported> {
  const subnets = (network.subnets ?? []).flatMap(({ subnet }) => tryParsePrefix(subnet) ?? []);
  for (const route of network.routes ?? []) {
    const reason = hasUncheckedFields(network)
      ? "recreate the network to apply its routes"
      : findRouteProblem(route, subnets);
    if (reason !== undefined) yield { field: `--route ${route.destination}`, reason };
  }
}

function findRouteProblem(route: PodmanRoute, subnets: readonly Prefix[]): string | undefined {
  if ((route.route_type || "unicast") !== "unicast") return "the driver adds only unicast routes";
  const gateway = tryParseIp(route.gateway ?? "");
  if (gateway === undefined || gateway.family !== tryParsePrefix(route.destination)?.ip.family)
    return "the route needs a gateway of the destination's address family";
  return subnets.some((subnet) => contains(subnet, gateway)) ? undefined : "the gateway is outside the subnets";
}
