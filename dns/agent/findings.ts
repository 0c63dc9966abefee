import type { FeatureFindings, HostObservations } from "../../agent/feature.ts";
import { MESOS_ZONE } from "../mesos/zone.ts";
import type { DnsReport, ForwardTimes } from "../report.ts";
import { servesMesosDns } from "./mesos-forward-zone.ts";
import { DNS_RULES, type DnsObservations, type ObservedDns } from "./rules.ts";
import { DNS_STATE } from "./state.ts";

/** How long a failed query keeps an unserved Mesos-DNS zone in the findings. */
const MESOS_NOTICE_MS = 300_000;

export const DNS_FINDINGS: FeatureFindings<DnsObservations> = {
  rules: DNS_RULES,
  observe(state, host) {
    const dns = DNS_STATE.read(state);
    if (dns === undefined) return {};
    const { isServing, isStarting = false, problem } = dns.process();
    // Until the process has taken over, its predecessor or `migrate` answers on the addresses.
    const report = { ...dns.report(), ...(!isServing && { waiting: [] }) };
    const lagSeconds = dns.lagSeconds?.() ?? 0;
    const unserved = findUnservedMesosZone(report, dns.times());
    const mesosLoadFailure = dns.mesosLoadFailure?.();
    const mesosMasters = new Set(dns.mesosMasters?.().map(({ host }) => host));
    const isOnlyServer = mesosMasters.size > 1 && state.facts().nodes.select(servesMesosDns).length === 1;
    return {
      dns: {
        ...observeDns(report, host),
        ...(unserved && { unservedMesosZone: unserved }),
        ...(mesosLoadFailure !== undefined && { mesosLoadFailure }),
        ...(isOnlyServer && { unreplicatedMesosMasters: [...mesosMasters].sort() }),
        ...(problem !== undefined && { processProblem: problem }),
        ...(isServing && lagSeconds > 0 && { lagSeconds }),
      },
      isDnsStarting: isStarting,
    };
  },
};

/** Masters that have never answered are no problem by themselves, because most clusters do not use the zone. */
function findUnservedMesosZone({ forwarding }: DnsReport, times: readonly ForwardTimes[]) {
  const upstreams = forwarding.zones.find(({ zone }) => zone === MESOS_ZONE)?.upstreams ?? [];
  const { failureAgeMs = Number.POSITIVE_INFINITY } = times.find(({ zone }) => zone === MESOS_ZONE) ?? {};
  const isUnserved = upstreams.every(({ health, lastFailure }) => health === "unknown" && lastFailure !== undefined);
  if (failureAgeMs > MESOS_NOTICE_MS || upstreams.length === 0 || !isUnserved) return undefined;
  return { upstreams: upstreams.map(({ upstream }) => upstream) };
}

function observeDns({ waiting, problems, forwarding }: DnsReport, host: HostObservations): ObservedDns {
  const hasDefaultRoute = host.hasDefaultRoute;
  return {
    hasDefaultRoute,
    unboundAddresses: waiting.map((address) => {
      const holder = host.portHolder(address);
      return { address, ...(holder && { holder }) };
    }),
    problems,
    zones: forwarding.zones.map(({ zone, upstreams }) => ({
      zone,
      upstreams: upstreams.map(
        ({ upstream, health, latencyMs, lastFailure, invents, answered, rejectsAll, tcpFailure, forwardsTo }) => ({
          upstream,
          health,
          hijacksNxdomain: invents,
          rejectsAll,
          tcpFailure,
          ...(forwardsTo && { forwardsTo }),
          isUnroutable:
            !hasDefaultRoute &&
            (forwardsTo !== undefined || (answered === 0 && lastFailure?.startsWith("ENETUNREACH") === true)),
          ...(latencyMs !== undefined && { latencyMs }),
          ...(lastFailure !== undefined && { lastFailure }),
        }),
      ),
    })),
  };
}
