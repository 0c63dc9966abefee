import { quoteWord } from "../../lib/text/shell.ts";
import { OWN_ZONE } from "./firewalld.ts";

// Builds the commands that findings, `trace` and `preflight` suggest for another program's firewall. The operator may
// have blocked any other traffic on purpose, so commands exist only for the traffic in `RequiredTraffic`.

/** The traffic without which dcos-net does not work. A link name may end in `*`. */
export type RequiredTraffic =
  /** The tunnel, gossip or the layer 7 load balancer. */
  | { readonly type: "port"; readonly protocols: readonly ("tcp" | "udp")[]; readonly port: number }
  /** Queries to this node's DNS server, or its responses. */
  | { readonly type: "dns"; readonly links: readonly string[]; readonly port: number; readonly isResponse: boolean }
  /** A connection from containers to a service of the host. Only the operator knows whether it is wanted. */
  | { readonly type: "service"; readonly link: string; readonly protocol: "tcp" | "udp"; readonly port: number }
  /** Forwarding from one of the overlay bridges and tunnels to another. */
  | { readonly type: "containers"; readonly links: readonly string[] };

export type FirewallProgram = "firewalld" | "ufw" | "iptables" | "iptables-legacy" | "nftables";

/** The place at which a firewall drops the traffic. */
export interface Obstacle {
  readonly program: FirewallProgram;
  readonly family: string;
  readonly table: string;
  readonly chain: string;
  readonly isOutgoing: boolean;
  /** The new rule goes directly before the dropping rule or policy, so that the chain's earlier rules still apply. */
  readonly position: { readonly beforeHandle: number } | "end" | "start";
}

interface Match {
  readonly incoming?: string;
  readonly outgoing?: string;
  readonly protocol?: "tcp" | "udp";
  readonly side?: "sport" | "dport";
  readonly port?: number;
}

/** Names that are safe in a command without quoting, for both the shell and nft. */
const PLAIN_NAME = /^[A-Za-z_][\w./-]*$/;
const CATCH_ALL = /^(?:counter |log(?: prefix "[^"]*")? )*(?:drop|reject|xt target "?REJECT)\b/;
/** The chain in which firewalld applies a zone's target, or the rich rules that follow the zone's open ports. */
const ZONE_CHAIN = /^filter_IN_(.+?)(?:_post)?$/;
const TUNNEL = /^(?:vtep|dcos-wg)/;

export function hasPlainNames({ table, chain }: Pick<Obstacle, "table" | "chain">): boolean {
  return PLAIN_NAME.test(table) && PLAIN_NAME.test(chain);
}

/**
 * Returns true if the traffic may get an exception from a rule. A rule that selects particular containers or ports
 * expresses the operator's intent, unlike a chain's policy (which has no handle) or its final rule.
 */
export function mayOverride(
  { type }: Pick<RequiredTraffic, "type">,
  { handle, text = "" }: { readonly handle?: number | undefined; readonly text?: string | undefined },
): boolean {
  if (type === "port" || handle === undefined || CATCH_ALL.test(text)) return true;
  return type === "dns" && text !== "" && !/\b[sd]addr\b/.test(text);
}

/** `handle` is undefined for a chain's policy. */
export function placeBefore(handle: number | undefined): Obstacle["position"] {
  return handle === undefined ? "end" : { beforeHandle: handle };
}

/** Returns the end of a remedy. Only firewalld and ufw save their changes. */
export function formatSaveHint(program: FirewallProgram): string {
  return program === "firewalld" || program === "ufw" ? "" : "; also update the firewall's configuration file";
}

