import type { History } from "../api/history.ts";
import type { ApiState } from "../api/state.ts";
import type { ClusterSource } from "../cluster/source.ts";
import type { DnsState } from "../dns/report.ts";
import type { StatusBody } from "../facts/fact.ts";
import type { VipState } from "../l4lb/report.ts";
import type { L7State } from "../l7lb/report.ts";
import { systemClock } from "../lib/clock.ts";
import type { Retries } from "../lib/retries.ts";
import type { OverlayStatus } from "../overlay/leader/types.ts";
import type { Agent } from "./overlay/start.ts";

const STATUS = { configuring: "STATUS_CONFIGURING", ok: "STATUS_OK", failed: "STATUS_FAILED" } as const;

/** The running agent as the HTTP API sees it, with its DNS server and its virtual IPs, if it has them, what its
 *  diagnosis finds, and what has changed. */
export function apiStateOf(
  source: ClusterSource,
  agent: Pick<Agent, "overlay">,
  dns: DnsState | undefined,
  vips: VipState | undefined,
  l7: L7State | undefined,
  diagnosis: Pick<ApiState, "findings" | "paths">,
  history: History,
  retries: Retries,
  tls: ApiState["tls"],
): ApiState {
  const facts = () => source.facts.view.snapshot();
  return {
    // The host may get another name or address.
    get self() {
      return { ...source.self, address: source.self.addresses[0] ?? "" };
    },
    now: () => systemClock.now(),
    isSettled: () => source.isSettled,
    members: () => source.members(),
    facts,
    master: () => source.master(),
    statusOf: (node, overlay) => overlayStatus(node, facts().statuses.get(`${node}/${overlay}`)?.body),
    overlay: () => ({ attempts: source.attempts, ...agent.overlay() }),
    gossip: () => source.gossip(),
    dns: () => dns,
    vips: () => vips,
    tls,
    l7: () => l7,
    pools: () => source.pools.latest(),
    writePool: (name, document) => source.pools.write(name, document),
    findings: () => diagnosis.findings(),
    paths: () => diagnosis.paths(),
    history: () => history,
    drain: (target, id) => source.drains.add(target, id),
    undrain: (target, id) => source.drains.delete(target, id),
    unfinished: () => retries.list(),
    sources: () => source.taskSources(),
    forget: (ids) => source.forget(ids),
  };
}

function overlayStatus(node: string, body: StatusBody | undefined): OverlayStatus | undefined {
  if (body === undefined) return undefined;
  const { overlay, state, error, containers = 0 } = body;
  return { node, overlay, status: STATUS[state], error, containers };
}
