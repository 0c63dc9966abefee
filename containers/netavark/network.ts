import { parseObject } from "../../cni/config.ts";
import { asRangeSet } from "../../cni/request.ts";
import { formatIp, formatPrefix, networkPrefix, offsetIp, parsePrefix } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import { type ConfigObject, optional, readList } from "../../lib/formats/go-json.ts";
import { parseObjectOrEmpty, readArray } from "../../lib/formats/lenient-json.ts";
import { isObject } from "../../lib/formats/object.ts";
import { list, matching, maybe, object, prefixText, ShapeError, text, textRecord } from "../../lib/formats/shape.ts";
import type { Files } from "../../lib/storage/files.ts";
import { conflistFileName } from "../../overlay/cni-config.ts";

/** A Podman network definition (netavark's `plugin-API.md`). `fields.ts` lists the unsupported values. */
export interface PodmanNetwork {
  readonly name: string;
  readonly driver?: string;
  readonly network_interface?: string;
  readonly subnets?: readonly PodmanSubnet[] | null;
  readonly routes?: readonly PodmanRoute[] | null;
  readonly network_dns_servers?: readonly string[] | null;
  readonly ipv6_enabled?: boolean;
  readonly internal?: boolean;
  readonly dns_enabled?: boolean;
  readonly ipam_options?: Readonly<Record<string, string>> | null;
  readonly options?: Readonly<Record<string, string>> | null;
}

export interface PodmanSubnet {
  readonly subnet: string;
  readonly gateway?: string;
  readonly lease_range?: { readonly start_ip?: string; readonly end_ip?: string } | null;
}

export interface PodmanRoute {
  readonly destination: string;
  readonly gateway?: string | null;
  readonly metric?: number | null;
  readonly route_type?: string | null;
}

/** Quadlet names the network of the file NAME.network `systemd-NAME`. */
export const QUADLET_PREFIX = /^systemd-/;

/** Podman's directory for rootful network definitions. */
const PODMAN_NETWORK_DIR = "/etc/containers/networks";

/**
 * The IPAM driver in the definitions that `create` returns. With `host-local`, Podman would choose the addresses
 * without regard to the overlay's other users, such as a second Podman network.
 */
export const OWN_IPAM = "dcos";

/** Accepts the same spellings as Podman. */
export function parseFlag(text: string): boolean | undefined {
  if (/^(?:1|t|T|true|True|TRUE)$/.test(text)) return true;
  return /^(?:0|f|F|false|False|FALSE)$/.test(text) ? false : undefined;
}

export function defaultRouteFor(prefix: string): string {
  return prefix.includes(":") ? "::/0" : "0.0.0.0/0";
}

/** Returns the network's overlay name, or undefined for a local network. */
export function overlayNameOption({ options }: PodmanNetwork): string | undefined {
  return options?.["overlay"];
}

/** Returns the network's CNI configuration. For an overlay, this is the configuration that the agent wrote. */
export function buildCniConfig(
  network: PodmanNetwork,
  files: Files,
  cniDir: string,
): Readonly<Record<string, unknown>> {
  const overlay = overlayNameOption(network);
  if (overlay !== undefined) {
    const found = readOverlayConfig(files, cniDir, overlay);
    if (found !== undefined) return found;
    throw new NetError("not-found", {
      tried: `attach a container to overlay ${overlay}`,
      reason: `${cniDir}/${conflistFileName(overlay)} does not exist`,
      remedy: "run `dcos-net status` to check that the agent is running and has this overlay",
    });
  }
  const { name, network_interface: bridge, subnets, internal = false, options } = network;
  const hasExternalAccess = !internal;
  const defaultRoutes = new Set((subnets ?? []).map(({ subnet }) => defaultRouteFor(subnet)));
  return {
    cniVersion: "1.0.0",
    name,
    type: "dcos",
    bridge,
    isGateway: true,
    // The bridge may still have an address from an earlier network with the same name.
    forceAddress: true,
    hairpinMode: true,
    ipMasq: hasExternalAccess,
    ...(options?.["mtu"] === undefined ? {} : { mtu: Number(options["mtu"]) }),
    ...(options?.["isolate"] === "true" ? { portIsolation: true } : {}),
    ipam: {
      type: "host-local",
      ranges: (subnets ?? []).map(({ subnet, gateway, lease_range: range }) => [
        { subnet, gateway, rangeStart: range?.start_ip, rangeEnd: range?.end_ip },
      ]),
      routes: hasExternalAccess ? [...defaultRoutes].map((dst) => ({ dst })) : [],
    },
  };
}

