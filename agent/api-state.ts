import type { OverlayStatus } from "../cluster/allocation/types.ts";
import type { ClusterSource } from "../cluster/source.ts";
import type { StatusBody } from "../facts/fact.ts";
import { findStatus } from "../facts/find-status.ts";
import type { Contributors } from "./extension-point.ts";
import type { AgentEnvironment } from "./feature.ts";
import { type ApiState, FINDINGS_STATE } from "./http/state.ts";

const STATUS = { configuring: "STATUS_CONFIGURING", ok: "STATUS_OK", failed: "STATUS_FAILED" } as const;

/**
 * Creates the API state, to which each feature adds its slots when it starts. `source` is a function because the
 * cluster source does not exist until the cluster feature has started.
 */
export function createApiState(
  source: () => ClusterSource,
  features: Contributors,
  { config, retries, clock }: AgentEnvironment,
): ApiState {
  const facts = () => source().facts.view.snapshot();
  const state: ApiState = {
    features,
    config,
    findings: (extent) => FINDINGS_STATE.read(state)?.findings(extent) ?? [],
    get trust() {
      return source().trust?.commands;
    },
    // A getter, because the host's name and address can change.
    get self() {
      return { ...source().self, address: source().self.addresses[0] ?? "" };
    },
    now: () => clock.now(),
    isSettled: () => source().isSettled,
    members: () => source().members(),
    facts,
    serving: source,
    master: () => source().master(),
    masters: () => source().masters,
    statusOf: (node, overlay) => toOverlayStatus(node, findStatus(facts().statuses, node, overlay)),
    gossip: () => source().gossip(),
    pools: () => source().pools.latest(),
    openChange: (request) => source().definition.changes.open(request),
    writePool: (...change) => source().pools.write(...change),
    rpc: () => source().rpc,
    drains: () => source().drains,
    unfinished: () => retries.list(),
    sources: () => source().taskSources(),
    forget: (ids) => source().forget(ids),
  };
  return state;
}

function toOverlayStatus(node: string, body: StatusBody | undefined): OverlayStatus | undefined {
  if (body === undefined) return undefined;
  const { overlay, state, error, containers = 0 } = body;
  return { node, overlay, status: STATUS[state], error, containers };
}
