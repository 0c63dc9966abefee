import type { Kernel, Link } from "../../kernel/kernel.ts";
import { HOOKS } from "../../kernel/packet-path/hooks.ts";
import { INPUT_KIND } from "../../kernel/packet-path/rules/agent-fields.ts";
import { updateSet } from "../../kernel/packet-path/rules/agent-statements.ts";
import { buildChain } from "../../kernel/packet-path/rules/commands.ts";
import { INPUT_LINK, IP_KEYWORD, OUTPUT_LINK } from "../../kernel/packet-path/rules/fields.ts";
import { addSet, type SetSpec, toKeys } from "../../kernel/packet-path/rules/sets.ts";
import { accept, drop, goto, hasState, hasStatus, inSet, is } from "../../kernel/packet-path/rules/statements.ts";
import type { Command, Rule, Table } from "../../kernel/packet-path/rules/syntax.ts";
import type { Family } from "../../lib/address.ts";
import { isPhysical } from "../../lib/net/physical-link.ts";
import { PROBE_LINK_PREFIX } from "../agent-ports.ts";
import { DOCKER_BRIDGES } from "../host/iptables-chains.ts";
import type { HostService } from "../host/opening.ts";
import { matchService } from "../host/service-match.ts";
import { type OwnForwarding, TRANSIT_TABLE } from "./record.ts";

/** The pairs of links between which the table has dropped packets in the last two minutes. */
export const DROPPED_SET: SetSpec = {
  name: "dropped",
  key: ["ifname", "ifname"],
  dynamic: { size: 64, timeoutSeconds: 120 },
};
const OWN_SET: SetSpec = { name: "own", key: ["ifname"] };
/** These bridges belong to a runtime even if they are older than the forwarding of one address family. */
const RUNTIME_BRIDGE = /^(?:docker|br-[0-9a-f]{12}$|(?:cni-)?podman|virbr)/;
/** libvirt filters the connections to its guests itself, and admits them on a routed network. */
const LIBVIRT_BRIDGES = "virbr*";
/** A name with another character cannot be written in a rule. */
const PLAIN_NAME = /^[^"\\*]+$/;

/** The links of a host, by the traffic that the host forwards for them. */
export interface TransitLinks {
  /** The bridges and tunnels of dcos-net, whose traffic the other tables filter. */
  readonly own: readonly string[];
  /** The links from which the host forwarded before. */
  readonly routed: readonly string[];
  /** The bridges that lead to other machines or were never routed. All other bridges belong to a runtime. */
  readonly hostBridges: readonly string[];
  /** From release 28, Docker protects its containers with its own rules, and no longer with the FORWARD policy. */
  readonly isDockerFiltering: boolean;
}

export function classifyLinks(
  kernel: Kernel,
  family: Family,
  forwarding: OwnForwarding,
  all: readonly Link[] = kernel.links(),
): TransitLinks {
  const links = all.filter(({ name }) => PLAIN_NAME.test(name));
  const isManaged = ({ alias }: Link): boolean => alias?.startsWith("dcos-net") === true;
  const listMasters = (isPort: (link: Link) => boolean) => new Set(links.filter(isPort).map(({ master }) => master));
  const [withContainers, withCables] = [listMasters(isManaged), listMasters(isPhysical)];
  const isOwn = (link: Link): boolean =>
    withContainers.has(link.index) || (isManaged(link) && link.kind !== "veth" && link.master === undefined);
  const own = new Set([...links.filter(isOwn).map(({ name }) => name), ...forwarding.pluginLinks]);
  const isHostBridge = ({ name, kind, index }: Link): boolean =>
    kind === "bridge" &&
    !own.has(name) &&
    (withCables.has(index) || (index <= forwarding.lastIndex && !RUNTIME_BRIDGE.test(name)));
  const listChains = (table: string) => kernel.nftables.chains(IP_KEYWORD[family], table);
  return {
    own: [...own].filter((name) => PLAIN_NAME.test(name)).sort(),
    routed: forwarding.routedLinks.filter((name) => PLAIN_NAME.test(name)),
    hostBridges: links.filter(isHostBridge).map(({ name }) => name),
    isDockerFiltering:
      listChains("filter")?.includes("DOCKER-FORWARD") === true || listChains("docker-bridges") !== undefined,
  };
}

/**
 * Returns the contents of the table that forwards only the traffic of containers and virtual machines. A runtime that
 * starts later finds forwarding enabled, so Docker does not set the FORWARD policy to DROP. The table replaces that
 * policy: other runtimes' containers can connect out, and receive only the connections to their published ports.
 */
export function buildTransitCommands(family: Family, links: TransitLinks, backends: readonly HostService[]): Command[] {
  const table: Table = { family: IP_KEYWORD[family], name: TRANSIT_TABLE };
  const { hostBridges, isDockerFiltering } = links;
  const [fromOwn, refuse] = [inSet([INPUT_LINK], OWN_SET.name), goto("refuse")];
  const rules: Rule[] = [
    [hasState("established", "related"), accept],
    [hasStatus("dnat"), accept],
    [inSet([OUTPUT_LINK], OWN_SET.name), accept],
    // The probes of direct routes use their links at once.
    ...[INPUT_LINK, OUTPUT_LINK].map((link) => [is(link, `${PROBE_LINK_PREFIX}*`), accept]),
    ...links.routed.map((name) => [is(INPUT_LINK, name), accept]),
    ...hostBridges.flatMap((name) => [
      // With br_netfilter, this hook also sees the frames that stay on a bridge.
      [is(INPUT_LINK, name), is(OUTPUT_LINK, name), accept],
      [is(INPUT_LINK, name), refuse],
      [fromOwn, is(OUTPUT_LINK, name), accept],
    ]),
    ...backends.flatMap((backend) => matchService(backend, family)).map((match) => [fromOwn, ...match, accept]),
    ...(isDockerFiltering ? [] : DOCKER_BRIDGES.map((name) => [fromOwn, is(OUTPUT_LINK, name), refuse])),
    [fromOwn, accept],
    [is(INPUT_KIND, "bridge"), accept],
    ...hostBridges.map((name) => [is(OUTPUT_LINK, name), refuse]),
    ...[LIBVIRT_BRIDGES, ...(isDockerFiltering ? DOCKER_BRIDGES : [])].map((name) => [is(OUTPUT_LINK, name), accept]),
    [refuse],
  ];
  return [
    addSet(table, OWN_SET, toKeys(links.own)),
    addSet(table, DROPPED_SET),
    // The verdict has its own rule, because a rule ends early if its set is full.
    ...buildChain(table, "refuse", [[updateSet([INPUT_LINK, OUTPUT_LINK], DROPPED_SET.name)], [drop]]),
    ...buildChain(table, "forward", rules, HOOKS.transit.forward),
  ];
}
