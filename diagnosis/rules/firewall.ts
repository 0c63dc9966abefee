import type { DiagnosisRule, RuleMatch } from "../../agent/health/rule.ts";
import { HOST_LINK } from "../firewall/dns.ts";
import type { DropRule } from "../firewall/ruleset.ts";
import type { BlockingRule, DnsBlockingRule, Observations } from "../observations.ts";
import type { CanaryObservations } from "./canary.ts";

const TRAFFIC: Readonly<Record<BlockingRule["traffic"], { readonly description: string; readonly impact: string }>> = {
  tunnel: {
    description: "incoming tunnel traffic",
    impact: "containers on other nodes cannot reach local containers",
  },
  gossip: { description: "gossip", impact: "cluster updates reach this node late or not at all" },
  containers: {
    description: "container traffic between nodes",
    impact: "local and remote containers cannot reach each other",
  },
};

/** Probes between nodes are not forwarded, so dropped container traffic explains none of their results. */
const CONSEQUENCES: Readonly<Record<BlockingRule["traffic"], readonly string[]>> = {
  tunnel: ["tunnel-silent", "tunnel-lossy"],
  gossip: ["node-missing", "cut-off"],
  containers: [],
};

const OUTGOING_TUNNEL = {
  description: "outgoing tunnel traffic",
  impact: "local containers cannot reach containers on other nodes",
};

type FirewallObservations = Observations & CanaryObservations;

/** Rules that detect third-party firewalls blocking cluster traffic. */
export const FIREWALL_RULES: readonly DiagnosisRule<FirewallObservations>[] = [
  {
    kind: "dropped",
    severity: "failing",
    *find(observations) {
      for (const rule of observations.droppers ?? []) {
        if (isSeenWorking(rule, observations)) continue;
        if (isDisproved("peer", rule.sourceLinks, observations)) continue;
        yield {
          ...describeDrop(rule),
          suppresses: CONSEQUENCES[rule.traffic],
          ...(rule.traffic === "tunnel" && { blocks: "tunnel" }),
        };
      }
    },
  },
  {
    kind: "drop-predicted",
    severity: "degraded",
    *find(observations) {
      for (const rule of observations.droppers ?? []) {
        if (!isSeenWorking(rule, observations)) continue;
        const { object, cause, remedy } = describeDrop(rule);
        yield { object, cause: `${cause} according to a simulation, but existing traffic still passes`, remedy };
      }
    },
  },
  {
    kind: "dns-dropped",
    severity: "failing",
    *find(observations) {
      for (const rule of observations.dnsDroppers ?? []) {
        if (!rule.isOutage || !isDisproved("dns", rule.clientLinks, observations)) yield describeDnsDrop(rule);
      }
    },
  },
];

/**
 * Returns true if real traffic contradicts the simulation. The simulation covers only new connections, so such a rule
 * can still block a node that joins or restarts.
 */
function isSeenWorking({ traffic }: BlockingRule, { cluster, missing = [], paths = [] }: Observations): boolean {
  if (cluster?.isSettled !== true || missing.length >= cluster.others) return false;
  if (traffic === "tunnel") return paths.every(({ silentMs }) => silentMs === undefined);
  // A host that is down, or whose agent is stopped, is missing for another reason.
  if (traffic === "gossip") return missing.every(({ answersPings, port }) => !answersPings || port === "ECONNREFUSED");
  return false;
}

/** Returns true if the canary's new connections succeed from a link on which the simulation drops them. */
function isDisproved(check: "dns" | "peer", links: readonly string[], { canary }: FirewallObservations): boolean {
  if (canary?.attachment === undefined || !links.includes(canary.attachment.bridge)) return false;
  return canary.checks.some(({ kind, state }) => kind === check && state === "verified");
}

function describeDrop(rule: BlockingRule): RuleMatch {
  const { traffic, port, isOutgoing } = rule;
  const { description, impact } = traffic === "tunnel" && isOutgoing ? OUTGOING_TUNNEL : TRAFFIC[traffic];
  return {
    object: "firewall",
    cause: `${describeRule(rule)} drops ${description}${port === undefined ? "" : ` on port ${port}`}`,
    remedy: `allow the traffic: ${buildAllowCommand(rule)}${buildSaveHint(rule)}`,
    impact,
  };
}

function describeDnsDrop(rule: DnsBlockingRule): RuleMatch {
  const { isResponse, isOutage, protocol, server, needsTracking, clientLinks } = rule;
  const isHost = clientLinks.includes(HOST_LINK);
  const traffic = `DNS ${isResponse ? "responses to" : "queries from"} ${isHost ? "this host" : "local containers"}`;
  const detail = isOutage ? "" : ` (${protocol.toUpperCase()}, server ${server})`;
  const reason = needsTracking ? ", because dns_notrack exempts DNS from connection tracking" : "";
  return {
    object: "firewall",
    cause: `${describeRule(rule)} drops ${traffic}${detail}${reason}`,
    remedy: `allow ${isHost ? "loopback traffic" : "traffic between containers and this host"}: ${buildAllowHostCommand(rule)}${buildSaveHint(rule)}`,
    ...(isOutage ? { impact: "local containers cannot resolve names" } : { severity: "degraded" }),
  };
}

