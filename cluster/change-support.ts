import { messageOf, NetError } from "../lib/error.ts";
import { formatList } from "../lib/log.ts";
import { compareText } from "../lib/text/compare.ts";
import type { RpcMethod } from "./rpc/rpc.ts";
import { findServingNodes, type ServingSource } from "./serving.ts";
import type { ClusterSource } from "./source.ts";

/** The parts of a cluster source that the commands for settings and networks use. */
export type ChangeSource = Pick<
  ClusterSource,
  "self" | "definition" | "rpc" | "isSettled" | "master" | "members" | "current" | "probeTunnel" | "trust" | "dcos"
> &
  ServingSource;

/** Returns true once the initial sync is complete. Before then, a missing record or node may still be in transit. */
export function isSynced({ isSettled, definition }: ChangeSource): boolean {
  return isSettled && definition.syncState !== "pending";
}

/** Throws a NetError unless this node has the current cluster definition and can store and share a change to it. */
export function requireSynced(source: ChangeSource, tried: string): void {
  const rejection = source.trust?.commands.rejection();
  if (rejection !== undefined) throw new NetError("permission", { tried, ...rejection });
  source.definition.requireWritable(tried);
  if (isSynced(source)) return;
  const reason = "this node has not completed its initial sync with the cluster";
  throw new NetError("unavailable", { tried, reason, remedy: "try again in a few seconds" });
}

/** Returns the ID of the overlay leader. Throws a NetError if there is none. */
export function requireLeader(source: ChangeSource, tried: string): string {
  if (source.master()?.leading !== undefined) return source.self.id;
  const [leader] = [...source.facts.view.snapshot().nodes]
    .map(([id, { fact, liveness }]) => ({
      id,
      liveness,
      standby: fact.body.standby,
      epoch: fact.body.authority.overlayEpoch ?? 0,
    }))
    .sort((a, b) => b.epoch - a.epoch);
  if (leader?.liveness === "alive" && leader.epoch > 0 && !leader.standby && leader.id !== source.self.id)
    return leader.id;
  throw noLeaderError(tried);
}

export const NO_LEADER_REMEDY = "start or reconnect a master; `dcos-net status` shows how to replace a lost one";

export function noLeaderError(tried: string): NetError {
  return new NetError("unavailable", { tried, reason: "no overlay leader is reachable", remedy: NO_LEADER_REMEDY });
}

export function nodeName({ facts }: ChangeSource, id: string): string {
  return facts.view.snapshot().nodes.get(id)?.fact.body.name ?? id;
}

/** Lists the nodes without a live agent, including those that keep their subnets after gossip has discarded them. */
export function listAbsentNodes(source: ChangeSource): string[] {
  const statuses = new Map(Array.from(source.members(), ({ id, status }) => [id, status]));
  const ids = new Set([...statuses.keys(), ...(source.current()?.cluster.nodes.map(({ name }) => name) ?? [])]);
  return [...ids].filter((id) => statuses.get(id) !== "alive");
}

/**
 * Call before a change that breaks the tunnel to every node that has not applied it. Throws a NetError `unavailable` if
 * a node cannot receive the change but still carries traffic. A host that is down loses nothing, because its
 * agent receives the change when it boots.
 */
export async function requireNoUnattendedHosts(source: ChangeSource, tried: string, remedy: string): Promise<void> {
  const serving = await findServingNodes(source, listAbsentNodes(source));
  const names = [...serving.keys()].map((id) => nodeName(source, id));
  if (names.length === 0) return;
  const reason = `these hosts are up without a reachable agent, and their containers would be disconnected until it returns: ${formatList(names.sort())}`;
  throw new NetError("unavailable", { tried, reason, remedy });
}

/** Calls a method on every live node. Returns the responses by node ID, without the failed calls. */
export async function queryLiveNodes<Request, Response>(
  { facts, rpc }: ChangeSource,
  method: RpcMethod<Request, Response>,
  request: Request,
): Promise<Map<string, Response>> {
  const calls = [...facts.view.snapshot().nodes]
    .filter(([, { liveness }]) => liveness === "alive")
    .map(async ([id]) => [id, await rpc.call(id, method, request)] as const);
  const results = await Promise.allSettled(calls);
  return new Map(results.flatMap((result) => (result.status === "fulfilled" ? [result.value] : [])));
}

export interface NodeRef {
  readonly id: string;
  readonly name: string;
}

/** Calls a method on every node, or only on this one. Both lists are sorted by node name. */
export async function callEveryNode<Request, Response>(
  source: ChangeSource,
  method: RpcMethod<Request, Response>,
  request: Request,
  isLocalOnly: boolean,
): Promise<{
  answers: (NodeRef & { readonly response: Response })[];
  unknown: (NodeRef & { readonly cause: string })[];
}> {
  const refer = (id: string): NodeRef => ({ id, name: nodeName(source, id) });
  const answers: (NodeRef & { readonly response: Response })[] = [];
  const unknown = (isLocalOnly ? [] : listAbsentNodes(source)).map((id) => ({
    ...refer(id),
    cause: "no agent is reachable",
  }));
  const live = isLocalOnly ? [source.self] : [...source.members()].filter(({ status }) => status === "alive");
  await Promise.all(
    live.map(async ({ id }) => {
      try {
        const response = await source.rpc.call(id, method, request);
        answers.push({ ...refer(id), response });
      } catch (error) {
        unknown.push({ ...refer(id), cause: describeFailure(error) });
      }
    }),
  );
  const byName = (a: NodeRef, b: NodeRef): number => compareText(a.name, b.name);
  return { answers: answers.sort(byName), unknown: unknown.sort(byName) };
}

function describeFailure(error: unknown): string {
  return (error instanceof NetError && error.reason) || messageOf(error);
}
