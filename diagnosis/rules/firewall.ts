import type { BlockingRule } from "../observations.ts";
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
        const { traffic, family, table, chain, handle, text, port } = blockingRule;
        const { description, impact } =
          traffic === "tunnel" && blockingRule.isOutgoing ? OUTGOING_TUNNEL : TRAFFIC[traffic];
        const rule = handle === undefined ? "the policy" : `rule \`${text}\``;
        yield {
          object: "firewall",
          cause: `${rule} of chain ${chain} (table ${family} ${table}) drops ${description}${port === undefined ? "" : ` on port ${port}`}`,
          remedy: `allow the traffic: ${buildAllowCommand(blockingRule)}`,
          impact,
        };
      }
    },
  },
];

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
      return `\`firewall-cmd --zone=trusted ${bridges.map((bridge) => `--change-interface=${bridge}`).join(" ")} && firewall-cmd --runtime-to-permanent\``;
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