/** Reads the plugin configuration that the agent wrote for an overlay. Returns undefined if it does not exist. */
export function readOverlayConfig(
  files: Files,
  cniDir: string,
  overlay: string,
): Readonly<Record<string, unknown>> | undefined {
  const bytes = files.read(`${cniDir}/${conflistFileName(overlay)}`);
  if (bytes === undefined) return undefined;
  const conflist = parseObject(new TextDecoder().decode(bytes), conflistFileName(overlay));
  const [plugin] = readArray(conflist, "plugins");
  const isManaged = isObject(conflist["dcosNet"]) && isObject(plugin);
  return isManaged ? { ...plugin, cniVersion: "1.0.0", name: conflist["name"] } : undefined;
}

export function isClosedOverlay(network: PodmanNetwork, files: Files, cniDir: string): boolean {
  const settings = buildCniConfig(network, files, cniDir)["dcosNet"];
  return isObject(settings) && settings["closed"] === true;
}

/** Converts a CNI configuration's subnets to Podman's format. */
export function toPodmanSubnets(config: Readonly<Record<string, unknown>>): PodmanSubnet[] {
  const top: ConfigObject = { at: "", fields: config };
  const ipam = optional(top, "ipam", (value, at) => ({ at, fields: value as ConfigObject["fields"] }));
  const sets = ipam === undefined ? [] : readList(ipam, "ranges", asRangeSet);
  return sets.flatMap((set) =>
    set.map(({ subnet, gateway }) => ({
      subnet: formatPrefix(subnet),
      ...(gateway === undefined ? {} : { gateway: formatIp(gateway) }),
    })),
  );
}

/** Defaults the gateway to the subnet's first host address. */
export function withGateway(subnet: PodmanSubnet): PodmanSubnet {
  if (subnet.gateway !== undefined) return subnet;
  const network = networkPrefix(parsePrefix(subnet.subnet));
  return { ...subnet, gateway: formatIp(offsetIp(network.ip, 1) ?? network.ip) };
}

const MAX_DEFINITION_BYTES = 1 << 20;
const MAX_ENTRIES = 4096;
const asOptions = maybe(textRecord(text(MAX_DEFINITION_BYTES, 0), MAX_ENTRIES));
const asRoute = object<Omit<PodmanRoute, "metric" | "route_type">>({
  destination: prefixText(),
  gateway: maybe(text(64, 0)),
});
const asDefinition = object<Pick<PodmanNetwork, "name" | "subnets" | "routes" | "options" | "ipam_options">>({
  name: matching(/^[A-Za-z0-9][\w.-]*$/, "a network name", 255),
  subnets: maybe(list(object({ subnet: prefixText() }), MAX_ENTRIES)),
  routes: maybe(list(asRoute, MAX_ENTRIES)),
  options: asOptions,
  ipam_options: asOptions,
});

/** Reads the definitions of all drivers. Like Podman, skips a file that is not a definition. */
export function readPodmanNetworks(files: Files): PodmanNetwork[] {
  const names = files.list(PODMAN_NETWORK_DIR).filter((name) => name.endsWith(".json"));
  return names.sort().flatMap((name) => {
    const bytes = files.read(`${PODMAN_NETWORK_DIR}/${name}`, MAX_DEFINITION_BYTES);
    const definition = parseObjectOrEmpty(new TextDecoder().decode(bytes));
    try {
      asDefinition(definition, name);
      return definition as unknown as PodmanNetwork;
    } catch (error) {
      if (error instanceof ShapeError) return [];
      throw error;
    }
  });
}
