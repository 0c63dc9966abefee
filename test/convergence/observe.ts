import type { Finding } from "../../agent/health/finding.ts";
import type { AgentStatus } from "../../agent/status/status-file.ts";
import { PROBE_SECONDS } from "../support/wait.ts";
import type { Host } from "./host.ts";

interface IpLink {
  readonly ifname: string;
  readonly ifalias?: string;
  readonly mtu: number;
  readonly flags: readonly string[];
  readonly master?: string;
  readonly address: string;
  readonly linkinfo?: { readonly info_kind?: string; readonly info_data?: object };
}

/** Reads links, addresses, routes, rules, permanent neighbors and tunnel forwarding entries with iproute2. */
export async function readNetwork(host: Host): Promise<string[]> {
  const [links = "", ...objects] = await host.shell(`
    ip -json -details link
    show() { "\${@:2}" | while read -r line; do echo "$1 $line"; done; }
    show address ip -oneline address
    show route ip route show table all
    show rule4 ip -4 rule
    show rule6 ip -6 rule
    show neighbor ip neighbor show nud permanent
    show fdb bridge fdb`);
  return [
    ...(JSON.parse(links) as IpLink[]).map(formatLink),
    ...objects
      .filter((line) => !isKernelGenerated(line))
      // Interface indexes depend on creation order. A bridge without ports reports "no carrier" only after its first
      // link event.
      .map((line) => line.replace(/^address \d+:/, "address").replace(" linkdown", "")),
  ];
}

function formatLink({ ifname, ifalias, mtu, flags, master, address, linkinfo }: IpLink): string {
  const kind = linkinfo?.info_kind;
  // Only the tunnel has an assigned MAC address. Others are random, or kept because containers have cached them.
  const tunnel = kind === "vxlan" ? { address, ...linkinfo?.info_data } : undefined;
  return `link ${ifname} ${JSON.stringify({ kind, up: flags.includes("UP"), mtu, master, ifalias, tunnel })}`;
}

/** The kernel derives these from MAC addresses, carrier events and the forwarding setting. */
function isKernelGenerated(line: string): boolean {
  return /\bfe80::|^route (?:multicast|anycast) /.test(line) || (line.startsWith("fdb ") && !line.includes(" dst "));
}

/** Reads the nftables ruleset without counters, one line per object, rule and element. Each rule is prefixed with its
 *  position, because order matters. Lines that `omit` selects do not count. */
export async function readNftables(host: Host, omit: LineFilter = () => false): Promise<string[]> {
  const listing = (await host.shell("nft --stateless list ruleset")).join("\n").replace(/ # progname .*/g, "");
  const unfolded = listing.replace(/^elements = \{ ([^}]*) \}$/gm, (_, list: string) =>
    list.replace(/^|,\s/g, "\nelement ").trim(),
  );
  const scope: string[] = [];
  const lines: string[] = [];
  for (const line of unfolded.split("\n").filter(Boolean)) {
    if (line === "}") scope.pop();
    else if (line.endsWith(" {")) {
      scope.push(line.slice(0, -2));
      lines.push(scope.join(" "));
    } else lines.push(`${scope.join(" ")}: ${line}`);
  }
  const positions = new Map<string, number>();
  const number = (chain: string): string => {
    positions.set(chain, (positions.get(chain) ?? 0) + 1);
    return `${chain} #${positions.get(chain)}`;
  };
  return lines.filter((line) => !omit(line, lines)).map((line) => line.replace(/^table \S+ \S+ chain \S+:/, number));
}

/** Selects the lines of {@link readNftables} that describe the VXLAN filter. */
export function isVxlanFilter(line: string): boolean {
  return line.startsWith("table inet dcos_tunnel");
}

type LineFilter = (line: string, all: readonly string[]) => boolean;

/** Reads the files that match shell patterns, as `path:line number:text`. */
export function readFiles(host: Host, patterns: string): Promise<string[]> {
  return host.shell(`grep --no-messages --with-filename --line-number '' ${patterns} || true`);
}

/** Runs dig once for all queries and returns the response code and records of each. */
export async function dig(host: Host, queries: readonly string[]): Promise<string[]> {
  const options = ["+noall", "+comments", "+question", "+answer", "+tries=1", `+timeout=${PROBE_SECONDS}`];
  const { stdout } = await host.machine.run(["dig", ...options, ...queries.flatMap((query) => query.split(" "))]);
  return stdout.split(";; ->>HEADER<<-").flatMap((response) => {
    const [, code, name, type] = /status: (\w+).*?^;(\S+)\s+IN\s+(\w+)/ms.exec(response) ?? [];
    if (code === undefined) return [];
    // The TTL is omitted because it counts down in cached responses.
    const records = [...response.matchAll(/^([^;\s]+)\s+\d+\s+IN\s+(\w+)\s+(.*)$/gm)];
    return [`query ${name} ${type} ${code}`, ...records.map((record) => `record ${record.slice(1).join(" ")}`)];
  });
}

/** Omits the findings that describe the past: recent repairs, and the latency of earlier DNS queries. */
export function currentFindings(findings: readonly Finding[] = []): Finding[] {
  return findings.filter(({ kind }) => kind !== "changed-by-others" && kind !== "upstream");
}

/** Runs `dcos-net status` and returns the fields that describe the present: no times, counters or message text. */
export async function readStatus(host: Host): Promise<string[]> {
  const { code, stdout } = await host.cli("status", "--json");
  const { findings, agent } = JSON.parse(stdout) as { readonly findings: Finding[]; readonly agent: AgentStatus };
  return [
    `exit ${code}`,
    `overlays ${agent.overlays.join()}`,
    `peers ${agent.counts.peers}`,
    `mtu ${agent.mtu?.bytes}`,
    `warnings ${agent.warnings.length}`,
    `vips ${agent.vips?.dataplane?.kind} ${agent.vips?.services}`,
    ...currentFindings(findings).map(({ kind, severity }) => `finding ${kind} ${severity}`),
  ].map((line) => `status ${line}`);
}
