import { subjectsOf } from "../../agent/health/finding.ts";
import type { DiagnosisRule } from "../../agent/health/rule.ts";
import { isCutOff, type ReachObservations } from "../../agent/health/unreachable.ts";
import type { BoundProcess } from "../../agent/host/port-holder.ts";
import { MESOS_DNS_PORT, MESOS_ZONE } from "../mesos/zone.ts";

export interface DnsObservations extends ReachObservations {
  readonly dns?: ObservedDns;
  readonly isDnsStarting?: boolean;
}

export interface ObservedDns {
  /** The reason why no DNS process serves the agent's records. */
  readonly processProblem?: string;
  /** The seconds for which the serving process has had a backlog of changes. */
  readonly lagSeconds?: number;
  /** Listen addresses that could not be bound, each with the conflicting process if known. */
  readonly unboundAddresses: readonly { readonly address: string; readonly holder?: BoundProcess }[];
  readonly problems: readonly string[];
  /** True if the host has a default route, and therefore needs to resolve external names. */
  readonly hasDefaultRoute: boolean;
  readonly zones: readonly { readonly zone: string; readonly upstreams: readonly ObservedUpstream[] }[];
  /** Set if `.mesos` queries have recently failed, and no master is known to serve them. */
  readonly unservedMesosZone?: { readonly upstreams: readonly string[] };
  /** The error that has kept this node's Mesos-DNS from loading its first records. */
  readonly mesosLoadFailure?: string;
  /** The hosts of the Mesos masters, if there are several, and only this node serves their zone. */
  readonly unreplicatedMesosMasters?: readonly string[];
}

export interface ObservedUpstream {
  readonly upstream: string;
  readonly health: "good" | "down" | "loop" | "unknown";
  /** If the resolver is systemd-resolved, its servers. */
  readonly forwardsTo?: readonly string[];
  readonly latencyMs?: number;
  readonly lastFailure?: string;
  /** The response code, if the resolver rejects every query. */
  readonly rejectsAll?: string | undefined;
  /** The last error, if the resolver truncates responses and does not answer over TCP. */
  readonly tcpFailure?: string | undefined;
  /** True if the resolver returns addresses for nonexistent names. */
  readonly hijacksNxdomain?: boolean;
  /**
   * True if the resolver has never responded and the host has no route to the resolver. Such a host has no use for
   * external names, so the resolver produces no finding.
   */
  readonly isUnroutable?: boolean;
}

/** Latency above which users notice the delay. */
const SLOW_MS = 500;
/** Twice the TTL of the records, which is the delay that clients expect anyway. */
const MAX_LAG_SECONDS = 10;
const EXTERNAL_NAMES = "external names";

