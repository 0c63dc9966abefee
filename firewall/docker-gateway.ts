import type { FirewallEntry, FirewallTable } from "./commands.ts";
import { HOST_PORTS, type PortMapping } from "./portmap-rules.ts";

const PORT_MAPS = ["ports", "bound"];
const TO_HOST = "fib daddr type local goto translate";

/**
 * Sends the ports that Docker publishes on a container's gateway link to the container's overlay address. The chains
 * precede Docker's translation (-100). `links` redirects Docker's proxy, which serves the IPv6 clients.
 */
export const DOCKER_PORTS: FirewallTable = {
  family: "ip",
  name: "dcos_docker_ports",
  since: "0.4.0",
  sets: [
    ...HOST_PORTS[4].sets.filter(({ name }) => PORT_MAPS.includes(name)),
    { name: "links", kind: "map", type: "ipv4_addr . inet_proto . inet_service : ipv4_addr . inet_service" },
    { name: "proxied", kind: "set", type: "ipv4_addr" },
  ],
  chains: [
    ...HOST_PORTS[4].chains.filter(({ name }) => name === "translate"),
    { name: "prerouting", hook: "type nat hook prerouting priority -101;", rules: [TO_HOST] },
    {
      name: "output",
      hook: "type nat hook output priority -101;",
      rules: ["dnat ip to ip daddr . meta l4proto . th dport map @links", TO_HOST],
    },
    {
      name: "postrouting",
      hook: "type nat hook postrouting priority 99;",
      rules: ["ct status dnat ct original ip daddr @proxied masquerade"],
    },
  ],
  describe: (element) =>
    PORT_MAPS.includes(element.set) ? HOST_PORTS[4].describe(element) : `gateway address ${element.key[0]}`,
};

/** Stops new connections on Docker's gateway bridge, which neither policies nor isolation cover. */
export const DOCKER_HOLD: FirewallTable = {
  family: "ip",
  name: "dcos_docker_hold",
  since: "0.4.0",
  sets: [{ name: "bridges", kind: "set", type: "ifname" }],
  chains: [
    {
      name: "prerouting",
      hook: "type filter hook prerouting priority -150;",
      rules: ["iifname @bridges ct state new drop"],
    },
    {
      name: "postrouting",
      hook: "type filter hook postrouting priority 0;",
      rules: ["oifname @bridges ct state new drop"],
    },
  ],
  describe: ({ key }) => `the block of ${key[0]}`,
};

/** `hostPorts` is the container's entry in the IPv4 host port table. It is absent if all ports are IPv6 ports. */
export function buildDockerPortsEntry(
  owner: FirewallEntry["owner"],
  linkAddress: string,
  address: string,
  mappings: readonly PortMapping[],
  hostPorts: FirewallEntry | undefined,
): FirewallEntry {
  const targets = new Map(
    mappings.map(({ protocol, containerPort }) => [
      `${protocol} ${containerPort}`,
      { protocol, port: String(containerPort) },
    ]),
  );
  return {
    table: DOCKER_PORTS,
    owner,
    chains: [],
    elements: [
      ...(hostPorts?.elements ?? []).filter(({ set }) => PORT_MAPS.includes(set)),
      ...targets
        .values()
        .map(({ protocol, port }) => ({ set: "links", key: [linkAddress, protocol, port], data: [address, port] })),
      { set: "proxied", key: [linkAddress], data: [] },
    ],
    addresses: [address, linkAddress],
    conflicts: [],
  };
}
