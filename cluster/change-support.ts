import type { Snapshot } from "../facts/view.ts";
import { NetError } from "../lib/error.ts";
import { requireSupport, supportsDefinition } from "./definition/support.ts";
import type { RpcMethod } from "./rpc/rpc.ts";
import type { ClusterSource } from "./source.ts";

/** The parts of a cluster source that the commands for settings and networks use. */
export type ChangeSource = Pick<
  ClusterSource,
  "self" | "definition" | "rpc" | "isSettled" | "master" | "members" | "trust" | "dcos"
> & {
  readonly facts: { readonly view: { snapshot(): Snapshot } };
};

/** Returns true once the initial sync is complete. Before then, a missing record or node may still be in transit. */
export function isSynced({ isSettled, definition }: ChangeSource): boolean {
  return isSettled && definition.syncState !== "pending";
}

/** Throws a NetError unless this node has the current cluster definition and can share a change to it. */
export function requireSynced(source: ChangeSource, tried: string): void {
  const rejection = source.trust?.commands.rejection();
  if (rejection !== undefined) throw new NetError("permission", { tried, ...rejection });
  if (isSynced(source)) return;
  const reason = "this node has not completed its initial sync with the cluster";
  throw new NetError("unavailable", { tried, said: reason, remedy: "try again in a few seconds" });
}

/**
 * Returns the ID of the overlay leader. Throws a NetError if there is none, or if any master runs an older release,
 * because such a master would revert the change once elected.
 */
export function requireLeader(source: ChangeSource, tried: string): string {
  const nodes = [...source.facts.view.snapshot().nodes];
  requireSupport({ nodes: new Map(nodes.filter(([, { fact }]) => fact.body.role === "master")) }, tried);
  if (source.master()?.leading !== undefined) return source.self.id;
  const [leader] = nodes
    .map(([id, { fact, liveness }]) => ({ id, liveness, epoch: fact.body.speaks.overlayEpoch ?? 0 }))
    .sort((a, b) => b.epoch - a.epoch);
  if (leader?.liveness === "alive" && leader.epoch > 0 && leader.id !== source.self.id) return leader.id;
  throw noLeaderError(tried);
}

export const NO_LEADER_REMEDY = "start a master, or replace a lost one with `dcos-net node promote NODE`";

export function noLeaderError(tried: string): NetError {
  return new NetError("unavailable", { tried, said: "no overlay leader is reachable", remedy: NO_LEADER_REMEDY });
}

export function nodeName({ facts }: ChangeSource, id: string): string {
  return facts.view.snapshot().nodes.get(id)?.fact.body.name ?? id;
}

/** Calls a method on every live node that supports it. Returns the responses by node ID, without the failed calls. */
export async function queryLiveNodes<Request, Response>(
  { facts, rpc }: ChangeSource,
  method: RpcMethod<Request, Response>,
  request: Request,
): Promise<Map<string, Response>> {
  const calls = [...facts.view.snapshot().nodes]
    .filter(([, { liveness, fact }]) => liveness === "alive" && supportsDefinition(fact.body))
    .map(async ([id]) => [id, await rpc.call(id, method, request)] as const);
  const results = await Promise.allSettled(calls);
  return new Map(results.flatMap((result) => (result.status === "fulfilled" ? [result.value] : [])));
}
