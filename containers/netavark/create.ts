import { bridgeName } from "../../cluster/networks/subnet.ts";
import { checkInterfaceName } from "../../cni/environment.ts";
import { hasFirewalld, openFirewalld, podmanMarkerDir } from "../../firewall/host/firewalld.ts";
import { openLinksOnly } from "../../firewall/host/opening.ts";
import { formatPrefix, overlaps, type Prefix, parsePrefix } from "../../lib/address.ts";
import { openDBus } from "../../lib/clients/dbus.ts";
import { NetError } from "../../lib/error.ts";
import { parseObjectOrEmpty } from "../../lib/formats/lenient-json.ts";
import { isObject } from "../../lib/formats/object.ts";
import { conflistFileName } from "../../overlay/cni-config.ts";
import { findFreeSubnet, findSubnetConflicts } from "../cli/cni-subnet.ts";
import { formatUnsupported, ISOLATE_MEANING, isIsolated, listUnsupported, type Unsupported } from "./fields.ts";
import type { PluginConfig, PluginHost } from "./host.ts";
import {
  OWN_IPAM,
  overlayNameOption,
  type PodmanNetwork,
  QUADLET_PREFIX,
  readOverlayConfig,
  readPodmanNetworks,
  toPodmanSubnets,
  withGateway,
} from "./network.ts";

/** Podman's default network has no file. */
const DEFAULT_NETWORK = { name: "podman", network_interface: "podman0" };

/** Completes a `podman network create` request. Throws a NetError if the request cannot be met. */
export async function createNetwork(
  app: PluginHost,
  config: PluginConfig,
  request: PodmanNetwork,
): Promise<PodmanNetwork> {
  const overlay = selectOverlay(app, config, request);
  const built =
    overlay === undefined
      ? buildLocalNetwork(app, config, request)
      : buildOverlayNetwork(app, config, request, overlay);
  const network = { ...built, ipam_options: { ...request.ipam_options, driver: OWN_IPAM } };
  const driver = request.ipam_options?.["driver"] ?? "";
  if (!["", "host-local", OWN_IPAM].includes(driver))
    reject(request, [{ field: `--ipam-driver ${driver}`, reason: "the driver allocates the addresses itself" }]);
  reject(request, listUnsupported(network));
  if (overlay !== undefined) return network;
  if (network.network_interface !== undefined) await registerBridge(app, config, network.network_interface);
  if (isIsolated(network)) app.out.note(`dcos-net: network ${network.name}: ${ISOLATE_MEANING}`);
  if (hasOverlays(app, config))
    app.out.note(
      `dcos-net: network ${network.name} is local to this host; --opt overlay=NAME selects a cluster network`,
    );
  return network;
}

/** Returns the overlay in the `overlay` option, or else the one with the network's name or its Quadlet file's name. */
function selectOverlay({ files }: PluginHost, config: PluginConfig, request: PodmanNetwork): string | undefined {
  const { name, subnets, internal, network_interface: bridge, options } = request;
  // Such a Quadlet file describes a bridge.
  const isBridge = Boolean(subnets?.length || internal || bridge || options?.["mtu"] || isIsolated(request));
  const names = isBridge ? [name] : [name, name.replace(QUADLET_PREFIX, "")];
  return overlayNameOption(request) ?? names.find((each) => readOverlayConfig(files, config.cni_dir, each));
}

function reject({ name }: PodmanNetwork, fields: readonly Unsupported[]): void {
  if (fields.length === 0) return;
  throw new NetError("unsupported", {
    tried: `create network ${name}`,
    reason: `the dcos driver does not support ${formatUnsupported(fields)}`,
    remedy: "change or omit these settings",
  });
}

function hasOverlays({ files }: PluginHost, { cni_dir: directory }: PluginConfig): boolean {
  const suffix = conflistFileName("");
  return files.list(directory).some((file) => {
    const bytes = file.endsWith(suffix) ? files.read(`${directory}/${file}`) : undefined;
    return isObject(parseObjectOrEmpty(new TextDecoder().decode(bytes))["dcosNet"]);
  });
}

