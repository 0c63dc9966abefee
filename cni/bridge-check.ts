import type { Kernel, Link } from "../kernel/kernel.ts";
import { describeRoute } from "../kernel/netlink/encode.ts";
import { contains, equalIp, equalPrefix, formatPrefix } from "../lib/address.ts";
import { NetError } from "../lib/error.ts";
import { isFailedCheckFatal } from "./arguments.ts";
import { type BridgeConfig, readBridgeConfig } from "./bridge-config.ts";
import { findMissingGateways } from "./bridge-device.ts";
import { checkAttachmentFirewall, type FirewallRequest } from "./bridge-firewall.ts";
import { gatewayLinkName } from "./bridge-vlan.ts";
import { gatewayPrefixes } from "./container-link.ts";
import { CNI_ERROR, CniError } from "./error.ts";
import { ipamCheck } from "./ipam.ts";
import type { Call, Host } from "./protocol.ts";
import { readRuntimeRequest } from "./request.ts";
import type { Result } from "./result.ts";
import { readPrevResult } from "./result-reader.ts";
import { inSandbox, requireNetns } from "./sandbox.ts";

/**
 * Implements CHECK for the bridge plugins. Compares the ADD result with the kernel and throws on the first mismatch.
 * Ignores resources added by later plugins in the chain. `ports` lists the host ports that this plugin manages.
 */
export function checkBridge(call: Call, host: Host, ports: FirewallRequest["ports"]): void {
  const config = readBridgeConfig(call.config, readRuntimeRequest(call.config), call.args);
  const result = readPrevResult(call.config, call.version);
  if (result === undefined) throw new CniError(CNI_ERROR.invalidConfig, "required prevResult missing");
  if (isFailedCheckFatal(call.args)) {
    inSandbox(host, requireNetns(call), (container) => requireInterface(container, call));
    return;
  }
  if (config.ipam !== undefined) ipamCheck(call, host, config.ipam.type);
  const bridge = checkBridgeLink(host.kernel(), config, result);
  const containerLink = inSandbox(host, requireNetns(call), (container) =>
    checkContainerInterface(container, call, result),
  );
  if (containerLink.kind === "veth") checkHostVeth(host.kernel(), containerLink, bridge, config);
  if (config.isGateway) checkGateways(host.kernel(), config, result);
  checkAttachmentFirewall(host, { attachment: call, config, ports, result });
}

function checkBridgeLink(kernel: Kernel, config: BridgeConfig, result: Result): Link {
  const bridge = kernel.link(config.bridge);
  if (bridge === undefined) throw missingError(`bridge ${config.bridge}`);
  const recorded = result.interfaces.find(({ name, sandbox }) => name === config.bridge && sandbox === undefined);
  if (bridge.kind !== "bridge") throw mismatchError(`link ${config.bridge}`, "the link is not a bridge");
  if (recorded?.mac !== undefined && recorded.mac.toLowerCase() !== bridge.mac) {
    throw mismatchError(`bridge ${config.bridge}`, `the MAC address is ${bridge.mac}, expected ${recorded.mac}`);
  }
  if (config.promiscMode && !bridge.promiscuous)
    throw mismatchError(`bridge ${config.bridge}`, "the bridge is not promiscuous");
  return bridge;
}

function requireInterface(container: Kernel, call: Call): Link {
  const link = container.link(call.ifname);
  if (link === undefined) throw missingError(`interface ${call.ifname} in ${call.netnsPath}`);
  return link;
}

function checkContainerInterface(container: Kernel, call: Call, result: Result): Link {
  const link = requireInterface(container, call);
  const recorded = result.interfaces.find(({ name, sandbox }) => name === call.ifname && sandbox !== undefined);
  if (recorded?.sandbox !== undefined && recorded.sandbox !== call.netnsPath) {
    throw mismatchError(
      `interface ${call.ifname}`,
      `the interface was created in ${recorded.sandbox}, but CNI_NETNS is ${call.netnsPath}`,
    );
  }
  if (recorded?.mac !== undefined && recorded.mac.toLowerCase() !== link.mac) {
    throw mismatchError(`interface ${call.ifname}`, `the MAC address is ${link.mac}, expected ${recorded.mac}`);
  }
  const interfaceIps = result.ips.filter(
    ({ interface: at }) => at === undefined || result.interfaces[at]?.name === call.ifname,
  );
  checkAddressing(container, call, { ...result, ips: interfaceIps });
  return link;
}

function checkAddressing(container: Kernel, call: Call, result: Result): void {
  const addresses = container.addresses(call.ifname);
  for (const { address } of result.ips) {
    if (!addresses.some((present) => equalPrefix(present.address, address))) {
      throw missingError(`address ${formatPrefix(address)} of ${call.ifname} in ${call.netnsPath}`);
    }
  }
  const tables = new Set(result.routes.map(({ table }) => table));
  const routes = [...tables].flatMap((table) => container.routes(table === undefined ? {} : { table }));
  for (const route of result.routes) {
    // The reference plugin accepts any gateway for a default route, because a chained plugin may have changed it.
    const found = routes.some(
      (present) =>
        equalPrefix(present.dst, route.dst) &&
        (route.table === undefined || present.table === route.table) &&
        (route.dst.length === 0 ||
          route.gw === undefined ||
          (present.gateway !== undefined && equalIp(present.gateway, route.gw))),
    );
    if (!found) throw missingError(`route ${describeRoute({ dst: route.dst })} in ${call.netnsPath}`);
  }
}

function checkHostVeth(kernel: Kernel, containerLink: Link, bridge: Link, config: BridgeConfig): void {
  const hostVeth = containerLink.peer === undefined ? undefined : kernel.linkAt(containerLink.peer);
  if (hostVeth === undefined) throw missingError(`the host-side veth of ${containerLink.name}`);
  if (hostVeth.master !== bridge.index)
    throw mismatchError(`link ${hostVeth.name}`, `the link is not a port of ${config.bridge}`);
  if (config.hairpinMode && hostVeth.bridgePort?.hairpin !== true)
    throw mismatchError(`bridge port ${hostVeth.name}`, "hairpin mode is off");
  if (config.portIsolation && hostVeth.bridgePort?.isolated !== true)
    throw mismatchError(`bridge port ${hostVeth.name}`, "the port is not isolated");
}

function checkGateways(kernel: Kernel, config: BridgeConfig, result: Result): void {
  const onLinkGateways = gatewayPrefixes(result.ips).filter(({ ip }) =>
    result.ips.some(({ address }) => contains(address, ip)),
  );
  const dev = gatewayLinkName(config);
  const [gateway] = findMissingGateways(kernel, dev, onLinkGateways);
  if (gateway !== undefined) throw missingError(`gateway address ${formatPrefix(gateway)} on ${dev}`);
}

function missingError(resource: string): NetError {
  return new NetError("not-found", {
    tried: `find ${resource}`,
    reason: "the resource is missing",
    remedy: "run CNI DEL and then ADD for the container",
  });
}

function mismatchError(resource: string, reason: string): NetError {
  return new NetError("conflict", {
    tried: `check ${resource}`,
    reason,
    remedy: "run CNI DEL and then ADD for the container",
  });
}
