import type { HolderSeen } from "../observations.ts";
import type { Row } from "../row.ts";

export interface DnsObservations {
  readonly dns?: DnsSeen;
}

export interface DnsSeen {
  /** Addresses at which the server should listen, and doesn't, each with the program that has the port. */
  readonly waiting: readonly { readonly address: string; readonly holder?: HolderSeen }[];
  readonly problems: readonly string[];
  /** This host has a default route: there is an outside whose names are of use. */
  readonly hasOutside: boolean;
  readonly zones: readonly { readonly zone: string; readonly upstreams: readonly UpstreamSeen[] }[];
}

export interface UpstreamSeen {
  readonly upstream: string;
  readonly health: "good" | "down" | "loop" | "unknown";
  readonly latencyMs?: number;
  readonly lastFailure?: string;
  /** It gives addresses for names that nobody has. */
  readonly invents?: boolean;
  /** It never answered, and this host has no way to it: neither has anybody here a way to what it would name. */
  readonly isOutside?: boolean;
}

/** An answer that takes longer is waited for by people, milliseconds. */
const SLOW_MS = 500;
const OUTSIDE = "names outside the cluster";
const NAME_ANOTHER = "name one that answers with the setting `dns_upstreams`, and `systemctl restart dcos-net-agent`";

export const DNS_ROWS: readonly Row<DnsObservations>[] = [
  {
    kind: "dns-address",
    severity: "failing",
    *find({ dns }) {
      for (const { address, holder } of dns?.waiting ?? []) {
        yield {
          object: `DNS at ${address}`,
          cause: holder === undefined ? "the server can't listen there" : `${holderText(holder)} has the port`,
          remedy: holder === undefined ? "see who has the port: `ss -lnptu sport = :53`" : releaseOf(holder),
          impact: `who asks ${address} gets no names, or those of another server`,
          scope: address,
        };
      }
    },
  },
  {
    kind: "dns-problem",
    severity: "degraded",
    *find({ dns }) {
      for (const problem of dns?.problems ?? []) {
        yield { object: "DNS", cause: problem, remedy: "see its log: `journalctl -u dcos-net-agent -n 50`" };
      }
    },
  },
  {
    kind: "upstreams-none",
    severity: "failing",
    *find({ dns }) {
      const root = dns?.zones.find(({ zone }) => zone === "");
      if (root === undefined || root.upstreams.length > 0 || !dns?.hasOutside) return;
      yield {
        object: "DNS upstreams",
        cause: `there is nobody to ask for ${OUTSIDE}: /etc/resolv.conf names nobody but this node`,
        remedy: NAME_ANOTHER,
        impact: `${OUTSIDE} don't resolve`,
      };
    },
  },
  {
    kind: "upstreams-dead",
    severity: "failing",
    hides: ["upstream"],
    *find({ dns }) {
      for (const { zone, upstreams } of dns?.zones ?? []) {
        if (upstreams.length === 0 || !upstreams.every(isDead)) continue;
        const names = zone === "" ? OUTSIDE : `names of zone ${zone}`;
        yield {
          object: `DNS upstreams${zone === "" ? "" : ` of ${zone}`}`,
          cause: `none of those asked for ${names} answers: ${upstreams.map(whyDead).join("; ")}`,
          remedy: NAME_ANOTHER,
          impact: `${names} don't resolve`,
          scope: zone,
        };
      }
    },
  },
  {
    kind: "upstream",
    severity: "degraded",
    *find({ dns }) {
      for (const { zone, upstream } of eachUpstream(dns)) {
        const cause = whyBad(upstream);
        if (cause === undefined) continue;
        yield { object: `upstream ${upstream.upstream}`, cause, remedy: NAME_ANOTHER, scope: zone };
      }
    },
  },
];

function holderText({ program, pid }: HolderSeen): string {
  return `${program} (process ${pid})`;
}

function releaseOf({ unit, pid }: HolderSeen): string {
  return unit === undefined ? `end it: \`kill ${pid}\`` : `switch it off: \`systemctl disable --now ${unit}\``;
}

function* eachUpstream(
  dns: DnsSeen | undefined,
): Generator<{ readonly zone: string; readonly upstream: UpstreamSeen }> {
  const seen = new Set<string>();
  for (const { zone, upstreams } of dns?.zones ?? []) {
    for (const upstream of upstreams) if (!seen.has(upstream.upstream)) yield { zone, upstream };
    for (const { upstream } of upstreams) seen.add(upstream);
  }
}

function isDead({ health, isOutside }: UpstreamSeen): boolean {
  return (health === "down" || health === "loop") && isOutside !== true;
}

function whyDead({ upstream, health, lastFailure = "no answer" }: UpstreamSeen): string {
  return `${upstream} (${health === "loop" ? "asks this node what this node asks it" : lastFailure})`;
}

function whyBad(upstream: UpstreamSeen): string | undefined {
  const { health, invents, latencyMs = 0 } = upstream;
  if (upstream.isOutside === true) return undefined;
  if (health === "loop") return "it asks this node what this node asks it";
  if (health === "down") return `it doesn't answer: ${upstream.lastFailure ?? "nothing comes"}`;
  if (invents === true) return "it gives addresses for names that don't exist, so that mistakes lead to its own pages";
  if (latencyMs > SLOW_MS) return `it takes ${Math.round(latencyMs)} ms for an answer`;
  return undefined;
}
