import { HAS_CLOSED_NETWORK } from "../../agent/contracts/packet-path.ts";
import type { FeatureFindings } from "../../agent/feature.ts";
import { isReachable } from "../../inventory/reachable.ts";
import type { VipState } from "../report.ts";
import type { VipRow } from "../row.ts";
import { backendName } from "../service.ts";
import { type IdleVip, type ObservedVips, VIP_RULES, type VipObservations } from "./rules/vips.ts";
import { VIP_STATE } from "./state.ts";

const MAX_LABEL_PROBLEMS = 5;
const MAX_IDLE_VIPS = 20;

export const VIP_FINDINGS: FeatureFindings<VipObservations> = {
  rules: VIP_RULES,
  observe(state) {
    const vips = VIP_STATE.read(state);
    return vips === undefined ? {} : { vips: observeVips(vips, HAS_CLOSED_NETWORK.read(state) === true) };
  },
};

function observeVips(vips: VipState, hasClosedOverlay: boolean): ObservedVips {
  const problem = vips.problem();
  const report = vips.current();
  const stopped = [...(vips.stopped?.() ?? [])].slice(0, MAX_IDLE_VIPS).map(([vip, reason]) => ({ vip, reason }));
  const labels = [...(report?.problems() ?? [])];
  return {
    ...(problem !== undefined && { problem }),
    ...(hasClosedOverlay && report?.dataplane.kind === "socket" && { isBlockedByClosedNetworks: true }),
    labels: labels.slice(0, MAX_LABEL_PROBLEMS),
    ...(labels.length > MAX_LABEL_PROBLEMS && { omittedLabels: labels.length - MAX_LABEL_PROBLEMS }),
    ...(stopped.length > 0 && { stopped }),
    idle: report?.isSettled === true ? [...findIdleVips(report.totals.degraded).take(MAX_IDLE_VIPS)] : [],
  };
}

/** Reports each virtual IP once, although it has a row for each address family and protocol. */
function* findIdleVips(rows: Iterable<VipRow>): Generator<IdleVip> {
  const reported = new Set<string>();
  for (const { vip, members, lost } of rows) {
    const { host, port } = vip;
    const name = host.kind === "name" ? `${host.name}:${port}` : backendName({ ip: host.ip, port });
    if (reported.has(name)) continue;
    reported.add(name);
    const count = (predicate: (member: VipRow["members"][number]) => boolean): number =>
      members.filter(predicate).length;
    const keptNodes = new Set(members.flatMap(({ fact, drain }) => (lost && drain === undefined ? fact.owner : [])));
    yield {
      vip: name,
      tasks: members.length,
      unhealthy: count(({ drain }) => drain?.cause === "unhealthy"),
      drained: count(({ drain }) => drain?.cause === "drained"),
      stopping: count(({ drain }) => drain?.cause === "killing"),
      lost: count(({ fact }) => !isReachable(fact)),
      ...(keptNodes.size > 0 && { keptNodes: [...keptNodes] }),
    };
  }
}
