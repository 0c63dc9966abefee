import { type ApiOptions, queryAgent } from "../../agent/cli/api-option.ts";
import type { Config } from "../../agent/config/config.ts";
import type { App } from "../../agent/feature.ts";
import type { Finding } from "../../agent/health/finding.ts";
import type { NodeEntry } from "../../agent/http/nodes.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { isL4lbUnavailable } from "../../l4lb/api/error-cause.ts";
import { NetError } from "../../lib/error.ts";
import type { NetworkSpec } from "../../overlay/api/networks.ts";
import { Capturer, type QueryAgent } from "./capture.ts";
import { createPolicyLookup, type PolicyLookup } from "./policy.ts";

/** The agent may be suspended, or the fault under investigation may also affect the loopback interface. */
const FIRST_RESPONSE_MS = 15_000;

/** The cluster state and the services that are available to a trace. */
export interface TraceContext {
  readonly kernel: Kernel;
  readonly config: Config;
  readonly hasAgent: boolean;
  /** Empty without an agent. */
  readonly nodes: readonly NodeEntry[];
  readonly networks: readonly NetworkSpec[];
  /** The agent's findings, including reports from other nodes. */
  readonly findings: readonly Finding[];
  readonly query: QueryAgent;
  readonly findPolicyRefusal: PolicyLookup;
  readonly capturer: Capturer;
  /** Collects one sentence for each piece of evidence that the trace could not get. */
  readonly missing: Set<string>;
}

/** Fetches the nodes, networks and findings. If the local agent is unavailable, the trace continues without them. */
export async function fetchTraceContext(app: App, options: ApiOptions): Promise<TraceContext> {
  let failure: NetError | undefined;
  // If the agent hangs, every further request would wait for its own timeout.
  const query: QueryAgent = (path, body) => (failure ? Promise.reject(failure) : queryAgent(app, options, path, body));
  const missing = new Set<string>();
  const nodes = (await queryAgent(app, options, "/v1/nodes", undefined, FIRST_RESPONSE_MS).catch((error: unknown) => {
    if (!(error instanceof NetError) || options.api !== undefined) throw error;
    failure = error;
    missing.add(`no cluster state, findings or kernel evidence: cannot ${error.tried}: ${error.reason ?? error.code}`);
    return undefined;
  })) as readonly NodeEntry[] | undefined;
  const hasAgent = nodes !== undefined;
  // A node that has no assignment yet cannot list the networks.
  const [findings, networks] = hasAgent
    ? await Promise.all([query("/v1/findings"), query("/v1/networks").catch(() => [])])
    : [[], []];
  return {
    kernel: app.kernel,
    config: app.inspectSettings().config,
    hasAgent,
    nodes: nodes ?? [],
    networks: networks as readonly NetworkSpec[],
    findings: findings as readonly Finding[],
    query,
    findPolicyRefusal: createPolicyLookup(query, nodes?.find(({ self }) => self)?.id ?? ""),
    capturer: new Capturer(hasAgent ? query : undefined, nodes ?? [], missing),
    missing,
  };
}

/** Replaces the error of a disabled layer 4 load balancer with undefined. */
export function ignoreDisabledVips(error: unknown): undefined {
  if (!isL4lbUnavailable(error)) throw error;
  return undefined;
}

/** Returns at most `max` items, and reports the rest as missing evidence. `outcome` is like `backends were probed`. */
export function takeFirst<T>({ missing }: TraceContext, items: readonly T[], max: number, outcome: string): T[] {
  if (items.length > max) missing.add(`only ${max} of ${items.length} ${outcome}`);
  return items.slice(0, max);
}
