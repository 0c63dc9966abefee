import type { ApiState, MemberState } from "../../api/state.ts";
import type {
  BalancerSeen,
  ClusterSeen,
  DnsSeen,
  IdleSeen,
  Observations,
  OverlaySeen,
  ToldSeen,
  VipsSeen,
} from "../../diagnosis/observations.ts";
import type { DnsReport } from "../../dns/report.ts";
import type { Snapshot } from "../../facts/view.ts";
import type { VipRow } from "../../l4lb/row.ts";
import type { PoolReport } from "../../l7lb/report.ts";
import { memoLast } from "../../lib/memo.ts";

/** A running agent without what is found of it. */
export type Observed = Omit<ApiState, "findings" | "paths">;

/** Repairs that are counted together, milliseconds. */
const REPAIRS_MS = 120_000;
const LABELS_TOLD = 5;
const IDLE_TOLD = 20;

/** What the agent knows without looking anywhere. `problem`: of the cluster, as its source says it. `hasOutside`: there
 *  is a default route. */
export function observe(state: Observed, problem: string | undefined, hasOutside = true): Observations {
  const dns = state.dns()?.report();
  const told = troublesOfOthers(state.facts().nodes, state.self.id);
  const tls = state.tls();
  return {
    overlay: overlaySeen(state),
    cluster: clusterSeen(state, problem),
    unfinished: state.unfinished(),
    sources: [...state.sources()].map(({ name, problem: said }) => ({
      name,
      ...(said !== undefined && { problem: said }),
    })),
    ...(dns && { dns: dnsSeen(dns, hasOutside) }),
    ...(state.vips() && { vips: vipsSeen(state) }),
    ...(tls && { tls }),
    balancers: [...(state.l7()?.pools() ?? [])].map(balancerSeen),
    ...(told.length > 0 && { told }),
  };
}

function overlaySeen({ overlay, facts, self, now }: Observed): OverlaySeen {
  const { loop, failure, warnings, repaired } = overlay();
  const { refusal, overlays = [] } = facts().assignments.get(self.id)?.body ?? {};
  const times = new Map<string, number>();
  for (const { at, objects } of repaired) {
    if (now() - Date.parse(at) > REPAIRS_MS) continue;
    for (const object of objects) times.set(object, (times.get(object) ?? 0) + 1);
  }
  return {
    failuresInARow: loop.failuresInARow,
    ...(failure && { failure }),
    hasSucceeded: loop.lastSuccess !== undefined,
    warnings,
    refusals: [
      ...(refusal === undefined ? [] : [{ said: refusal }]),
      ...overlays.flatMap(({ name, refusal: said }) => (said === undefined ? [] : { overlay: name, said })),
    ],
    repairs: Array.from(times, ([object, count]) => ({ object, times: count })),
  };
}

function clusterSeen(
  { isSettled, facts, self, master, gossip, members }: Observed,
  problem: string | undefined,
): ClusterSeen {
  const leadership = master()?.problem;
  return {
    isSettled: isSettled(),
    ...(gossip() === undefined && { isStatic: true }),
    // A static cluster has no leader that gives anything.
    hasAssignment: gossip() === undefined || facts().assignments.has(self.id),
    ...(problem !== undefined && problem !== leadership && { problem }),
    ...(leadership !== undefined && { leadership }),
    hasDouble: (gossip()?.nameConflicts ?? 0) > 0,
    others: [...members()].filter(({ id, status }) => id !== self.id && isThere(status)).length,
  };
}

/** Neither gone on purpose nor forgotten. */
export function isThere(status: MemberState["status"]): boolean {
  return status !== "left" && status !== "forgotten";
}

function dnsSeen({ waiting, problems, forwarding }: DnsReport, hasOutside: boolean): DnsSeen {
  return {
    hasOutside,
    waiting: waiting.map((address) => ({ address })),
    problems,
    zones: forwarding.zones.map(({ zone, upstreams }) => ({
      zone,
      upstreams: upstreams.map(({ upstream, health, latencyMs, lastFailure, invents, answered }) => ({
        upstream,
        health,
        invents,
        isOutside: !hasOutside && answered === 0 && lastFailure?.startsWith("ENETUNREACH") === true,
        ...(latencyMs !== undefined && { latencyMs }),
        ...(lastFailure !== undefined && { lastFailure }),
      })),
    })),
  };
}

function vipsSeen({ vips }: Observed): VipsSeen {
  const problem = vips()?.problem();
  const report = vips()?.current();
  return {
    ...(problem !== undefined && { problem }),
    labels: report === undefined ? [] : [...report.problems().take(LABELS_TOLD)],
    idle: report?.isSettled === true ? [...idleIn(report.rows())].slice(0, IDLE_TOLD) : [],
  };
}

function balancerSeen({ name, balancer, problems }: PoolReport): BalancerSeen {
  const problem = balancer()?.failure;
  return {
    pool: name,
    ...(problem !== undefined && { problem }),
    refused: [...problems()].slice(0, LABELS_TOLD).map(({ object, at, problem: said, remedy }) => {
      return { object, cause: at === undefined ? said : `${at} ${said}`, remedy };
    }),
  };
}

function* idleIn(rows: Iterable<VipRow>): Generator<IdleSeen> {
  for (const { vip, service, members, lost } of rows) {
    if (!lost && service.backends.some(({ weight }) => weight > 0)) continue;
    const { place, port } = vip;
    const count = (is: (member: VipRow["members"][number]) => boolean): number => members.filter(is).length;
    yield {
      vip: `${place.kind === "name" ? place.name : place.ip}:${port}`,
      tasks: members.length,
      unhealthy: count(({ drain }) => drain?.cause === "unhealthy"),
      drained: count(({ drain }) => drain?.cause === "drained"),
      lost: count((member) => member.lost),
    };
  }
}

const troublesOfOthers = memoLast((nodes: Snapshot["nodes"], self: string): readonly ToldSeen[] =>
  [...nodes].flatMap(([node, { fact }]) => {
    const { name, troubles = [] } = fact.body;
    return node === self ? [] : troubles.map((trouble) => ({ node, name, ...trouble }));
  }),
);
