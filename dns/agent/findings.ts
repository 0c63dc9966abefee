import type { FeatureFindings, HostObservations } from "../../agent/feature.ts";
import type { DnsReport } from "../report.ts";
import { DNS_RULES, type DnsObservations, type ObservedDns } from "./rules.ts";
import { DNS_STATE } from "./state.ts";

export const DNS_FINDINGS: FeatureFindings<DnsObservations> = {
  rules: DNS_RULES,
  observe(state, host) {
    const dns = DNS_STATE.read(state);
    if (dns === undefined) return {};
    const { isServing, isStarting = false, problem } = dns.process();
    // Until the process has taken over, its predecessor or `migrate` answers on the addresses.
    const report = { ...dns.report(), ...(!isServing && { waiting: [] }) };
    return {
      dns: { ...observeDns(report, host), ...(problem !== undefined && { processProblem: problem }) },
      isDnsStarting: isStarting,
    };
  },
};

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
        ({ upstream, health, latencyMs, lastFailure, invents, answered, rejectsAll, tcpFailure }) => ({
          upstream,
          health,
          hijacksNxdomain: invents,
          rejectsAll,
          tcpFailure,
          isUnroutable: !hasDefaultRoute && answered === 0 && lastFailure?.startsWith("ENETUNREACH") === true,
          ...(latencyMs !== undefined && { latencyMs }),
          ...(lastFailure !== undefined && { lastFailure }),
        }),
      ),
    })),
  };
}