function buildOverlayNetwork(
  { files }: PluginHost,
  config: PluginConfig,
  request: PodmanNetwork,
  overlay: string,
): PodmanNetwork {
  const tried = `create network ${request.name} on overlay ${overlay}`;
  const cni = readOverlayConfig(files, config.cni_dir, overlay);
  if (cni === undefined) {
    const reason =
      "this host has no such overlay, or only Docker can use it because it is flat or belongs to a project";
    throw new NetError("not-found", {
      tried,
      reason,
      remedy: "run `dcos-net overlay show` to list the overlays",
    });
  }
  const subnets = toPodmanSubnets(cni);
  const bridge = String(cni["bridge"]);
  const hasIpv6 = subnets.some(({ subnet }) => subnet.includes(":"));
  const given = request.subnets ?? [];
  const conflicts = {
    "--subnet": given.some(({ subnet }) => subnets.every((own) => own.subnet !== subnet)),
    "--gateway": given.some(({ gateway }) => gateway && subnets.every((own) => own.gateway !== gateway)),
    "--ip-range": given.some(({ lease_range: range }) => range),
    "--internal": request.internal === true,
    "--ipv6": request.ipv6_enabled === true && !hasIpv6,
    "--interface-name": (request.network_interface || bridge) !== bridge,
  };
  const flags = Object.entries(conflicts).flatMap(([flag, isConflict]) => (isConflict ? flag : []));
  if (flags.length > 0) {
    const reason = "the overlay determines the network's addresses, bridge and external access";
    throw new NetError("invalid", { tried, reason, remedy: `omit ${flags.join(" and ")}` });
  }
  return {
    ...request,
    network_interface: bridge,
    subnets,
    ipv6_enabled: hasIpv6,
    options: { ...request.options, overlay },
  };
}

function buildLocalNetwork({ files, kernel }: PluginHost, config: PluginConfig, request: PodmanNetwork): PodmanNetwork {
  const { name } = request;
  const networks = readPodmanNetworks(files).filter((other) => other.name !== name);
  const others = networks.flatMap(({ subnets }) => subnets ?? []).map(({ subnet }) => parsePrefix(subnet));
  const context = { files, kernel, cniDir: config.cni_dir, others };
  const bridge = request.network_interface || bridgeName("p", name);
  checkInterfaceName(bridge);
  // The first container would replace the other network's gateway address.
  const owner = [...networks, DEFAULT_NETWORK].find((other) => other.network_interface === bridge);
  if (owner !== undefined) {
    throw new NetError("conflict", {
      tried: `create network ${name}`,
      reason: `network ${owner.name} already uses the interface ${bridge}`,
      remedy: "choose another --interface-name",
    });
  }
  const given = (request.subnets ?? []).map(({ subnet }) => parsePrefix(subnet));
  const [problem] = findSubnetConflicts(name, given, context);
  if (problem !== undefined) {
    throw new NetError("conflict", {
      tried: `create network ${name}`,
      reason: problem,
      remedy: "choose another --subnet",
    });
  }
  const missing = given.length > 0 ? [] : [findFreeSubnet(name, context)];
  if (request.ipv6_enabled === true && !given.some(({ ip }) => ip.family === 6))
    missing.push(generateUlaSubnet(context.others));
  const subnets = [...(request.subnets ?? []), ...missing.map((subnet) => ({ subnet: formatPrefix(subnet) }))];
  return {
    ...request,
    network_interface: bridge,
    subnets: subnets.map(withGateway),
    ipv6_enabled: subnets.some(({ subnet }) => subnet.includes(":")),
  };
}

/** Returns a random unique local subnet (RFC 4193). */
function generateUlaSubnet(others: readonly Prefix[]): Prefix {
  const digits = Buffer.from(crypto.getRandomValues(new Uint8Array(7))).toString("hex");
  const subnet = parsePrefix(
    `fd${digits.slice(0, 2)}:${digits.slice(2, 6)}:${digits.slice(6, 10)}:${digits.slice(10)}::/64`,
  );
  return others.some((other) => overlaps(other, subnet)) ? generateUlaSubnet(others) : subnet;
}

/**
 * Registers the bridge with firewalld. The plugin cannot leave this to the agent, because local networks must work
 * without an agent.
 */
async function registerBridge({ files, kernel }: PluginHost, config: PluginConfig, bridge: string): Promise<void> {
  if (config.host_firewall === "off" || !hasFirewalld(kernel)) return;
  const bus = await openDBus();
  if (bus === undefined) return;
  try {
    await openFirewalld(bus, files, podmanMarkerDir(config.state_dir), openLinksOnly([bridge]), false);
  } finally {
    bus.close();
  }
}
