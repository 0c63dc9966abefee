import type { ApiState } from "../../agent/http/state.ts";
import type { NodeView, Snapshot } from "../../facts/view.ts";
import { isPoolTask, type RegisteredTask } from "../../inventory/task.ts";
import { describeBalancers } from "../../l7lb/api/balancer-description.ts";
import { type BalancerDescription, DESCRIBE_BALANCERS } from "../../l7lb/api/balancer-query.ts";
import type { BackendEntry, PoolProblem } from "../../l7lb/report.ts";
import { systemClock } from "../../lib/clock.ts";
import { forEachSliced } from "../../lib/scheduling/time-slice.ts";
import { compareText } from "../../lib/text/compare.ts";
import { formatCount } from "../../lib/text/count.ts";
import { queryNodes } from "../../policy/agent/query-nodes.ts";
import { QUERY_CACHE } from "../agent/query-cache.ts";
import { type NodeGap, PAUSE_PER_NODE_MS, toCoverage } from "./gaps.ts";
import type { Coverage } from "./shape.ts";

const GATHER_LIMIT_MS = 8000;
/** Validating and comparing one server takes about a twentieth of this time. */
const PAUSE_PER_SERVER_MS = 0.1;
const UNSUPPORTED = { state: "unsupported", cause: "the node's load balancer has not started" };
const UNREACHABLE = { state: "no-response", cause: "the node is unreachable" };

export interface BalancerNode {
  readonly id: string;
  readonly name: string;
}

/** A backend, with the nodes on which it has this state. */
export interface SharedBackend {
  readonly pool: string;
  readonly failure: string | undefined;
  readonly backend: BackendEntry;
  readonly nodes: BalancerNode[];
}

export interface SharedProblem extends PoolProblem {
  readonly pool: string;
  readonly nodes: BalancerNode[];
}

/** The reports of the cluster's layer 7 load balancers. This node's report is current and comes first. */
export interface Balancers {
  /** The nodes that run a load balancer, whether or not they have responded. */
  readonly nodes: readonly BalancerNode[];
  readonly groups: readonly string[];
  readonly backends: readonly SharedBackend[];
  readonly problems: readonly SharedProblem[];
  readonly coverage: Coverage;
}

/** Keeps one copy of the entries that several nodes report, so that memory does not grow with the number of nodes. */
class Merger {
  backends = new Map<bigint | number, SharedBackend>();
  readonly problems = new Map<string, SharedProblem>();
  readonly groups = new Set<string>();
  servers = 0;

  async add(node: BalancerNode, { groups, pools }: BalancerDescription): Promise<void> {
    for (const group of groups) this.groups.add(group);
    for (const { name: pool, failure, backends, problems } of pools) {
      for (const problem of problems)
        this.problems.getOrInsert(JSON.stringify([pool, problem]), { ...problem, pool, nodes: [] }).nodes.push(node);
      await forEachSliced(backends, (backend) => {
        // A node reaches its own tasks at other addresses than its peers do, which is no difference in state.
        const states = backend.servers.map(({ ip: _ip, port: _port, ...state }) => JSON.stringify(state)).sort();
        const key = Bun.hash(JSON.stringify([pool, failure, backend.name, backend.reachedBy, states]));
        this.backends.getOrInsert(key, { pool, failure, backend, nodes: [] }).nodes.push(node);
        this.servers += states.length;
      });
    }
  }

  /** The order in which the nodes respond must not change a view. */
  sort(): void {
    const compare = (a?: BalancerNode, b?: BalancerNode): number => compareText(a?.name ?? "", b?.name ?? "");
    for (const { nodes } of [...this.backends.values(), ...this.problems.values()]) nodes.sort(compare);
    this.backends = new Map([...this.backends].sort(([, a], [, b]) => compare(a.nodes[0], b.nodes[0])));
  }
}

export async function readBalancers(state: ApiState): Promise<Balancers> {
  const self = { id: state.self.id, name: state.self.name };
  const { groups, pools } = describeBalancers(state);
  const peers = listBalancerNodes(state.facts()).filter(({ id }) => id !== self.id);
  const result =
    peers.length === 0
      ? { value: { merger: new Merger(), gaps: [] } }
      : await QUERY_CACHE.get(state).read({
          key: "balancers",
          run: () => gather(state, peers),
          pauseMs: ({ merger }) => peers.length * PAUSE_PER_NODE_MS + merger.servers * PAUSE_PER_SERVER_MS,
        });
  const remote = result.value?.merger ?? new Merger();
  return {
    nodes: pools.length > 0 ? [self, ...peers] : peers,
    groups: [...new Set([...groups, ...remote.groups])],
    backends: [
      ...pools.flatMap(({ name: pool, failure, backends }) =>
        backends.map((backend) => ({ pool, failure, backend, nodes: [self] })),
      ),
      ...remote.backends.values(),
    ],
    problems: [
      ...pools.flatMap(({ name: pool, problems }) => problems.map((problem) => ({ ...problem, pool, nodes: [self] }))),
      ...remote.problems.values(),
    ],
    coverage: toCoverage(result, ({ gaps }) => gaps),
  };
}

const hasL7 = ({ fact }: NodeView): boolean => fact.body.l7 !== undefined;
const isPool = ({ body }: RegisteredTask): boolean => isPoolTask(body);

/** A node that runs only the Admin Router pool has no `l7` field. The result is sorted by name. */
function listBalancerNodes({ nodes, inventory }: Snapshot): BalancerNode[] {
  const ids = new Set(
    [...nodes.select(hasL7).map(({ fact }) => fact), ...inventory.registrations.select(isPool)].map(
      ({ owner }) => owner,
    ),
  );
  return [...ids]
    .map((id) => ({ id, name: nodes.get(id)?.fact.body.name ?? id }))
    .sort((a, b) => compareText(a.name, b.name));
}

async function gather(state: ApiState, peers: readonly BalancerNode[]): Promise<{ merger: Merger; gaps: NodeGap[] }> {
  const merger = new Merger();
  const { nodes } = state.facts();
  const queried = peers.map((node) => ({
    ...node,
    gap: nodes.get(node.id)?.liveness === "alive" ? undefined : UNREACHABLE,
  }));
  const options = { clock: systemClock, limitMs: GATHER_LIMIT_MS, unsupported: UNSUPPORTED };
  const gaps = await queryNodes(queried, options, async ({ id, name }) => {
    const description = await state.rpc().call(id, DESCRIBE_BALANCERS, {});
    await merger.add({ id, name }, description);
    const { omitted } = description;
    const cause = `${formatCount(omitted, "item")} did not fit in the response; run \`dcos-net l7 ls\` on the node`;
    return omitted === 0 ? undefined : { state: "overflowed", cause };
  });
  merger.sort();
  return { merger, gaps };
}
