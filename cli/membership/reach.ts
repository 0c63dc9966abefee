import { DEFAULT_ENCRYPTION_PORT } from "../../cluster/definition/kinds/encryption.ts";
import { checkUdpConnectivity } from "../../cluster/join/echo.ts";
import { isOnLink } from "../../cluster/membership/own-address.ts";
import { formatFirewalld } from "../../firewall/host/allow.ts";
import { parseEndpoint } from "../../gossip/endpoint.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { probe } from "../../kernel/sockets/probe.ts";
import { contains, equalIp, parseIp, parsePrefix } from "../../lib/address.ts";
import { systemClock } from "../../lib/clock.ts";
import { type ErrorCode, messageOf, NetError } from "../../lib/error.ts";

const CONNECT_LIMIT_MS = 5000;
const PRIVATE_RANGES = ["10.0.0.0/8", "100.64.0.0/10", "172.16.0.0/12", "192.168.0.0/16"].map(parsePrefix);

/** The ports that must be open between all nodes. */
export interface ClusterPorts {
  readonly gossip: number;
  readonly vxlan: number;
  /** Absent while encryption is off. */
  readonly wireguard?: number;
  /** True if the cluster requires encryption. */
  readonly isVxlanClosed?: boolean;
}

/** Tests a TCP connection to a member. On failure, throws a NetError with the likely cause and fix. */
export async function checkTcp(kernel: Kernel, endpoint: string, ports: ClusterPorts): Promise<void> {
  const { host, port } = parseEndpoint(endpoint);
  const { result } = await probe({ kernel, clock: systemClock }, parseIp(host), port, CONNECT_LIMIT_MS);
  if (result === "connected") return;
  const fail = (code: ErrorCode, reason: string, remedy: string): never => {
    throw new NetError(code, { tried: `connect to ${endpoint}`, reason, remedy });
  };
  // The host does not know yet whether the cluster encrypts.
  const allow = `${firewallRemedy(host, ports)}; with encryption, also allow UDP port ${DEFAULT_ENCRYPTION_PORT}`;
  switch (result) {
    case "ENETUNREACH":
      return fail("unavailable", `this host has no route to ${host}`, routeRemedy(kernel, host));
    case "EHOSTUNREACH":
      return isNeighborUnresolved(kernel, host)
        ? fail("unavailable", `no host answers at ${host}`, "check the address, and that the host is running")
        : fail("unavailable", "a firewall rejected the connection", allow);
    case "ECONNREFUSED":
      return fail(
        "unavailable",
        "the port is closed, or a firewall rejected the connection",
        `run \`dcos-net status\` on ${host}; if the agent is running, then ${allow}`,
      );
    case "no answer":
      return fail(
        "timeout",
        "the connection timed out; a firewall is probably dropping packets",
        isRemotePrivate(kernel, host)
          ? `if that node is behind NAT, use its public address; otherwise, ${allow}`
          : allow,
      );
    default:
      return fail("unavailable", result, "check the address");
  }
}

/** Throws a NetError if UDP is blocked. Call this after the TCP check has passed. */
export async function checkUdp(endpoint: string, ports: ClusterPorts): Promise<void> {
  let isReachable: boolean;
  try {
    isReachable = await checkUdpConnectivity(endpoint, ports.gossip);
  } catch (cause) {
    throw new NetError("busy", {
      tried: `bind UDP port ${ports.gossip} on this host`,
      reason: messageOf(cause),
      remedy: "find the process that uses the port: ss -lnup",
      cause,
    });
  }
  if (isReachable) return;
  throw new NetError("timeout", {
    tried: `reach ${endpoint} over UDP`,
    reason: "TCP works, but UDP is blocked",
    remedy: firewallRemedy(`${parseEndpoint(endpoint).host} and on this host`, ports),
  });
}

/** Returns instructions for opening the cluster ports with nftables or firewalld. */
export function firewallRemedy(host: string, { gossip, vxlan, wireguard, isVxlanClosed }: ClusterPorts): string {
  const tunnels = [...(isVxlanClosed ? [] : [vxlan]), ...(wireguard === undefined ? [] : [wireguard])];
  const rule = `meta l4proto { tcp, udp } th dport { ${[gossip, ...tunnels].join(", ")} } accept`;
  const ports = [`${gossip}/tcp`, `${gossip}/udp`, ...tunnels.map((port) => `${port}/udp`)];
  return (
    `on ${host}, allow inbound TCP and UDP port ${gossip} and UDP port ${tunnels.join(" and ")}; with nftables: ` +
    `nft 'insert rule inet filter input ${rule}'; with firewalld: ` +
    formatFirewalld(ports).join(" && ")
  );
}

/**
 * Returns true if the address is on a directly connected network and neighbor resolution failed. Any other EHOSTUNREACH
 * is attributed to a firewall reject rule.
 */
function isNeighborUnresolved(kernel: Kernel, host: string): boolean {
  const ip = parseIp(host);
  const onLinkAddress = kernel.addresses().find(({ address }) => contains(address, ip));
  return (
    onLinkAddress !== undefined && !kernel.neighbors(onLinkAddress.dev).some((neighbor) => equalIp(neighbor.ip, ip))
  );
}

function isRemotePrivate(kernel: Kernel, host: string): boolean {
  const ip = parseIp(host);
  return !isOnLink(kernel.addresses(), ip) && PRIVATE_RANGES.some((range) => contains(range, ip));
}

function routeRemedy(kernel: Kernel, host: string): string {
  const [own] = kernel.addresses().filter(({ scope, address }) => scope === "global" && address.ip.family === 4);
  if (own === undefined) return "assign an address to this host first";
  return `check the address; if ${host} is on the same network, run: ip route add ${host} dev ${own.dev}`;
}