/** Returns no command if the firewall cannot allow the traffic without allowing more. */
export function buildAllowCommands(obstacle: Obstacle, traffic: RequiredTraffic): string[] {
  const { program, isOutgoing, position } = obstacle;
  if (!hasPlainNames(obstacle)) return [];
  const matches = listMatches(traffic, isOutgoing);
  const zone = ZONE_CHAIN.exec(obstacle.chain)?.[1];
  switch (program) {
    case "firewalld":
      // A zone would admit its interfaces to all services or destinations.
      if (isOutgoing || !(traffic.type === "port" || (traffic.type === "service" && zone === OWN_ZONE.name))) return [];
      return formatFirewalld(
        matches.map(({ port, protocol }) => `${port}/${protocol}`),
        zone,
      );
    case "ufw":
      return matches.map((match) => formatUfw(match, isOutgoing));
    case "nftables":
      return matches.map((match) => formatNft(obstacle, match));
    default:
      // iptables cannot refer to a rule by its handle, but it accepts these rules from nft.
      return matches.map((match) => (typeof position === "object" ? formatNft : formatIptables)(obstacle, match));
  }
}

/**
 * Returns the commands that open ports such as `80/tcp` in a zone, or else in the default zone. They avoid
 * `--runtime-to-permanent`, which would also save the operator's temporary rules, and discard those not yet loaded.
 */
export function formatFirewalld(ports: readonly string[], zone?: string): string[] {
  const options = [...(zone === undefined ? [] : [`--zone=${zone}`]), ...ports.map((port) => `--add-port=${port}`)];
  return ["firewall-cmd", "firewall-cmd --permanent"].map((command) => `${command} ${options.join(" ")}`);
}

function listMatches(traffic: RequiredTraffic, isOutgoing: boolean): Match[] {
  if (traffic.type === "port")
    return traffic.protocols.map((protocol) => ({ protocol, side: "dport", port: traffic.port }));
  if (traffic.type === "service")
    return [{ incoming: traffic.link, protocol: traffic.protocol, side: "dport", port: traffic.port }];
  if (traffic.type === "containers") {
    const pairs = traffic.links.flatMap((incoming) => traffic.links.map((outgoing) => ({ incoming, outgoing })));
    return pairs.filter(({ incoming, outgoing }) => !(TUNNEL.test(incoming) && TUNNEL.test(outgoing)));
  }
  const { links, port, isResponse } = traffic;
  return links.flatMap((link) =>
    (["udp", "tcp"] as const).map((protocol) => ({
      [isOutgoing ? "outgoing" : "incoming"]: link,
      protocol,
      side: isResponse ? "sport" : "dport",
      port,
    })),
  );
}

function formatNft({ family, table, chain, position }: Obstacle, { incoming, outgoing, ...match }: Match): string {
  const words = [
    `${position === "end" ? "add" : "insert"} rule ${family} ${table} ${chain}`,
    typeof position === "object" && `handle ${position.beforeHandle}`,
    incoming && `iifname "${incoming}"`,
    outgoing && `oifname "${outgoing}"`,
    match.protocol && `${match.protocol} ${match.side} ${match.port}`,
    "accept",
  ];
  const rule = words.filter(Boolean).join(" ");
  return `nft ${rule.includes('"') ? quoteWord(rule) : rule}`;
}

function formatIptables({ program, family, table, chain, position }: Obstacle, match: Match): string {
  const words = [
    family === "ip6" ? program.replace("iptables", "ip6tables") : program,
    table !== "filter" && `-t ${table}`,
    `${position === "end" ? "-A" : "-I"} ${chain}`,
    match.incoming && `-i ${match.incoming.replace("*", "+")}`,
    match.outgoing && `-o ${match.outgoing.replace("*", "+")}`,
    match.protocol && `-p ${match.protocol} --${match.side} ${match.port}`,
    "-j ACCEPT",
  ];
  return words.filter(Boolean).join(" ");
}

function formatUfw({ incoming, outgoing, protocol, side, port }: Match, isOutgoing: boolean): string {
  if (protocol === undefined) return `ufw route allow in on ${incoming} out on ${outgoing}`;
  const link = incoming ?? outgoing;
  if (link === undefined) return `ufw allow ${isOutgoing ? "out " : ""}${port}/${protocol}`;
  const end = side === "sport" ? "from" : "to";
  return `ufw allow ${isOutgoing ? "out" : "in"} on ${link} ${end} any port ${port} proto ${protocol}`;
}
