import type { GossipReport } from "../../cluster/source.ts";
import { KINDS, type TableName } from "../../facts/fact.ts";
import { countReplacedKinds } from "../../history/previous-release/facts.ts";
import { countUnreachable, isReachable } from "../../inventory/reachable.ts";
import type { RegisteredTask } from "../../inventory/task.ts";
import { TrieMap } from "../../lib/collections/trie.ts";
import { countBy, counter, gauge, labelled, type Metric } from "../http/metric.ts";
import type { ApiState } from "../http/state.ts";

const STATUSES = ["alive", "remembered", "unreachable", "left"] as const;
const TASK_STATES = ["preparing", "running", "killing", "terminal"] as const;
const TASK_COUNTERS = TASK_STATES.map(
  (state) =>
    [state, TrieMap.createCounter<RegisteredTask>((fact) => fact.body.state === state && isReachable(fact))] as const,
);

/** Most gossip metrics have no samples in a static cluster. */
export const GOSSIP_METRICS: readonly Metric[] = [
  labelled(
    "gauge",
    "dcos_net_gossip_members",
    "status",
    "Number of gossip members, including this node. Remembered members are known only from the saved snapshot.",
    ({ state }) => {
      const statuses = [...state.members()].flatMap(({ status }) => (status === "forgotten" ? [] : status));
      return countBy(STATUSES, statuses);
    },
  ),
  gauge("dcos_net_gossip_settled", "1 if the initial sync has completed, otherwise 0.", ({ state }) =>
    state.isSettled() ? 1 : 0,
  ),
  labelled("counter", "dcos_net_gossip_datagrams_total", "direction", "Number of gossip UDP packets.", ({ state }) => {
    return gossipPairs(state, ({ counts }) => ({ sent: counts.sentDatagrams, received: counts.receivedDatagrams }));
  }),
  labelled("counter", "dcos_net_gossip_frames_total", "direction", "Number of gossip TCP messages.", ({ state }) => {
    return gossipPairs(state, ({ counts }) => ({ sent: counts.sentFrames, received: counts.receivedFrames }));
  }),
  labelled("counter", "dcos_net_gossip_bytes_total", "direction", "Gossip bytes over UDP and TCP.", ({ state }) => {
    return gossipPairs(state, ({ counts }) => ({ sent: counts.sentBytes, received: counts.receivedBytes }));
  }),
  labelled(
    "counter",
    "dcos_net_gossip_dropped_packets_total",
    "reason",
    "Number of dropped gossip packets (foreign: different secret, cluster identity or format; forged: failed authentication).",
    ({ state }) => {
      return gossipPairs(state, ({ counts: { foreign, forged, replayed, malformed } }) => {
        return { foreign, forged, replayed, malformed };
      });
    },
  ),
  gauge(
    "dcos_net_gossip_pending_rumors",
    "Number of updates that this node is still broadcasting.",
    ({ state }) => state.gossip()?.pendingRumors,
  ),
  gauge(
    "dcos_net_gossip_slowness",
    "Gossip timeout multiplier, from 1 to 9. Above 1, the node suspects that it is slow itself.",
    ({ state }) => state.gossip()?.slowness,
  ),
  counter(
    "dcos_net_gossip_name_conflicts_total",
    "Number of packets received from another node that uses this node's ID.",
    ({ state }) => state.gossip()?.nameConflicts,
  ),
];

/** Metrics for facts, tasks and task sources. */
export const FACT_METRICS: readonly Metric[] = [
  labelled("gauge", "dcos_net_facts", "kind", "Number of facts in the cluster view.", ({ state }) => {
    const snapshot = state.facts();
    const countOmitted = (table: TableName): number => (table === "workloads" ? countUnreachable(snapshot[table]) : 0);
    const counts = KINDS.map(({ kind, table }): [string, number] => [kind, snapshot[table].size - countOmitted(table)]);
    return [...counts, ...countReplacedKinds(snapshot, state.pools().size)];
  }),
  counter(
    "dcos_net_facts_changes_total",
    "Number of changes to the cluster view.",
    ({ state }) => state.facts().generation,
  ),
  labelled(
    "counter",
    "dcos_net_facts_refused_total",
    "reason",
    "Number of rejected facts from other nodes (invalid: malformed or wrong owner; limit: too many or too large).",
    ({ state }) => {
      return gossipPairs(state, ({ refusedFacts, overLimit }) => ({ invalid: refusedFacts, limit: overLimit }));
    },
  ),
  labelled("gauge", "dcos_net_tasks", "state", "Number of distinct tasks in the cluster.", ({ state }) =>
    TASK_COUNTERS.map(([name, count]) => [name, count(state.facts().inventory.registrations)]),
  ),
  gauge(
    "dcos_net_unreachable_tasks",
    "Number of tasks that this node cannot reach. dcos_net_tasks omits them.",
    ({ state }) => countUnreachable(state.facts().inventory.registrations),
  ),
  labelled("gauge", "dcos_net_source_tasks", "source", "Number of tasks from each local source.", ({ state }) =>
    [...state.sources()].map(({ name, tasks }) => [name, tasks] as const),
  ),
  labelled("gauge", "dcos_net_source_up", "source", "1 if the task source is healthy, otherwise 0.", ({ state }) =>
    [...state.sources()].map(({ name, problem }) => [name, problem === undefined ? 1 : 0] as const),
  ),
];

/** Returns pairs of label value and sample value, or an empty list in a static cluster. */
function gossipPairs(
  { gossip }: ApiState,
  valuesOf: (gossip: GossipReport) => Readonly<Record<string, number>>,
): [string, number][] {
  const report = gossip();
  return report === undefined ? [] : Object.entries(valuesOf(report));
}
