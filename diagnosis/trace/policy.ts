import { formatIp, parseIp } from "../../lib/address.ts";
import { asNetError, NetError } from "../../lib/error.ts";
import { formatPolicyNames } from "../../lib/text/policies.ts";
import type { CheckBody, CheckedPath, CheckQuery } from "../../policy/api/policy-check.ts";
import { formatEnd } from "../../policy/cli/check.ts";
import type { QueryAgent } from "./capture.ts";
import type { Hop } from "./hop.ts";
import { findSource, type TraceOrigin } from "./origin.ts";

/**
 * Returns a failed hop if a policy refuses connections from the origin to an address. A string origin is the ID of a
 * node. `port` has the form `tcp/80` or `icmp`.
 */
export type PolicyLookup = (origin: TraceOrigin | string, to: string, port: string) => Promise<Hop | undefined>;

export function createPolicyLookup(query: QueryAgent, self: string): PolicyLookup {
  return async (origin, to, port) => {
    const from = typeof origin === "string" ? origin : nameOrigin(origin, to, self);
    return from === undefined ? undefined : findRefusal(query, { from, to, port });
  };
}

/** Names the policies of a refusal for another hop's text. `traffic` is a plural noun phrase. */
export function describeRefused({ policies = [] }: Hop, traffic: string): string {
  const command = `dcos-net policy show ${policies.join(" ")}`;
  return `${traffic} are refused by network ${formatPolicyNames(policies)} (see \`${command}\`)`;
}

/** Returns no path for an unknown name. A static cluster has no policies. */
async function fetchPaths(query: QueryAgent, check: CheckQuery): Promise<readonly CheckedPath[]> {
  const body = await query(`/v1/policy/check?${new URLSearchParams({ ...check })}`).catch(asNetError);
  return body instanceof NetError ? [] : (body as CheckBody).paths;
}

function nameOrigin(origin: TraceOrigin, to: string, self: string): string | undefined {
  if (!origin.isContainer) return self;
  const source = findSource(origin, parseIp(to));
  return source && formatIp(source);
}

async function findRefusal(query: QueryAgent, check: CheckQuery): Promise<Hop | undefined> {
  for (const { client, server, port, egress, ingress, warnings } of await fetchPaths(query, check)) {
    const reasons = [egress, ingress].flatMap(({ outcome, explanation }) => (outcome === "refused" ? explanation : []));
    if (reasons.length === 0) continue;
    const policies = [egress, ingress].flatMap((decision) => (decision.outcome === "refused" ? decision.policies : []));
    return {
      hop: "policy",
      ok: false,
      policies: [...new Set(policies)].sort(),
      text: `${port} from ${formatEnd(client)} to ${formatEnd(server)} is refused: ${[reasons.join(", and "), ...warnings].join("; ")}`,
      remedy: `add a rule for this connection, and verify it with \`dcos-net policy check ${check.from} ${check.to} ${check.port}\``,
    };
  }
  return undefined;
}