export const DNS_RULES: readonly DiagnosisRule<DnsObservations>[] = [
  {
    kind: "dns-process",
    severity: "failing",
    isOwnFailure: true,
    *find({ dns }) {
      const isBehind = (dns?.lagSeconds ?? 0) >= MAX_LAG_SECONDS;
      if (dns?.processProblem === undefined && !isBehind) return;
      yield {
        object: "DNS",
        cause: dns?.processProblem ?? `the records have been behind the cluster for at least ${MAX_LAG_SECONDS} s`,
        remedy:
          "the agent retries automatically; if the problem persists, check its log: `journalctl -u dcos-net-agent -n 50`",
        impact: "names do not resolve on this node, or resolve from outdated records",
      };
    },
  },
  {
    kind: "dns-address",
    severity: "failing",
    isOwnFailure: true,
    *find({ dns }) {
      for (const { address, holder } of dns?.unboundAddresses ?? []) {
        yield {
          object: `DNS at ${address}`,
          cause:
            holder === undefined
              ? "the DNS server cannot bind this address"
              : `${formatProcess(holder)} is using the port`,
          remedy:
            holder === undefined
              ? "find the process that is using the port: `ss -lnptu sport = :53`"
              : suggestStop(holder),
          impact: `queries to ${address} fail or reach a different DNS server`,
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
        yield { object: "DNS", cause: problem, remedy: "check the agent log: `journalctl -u dcos-net-agent -n 50`" };
      }
    },
  },
  {
    kind: "upstreams-none",
    // An air-gapped site has no resolver on purpose.
    severity: "notice",
    *find({ dns }) {
      const root = dns?.zones.find(({ zone }) => zone === "");
      if (root === undefined || root.upstreams.length > 0 || !dns?.hasDefaultRoute) return;
      yield {
        object: "DNS upstreams",
        cause: `no resolver is configured for ${EXTERNAL_NAMES}: /etc/resolv.conf lists no name server other than this node`,
        remedy: suggestUpstreamFix(root.zone, []),
        impact: `${EXTERNAL_NAMES} do not resolve`,
      };
    },
  },
  {
    kind: "mesos-dns-empty",
    severity: "failing",
    suppresses: ["mesos-zone"],
    *find({ dns }) {
      const failure = dns?.mesosLoadFailure;
      // Until its records have loaded, a master forwards the zone to the other masters.
      const others = dns?.zones.find(({ zone }) => zone === MESOS_ZONE)?.upstreams;
      if (failure === undefined || !others?.every(hasOnlyFailed)) return;
      yield {
        object: "Mesos-DNS",
        cause: `there are no records: ${failure}`,
        remedy: "start the Mesos masters, or correct their addresses in the setting mesos_master or mesos_dns_file",
        impact: "names such as leader.mesos do not resolve",
        explains: (cause) => cause === failure,
      };
    },
  },
  {
    kind: "mesos-dns-single",
    severity: "notice",
    *find({ dns }) {
      if (dns?.unreplicatedMesosMasters === undefined) return;
      yield {
        object: "Mesos-DNS",
        cause: `only this node serves .mesos names, although Mesos has masters at ${dns.unreplicatedMesosMasters.join(", ")}`,
        remedy:
          "join the other Mesos masters to the cluster; on one that has joined, run `dcos-net config set mesos_dns on mesos_master URLS`",
        impact: "if this node fails, names such as leader.mesos stop following Mesos",
      };
    },
  },
  {
    kind: "mesos-zone",
    // One stray query must not make a cluster without Mesos unhealthy.
    severity: "notice",
    *find({ dns }) {
      if (dns?.unservedMesosZone === undefined) return;
      yield {
        object: "DNS zone mesos",
        cause: `clients have recently queried .mesos names, but no master serves them at ${dns.unservedMesosZone.upstreams.join(", ")}`,
        remedy:
          "on each master, enable Mesos-DNS and name the Mesos masters: `dcos-net config set mesos_dns on mesos_master URLS`; if it is already enabled, run `dcos-net status` there",
        impact: "names such as leader.mesos do not resolve",
      };
    },
  },
  {
    kind: "upstreams-dead",
    severity: "failing",
    suppresses: ["upstream"],
    *find(observations) {
      const { dns } = observations;
      for (const { zone, upstreams } of dns?.zones ?? []) {
        if (upstreams.length === 0 || !upstreams.every(isDead)) continue;
        const names = zone === "" ? EXTERNAL_NAMES : `names in zone ${zone}`;
        const isHostSuspect = isCutOff(observations) && upstreams.every(({ health }) => health === "down");
        const first = isHostSuspect
          ? "no other node responds either, so check this host's network first; if it works, "
          : "";
        yield {
          object: `DNS upstreams${zone === "" ? "" : ` of ${zone}`}`,
          subjects: subjectsOf("upstream", ...upstreams.map(({ upstream }) => upstream)),
          cause: `all resolvers for ${names} are failing: ${upstreams.map(describeFailure).join("; ")}`,
          remedy: first + suggestUpstreamFix(zone, upstreams),
          impact: `${names} do not resolve`,
          scope: zone,
          ...upstreams.map(blameHost).find(Boolean),
        };
      }
    },
  },
  {
    kind: "upstream",
    severity: "degraded",
    *find({ dns }) {
      for (const { zone, upstream } of eachUpstream(dns)) {
        const cause = diagnoseUpstream(upstream);
        if (cause === undefined) continue;
        yield {
          object: `upstream ${upstream.upstream}`,
          subjects: subjectsOf("upstream", upstream.upstream),
          cause,
          remedy: suggestUpstreamFix(zone, [upstream]),
          scope: zone,
          ...blameHost(upstream),
        };
      }
    },
  },
  {
    kind: "upstream-tcp",
    severity: "degraded",
    *find({ dns }) {
      for (const { upstream: observed } of eachUpstream(dns)) {
        const { upstream, health, tcpFailure } = observed;
        if (tcpFailure === undefined || health !== "good") continue;
        yield {
          object: `upstream ${upstream}`,
          subjects: subjectsOf("upstream", upstream),
          cause: `the resolver truncates large responses and does not answer over TCP: ${tcpFailure}`,
          remedy: `enable TCP on the resolver, and allow TCP connections to ${upstream} in the firewalls on the path`,
          impact: "names with large responses do not resolve through this resolver",
        };
      }
    },
  },
];

function hasOnlyFailed({ health, lastFailure }: ObservedUpstream): boolean {
  return health !== "good" && lastFailure !== undefined;
}

/** Returns the cause and the fix if this host stops the queries. Another resolver would not help then. */
function blameHost({ upstream, health, lastFailure }: ObservedUpstream) {
  if (health !== "down" || !lastFailure?.startsWith("EPERM")) return undefined;
  return {
    cause: `this node's queries to the resolver ${upstream} fail: the host refuses to send them (EPERM), as it does if its firewall drops them`,
    remedy: `find the rule with \`dcos-net trace ${upstream}/udp\`, and allow this host's traffic to the resolver`,
    isSymptom: true as const,
  };
}

/** The root zone, "", uses the dns_upstreams setting. That setting has no effect on other zones. */
function suggestUpstreamFix(zone: string, upstreams: readonly ObservedUpstream[]): string {
  if (zone === MESOS_ZONE && upstreams.every(({ upstream }) => upstream.endsWith(`:${MESOS_DNS_PORT}`)))
    return `repair Mesos-DNS on the masters, and allow TCP and UDP port ${MESOS_DNS_PORT} to them`;
  return zone === ""
    ? "repair the resolver, or replace it in the host's /etc/resolv.conf, which Docker containers also use; for other clients, choose a working resolver for the cluster with `dcos-net config set dns_upstreams ADDRESS`, or for this node with `dcos-net config set --local dns_upstreams ADDRESS`"
    : `repair the resolver for zone ${zone}; if the dns_forward_zones setting lists the wrong resolver, run \`dcos-net config set dns_forward_zones ZONES\``;
}

function formatProcess({ program, pid }: BoundProcess): string {
  return `${program} (process ${pid})`;
}

/** Disabling the DC/OS unit would stop the agent itself on a migrated host. */
function suggestStop({ unit, pid }: BoundProcess): string {
  return unit === undefined || unit === "dcos-net.service"
    ? `stop the process: \`kill ${pid}\``
    : `disable the service: \`systemctl disable --now ${unit}\``;
}

function* eachUpstream(
  dns: ObservedDns | undefined,
): Generator<{ readonly zone: string; readonly upstream: ObservedUpstream }> {
  const seen = new Set<string>();
  for (const { zone, upstreams } of dns?.zones ?? []) {
    for (const upstream of upstreams) if (!seen.has(upstream.upstream)) yield { zone, upstream };
    for (const { upstream } of upstreams) seen.add(upstream);
  }
}

export function isDead({
  health,
  isUnroutable,
  rejectsAll,
}: Pick<ObservedUpstream, "health" | "isUnroutable" | "rejectsAll">): boolean {
  if (health === "good") return rejectsAll !== undefined;
  return (health === "down" || health === "loop") && isUnroutable !== true;
}

function describeFailure(observed: ObservedUpstream): string {
  const { health, rejectsAll, forwardsTo, lastFailure = "no answer" } = observed;
  const upstream = forwardsTo === undefined ? observed.upstream : `systemd-resolved with ${forwardsTo.join(", ")}`;
  if (health === "good") return `${upstream} (answers ${rejectsAll} to every query)`;
  return `${upstream} (${health === "loop" ? "forwarding loop" : lastFailure})`;
}

function diagnoseUpstream(upstream: ObservedUpstream): string | undefined {
  const { health, hijacksNxdomain, latencyMs = 0 } = upstream;
  if (upstream.isUnroutable === true) return undefined;
  if (health === "loop") return "forwarding loop: the resolver sends queries back to this node";
  if (health === "down") return `the resolver is down: ${upstream.lastFailure ?? "no response"}`;
  if (health === "good" && upstream.rejectsAll !== undefined)
    return `the resolver answers ${upstream.rejectsAll} to every query`;
  if (hijacksNxdomain === true) return "the resolver returns addresses for nonexistent names (NXDOMAIN hijacking)";
  if (latencyMs > SLOW_MS) return `the resolver takes ${Math.round(latencyMs)} ms to respond`;
  return undefined;
}