function describeRule({ family, table, chain, handle, text }: DropRule): string {
  const rule = handle === undefined ? "the policy" : `rule \`${text}\``;
  return `${rule} of chain ${chain} (table ${family} ${table})`;
}

/** The firewalld and ufw commands persist their changes, but nft and iptables change only the running firewall. */
function buildSaveHint({ program }: Pick<BlockingRule, "program">): string {
  return program === "nftables" || program === "iptables" ? "; also update the firewall's configuration file" : "";
}

/**
 * Allows the container links rather than only the DNS port, as the agent does in the firewalls that it manages. A chain
 * that drops DNS also drops connections to backends in the host's network namespace, and tunnel probes.
 */
function buildAllowHostCommand({ program, family, table, chain, hook, links }: DnsBlockingRule): string {
  const isOutgoing = hook === "output";
  const join = (commands: readonly string[]) => `\`${commands.join(" && ")}\``;
  // Zones in firewalld apply only to incoming traffic.
  switch (isOutgoing && program === "firewalld" ? "nftables" : program) {
    case "firewalld":
      return buildTrustCommand(links);
    case "ufw":
      return join(links.map((link) => `ufw allow ${isOutgoing ? "out" : "in"} on ${link}`));
    case "iptables":
      return join(
        links.map(
          (link) =>
            `${family === "ip6" ? "ip6tables" : "iptables"} -I ${chain} ${isOutgoing ? "-o" : "-i"} ${link} -j ACCEPT`,
        ),
      );
    default: {
      const match = isOutgoing ? "oifname" : "iifname";
      return join(links.map((link) => `nft 'insert rule ${family} ${table} ${chain} ${match} "${link}" accept'`));
    }
  }
}

function buildTrustCommand(links: readonly string[]): string {
  const changes = links.map((link) => `--change-interface=${link}`).join(" ");
  return `\`firewall-cmd --zone=trusted ${changes} && firewall-cmd --runtime-to-permanent\``;
}

/** Returns a command that allows the traffic. Uses the host's firewall manager so that the change persists. */
function buildAllowCommand(blockingRule: BlockingRule): string {
  const { traffic, bridges, port } = blockingRule;
  return traffic === "containers"
    ? buildAllowBridgesCommand(blockingRule, bridges)
    : buildAllowPortCommand(blockingRule, port ?? 0);
}

function buildAllowPortCommand(
  { program, family, table, chain, traffic, isOutgoing }: BlockingRule,
  port: number,
): string {
  const protocols = traffic === "tunnel" ? ["udp"] : ["tcp", "udp"];
  const joinCommands = (command: (protocol: string) => string) => `\`${protocols.map(command).join(" && ")}\``;
  // Ports in firewalld zones apply only to incoming traffic.
  switch (isOutgoing && program === "firewalld" ? "nftables" : program) {
    case "firewalld":
      return `\`firewall-cmd ${protocols.map((protocol) => `--add-port=${port}/${protocol}`).join(" ")} && firewall-cmd --runtime-to-permanent\``;
    case "ufw":
      return joinCommands((protocol) => `ufw allow ${isOutgoing ? "out " : ""}${port}/${protocol}`);
    case "iptables":
      return joinCommands((protocol) => `iptables -I ${chain} -p ${protocol} --dport ${port} -j ACCEPT`);
    default:
      return joinCommands((protocol) => `nft insert rule ${family} ${table} ${chain} ${protocol} dport ${port} accept`);
  }
}

function buildAllowBridgesCommand({ program, family, table, chain }: BlockingRule, bridges: readonly string[]): string {
  const joinCommands = (command: (bridge: string) => readonly string[]) =>
    `\`${bridges.flatMap(command).join(" && ")}\``;
  switch (program) {
    case "firewalld":
      return buildTrustCommand(bridges);
    case "ufw":
      return joinCommands((bridge) => [`ufw route allow in on ${bridge}`, `ufw route allow out on ${bridge}`]);
    case "iptables":
      return joinCommands((bridge) =>
        ["-i", "-o"].map((direction) => `iptables -I ${chain} ${direction} ${bridge} -j ACCEPT`),
      );
    default:
      return joinCommands((bridge) =>
        ["iifname", "oifname"].map(
          (direction) => `nft insert rule ${family} ${table} ${chain} ${direction} ${bridge} accept`,
        ),
      );
  }
}
