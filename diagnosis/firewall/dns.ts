import type { DropRule, Flow, Ruleset } from "./ruleset.ts";
import { evaluateRuleset } from "./verdict.ts";

/** A port in the kernel's default ephemeral range. */
const SAMPLE_CLIENT_PORT = 40_000;
export const HOST_LINK = "lo";

/** A client's path to one address of this node's DNS server. */
export interface DnsRoute {
  /** The client's bridge, or {@link HOST_LINK} for programs on the host. */
  readonly link: string;
  readonly client: string;
  readonly server: string;
  readonly port: number;
  readonly isUntracked: boolean;
}

/** A rule that drops DNS traffic, with the first packet that it drops. */
export interface DnsDrop extends DropRule {
  readonly hook: Flow["hook"];
  /** True if the rule drops the responses instead of the queries. */
  readonly isResponse: boolean;
  readonly protocol: Flow["protocol"];
  readonly server: string;
  /** True if the rule would allow the traffic with connection tracking. */
  readonly needsTracking: boolean;
  /** The links of all affected clients. */
  readonly clientLinks: readonly string[];
}

/** Finds the rules that drop queries or responses. List the most important routes first. */
export function findDnsDrops(ruleset: Ruleset, routes: readonly DnsRoute[]): DnsDrop[] {
  const found = new Map<string, DnsDrop>();
  for (const route of routes) {
    const { link, server } = route;
    for (const { flow, isResponse } of [...listPackets(route, "udp"), ...listPackets(route, "tcp")]) {
      const { dropper } = evaluateRuleset(ruleset, flow);
      if (dropper === undefined) continue;
      const tracked: Flow = { ...flow, state: isResponse ? "established" : "new" };
      const needsTracking = route.isUntracked && evaluateRuleset(ruleset, tracked).dropper === undefined;
      // The host's own traffic is the operator's concern, unless the exemption from tracking breaks it.
      if (link === HOST_LINK && !needsTracking) continue;
      const key = [link === HOST_LINK, dropper.family, dropper.table, dropper.chain, dropper.handle].join(" ");
      const { protocol } = flow;
      const first = found.get(key) ?? { ...dropper, hook: flow.hook, isResponse, protocol, server, needsTracking };
      found.set(key, { ...first, clientLinks: [...new Set(found.get(key)?.clientLinks).add(link)] });
    }
  }
  return [...found.values()];
}

/** Lists a query and, unless connection tracking admits it, the response, at each hook that they pass. */
function listPackets({ link, client, server, port, isUntracked }: DnsRoute, protocol: Flow["protocol"]) {
  const common = { protocol, state: isUntracked ? "untracked" : "new" } as const;
  const query = { ...common, from: client, to: server, port };
  const response = { ...common, from: server, to: client, sourcePort: port, port: SAMPLE_CLIENT_PORT };
  const [input, output] = [{ hook: "input", incoming: link } as const, { hook: "output", outgoing: link } as const];
  const at = (hooks: readonly Pick<Flow, "hook">[], packet: Omit<Flow, "hook">) =>
    hooks.map((hook) => ({ flow: { ...packet, ...hook }, isResponse: packet === response }));
  const isHost = link === HOST_LINK;
  return [
    ...at(isHost ? [output, input] : [input], query),
    ...(isUntracked ? at(isHost ? [output, input] : [output], response) : []),
  ];
}
