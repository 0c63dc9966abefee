import type { DropRule } from "../firewall/ruleset.ts";
import type { BlockingRule, DnsBlockingRule } from "../observations.ts";
import type { DiagnosisRule } from "../rule.ts";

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

const OUTGOING_TUNNEL = {
  description: "outgoing tunnel traffic",
  impact: "local containers cannot reach containers on other nodes",
};

/** Rules that detect third-party firewalls blocking cluster traffic. */
export const FIREWALL_RULES: readonly DiagnosisRule[] = [
  {
    kind: "dropped",
    severity: "failing",
    suppresses: ["tunnel-silent", "tunnel-lossy", "node-missing", "cut-off"],
    *find({ droppers = [] }) {
      for (const blockingRule of droppers) {
        if (!blockingRule.isCertain) continue;
        const { traffic, port } = blockingRule;
        const { description, impact } =
          traffic === "tunnel" && blockingRule.isOutgoing ? OUTGOING_TUNNEL : TRAFFIC[traffic];
        yield {
          object: "firewall",
          cause: `${describeRule(blockingRule)} drops ${description}${port === undefined ? "" : ` on port ${port}`}`,
          remedy: `allow the traffic: ${buildAllowCommand(blockingRule)}${buildSaveHint(blockingRule)}`,
          impact,
        };
      }
    },
  },
  {
    kind: "dns-dropped",
    severity: "failing",
    *find({ dnsDroppers = [] }) {
      for (const rule of dnsDroppers) {
        const traffic = rule.isOutgoing ? "DNS responses to local containers" : "DNS queries from local containers";
        yield {
          object: "firewall",
          cause: `${describeRule(rule)} drops ${traffic}`,
          remedy: `allow traffic between containers and this host: ${buildAllowHostCommand(rule)}${buildSaveHint(rule)}`,
          impact: "local containers cannot resolve names",
        };
      }
    },
  },
];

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
function buildAllowHostCommand({ program, family, table, chain, isOutgoing, links }: DnsBlockingRule): string {
  const join = (commands: readonly string[]) => `\`${commands.join(" && ")}\``;
  // Zones in firewalld apply only to incoming traffic.
  switch (isOutgoing && program === "firewalld" ? "nftables" : program) {
    case "firewalld":
      return buildTrustCommand(links);
    case "ufw":
      return join(links.map((link) => `ufw allow ${isOutgoing ? "out" : "in"} on ${link}`));
    case "iptables":
      return join(links.map((link) => `iptables -I ${chain} ${isOutgoing ? "-o" : "-i"} ${link} -j ACCEPT`));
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
export function buildAllowCommand(blockingRule: BlockingRule): string {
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
