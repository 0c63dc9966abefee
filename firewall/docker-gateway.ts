import { HOOKS } from "../kernel/packet-path/hooks.ts";
import {
  DESTINATION_TYPE,
  destinationService,
  INPUT_LINK,
  ORIGINAL_DESTINATION,
  OUTPUT_LINK,
} from "../kernel/packet-path/rules/fields.ts";
import { serviceType } from "../kernel/packet-path/rules/sets.ts";
import {
  dnatByMap,
  drop,
  goto,
  hasState,
  hasStatus,
  inSet,
  is,
  masquerade,
} from "../kernel/packet-path/rules/statements.ts";
import type { FirewallEntry, FirewallTable } from "./commands.ts";
import { HOST_PORTS, type PortMapping, TRANSLATE_CHAIN } from "./portmap-rules.ts";

const PORT_MAPS = ["ports", "bound"];
const TO_HOST = [is(DESTINATION_TYPE, "local"), goto(TRANSLATE_CHAIN)];

/**
 * Sends the ports that Docker publishes on a container's gateway link to the container's overlay address. `links`
 * redirects Docker's proxy, which serves the IPv6 clients.
 */
export const DOCKER_PORTS: FirewallTable = {
  family: "ip",
  name: "dcos_docker_ports",
  sets: [
    ...HOST_PORTS[4].sets.filter(({ name }) => PORT_MAPS.includes(name)),
    { name: "links", key: serviceType(4), data: ["ipv4_addr", "inet_service"] },
    { name: "proxied", key: ["ipv4_addr"] },
  ],
  listChains: () => [
    ...HOST_PORTS[4].listChains().filter(({ name }) => name === TRANSLATE_CHAIN),
    { name: "prerouting", hook: HOOKS.dockerPorts.prerouting, rules: [TO_HOST] },
    {
      name: "output",
      hook: HOOKS.dockerPorts.output,
      rules: [[dnatByMap(4, destinationService(4), "links")], TO_HOST],
    },
    {
      name: "postrouting",
      hook: HOOKS.dockerProxy.postrouting,
      rules: [[hasStatus("dnat"), inSet([ORIGINAL_DESTINATION[4]], "proxied"), masquerade]],
    },
  ],
  describe: (element) =>
    PORT_MAPS.includes(element.set) ? HOST_PORTS[4].describe(element) : `gateway address ${element.key[0]}`,
};

/** Stops new connections on Docker's gateway bridge, which neither policies nor isolation cover. */
export const DOCKER_HOLD: FirewallTable = {
  family: "ip",
  name: "dcos_docker_hold",
  sets: [{ name: "bridges", key: ["ifname"] }],
  listChains: () => [
    {
      name: "prerouting",
      hook: HOOKS.gatewayHoldInbound.prerouting,
      rules: [[inSet([INPUT_LINK], "bridges"), hasState("new"), drop]],
    },
    {
      name: "postrouting",
      hook: HOOKS.gatewayHoldOutbound.postrouting,
      rules: [[inSet([OUTPUT_LINK], "bridges"), hasState("new"), drop]],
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
  // Docker's proxy can listen on more addresses than such a port, whose own clients do not need the proxy.
  const isBound = ({ hostIp }: PortMapping): boolean => hostIp?.family === 4 && hostIp.value !== 0n;
  const targets = new Map(
    mappings
      .filter((mapping) => !isBound(mapping))
      .map(({ protocol, containerPort }) => [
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
