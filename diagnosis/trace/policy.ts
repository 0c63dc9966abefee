import type { ApiOptions } from "../../agent/cli/api-option.ts";
import type { App } from "../../agent/feature.ts";
import { formatIp, parseIp } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import type { CheckQuery } from "../../policy/api/policy-check.ts";
import { fetchCheck, formatEnd } from "../../policy/cli/check.ts";
import type { Hop } from "./hop.ts";
import { findSource, type TraceOrigin } from "./origin.ts";

/**
 * Returns a failed hop if a policy refuses connections from the origin to an address. A string origin is the ID of a
 * node. `port` has the form `tcp/80` or `icmp`.
 */
export type PolicyLookup = (origin: TraceOrigin | string, to: string, port: string) => Promise<Hop | undefined>;

export function createPolicyLookup(app: App, options: ApiOptions, self: string): PolicyLookup {
  return async (origin, to, port) => {
    const from = typeof origin === "string" ? origin : nameOrigin(origin, to, self);
    return from === undefined ? undefined : findRefusal(app, options, { from, to, port });
  };
}

function nameOrigin(origin: TraceOrigin, to: string, self: string): string | undefined {
  if (!origin.isContainer) return self;
  const source = findSource(origin, parseIp(to));
  return source && formatIp(source);
}

async function findRefusal(app: App, options: ApiOptions, query: CheckQuery): Promise<Hop | undefined> {
  const body = await fetchCheck(app, options, query).catch((error: unknown) => {
    // An older agent and a static cluster have no policies.
    if (error instanceof NetError) return undefined;
    throw error;
  });
  for (const { client, server, port, egress, ingress, warnings } of body?.paths ?? []) {
    const reasons = [egress, ingress].flatMap(({ outcome, explanation }) => (outcome === "refused" ? explanation : []));
    if (reasons.length === 0) continue;
    return {
      hop: "policy",
      ok: false,
      text: `${port} from ${formatEnd(client)} to ${formatEnd(server)} is refused: ${[reasons.join(", and "), ...warnings].join("; ")}`,
      remedy: `add a rule for this connection, and verify it with \`dcos-net policy check ${query.from} ${query.to} ${query.port}\``,
    };
  }
  return undefined;
}
