import type { FactView } from "../facts/view.ts";
import { NetError } from "../lib/error.ts";
import { formatList } from "../lib/log.ts";
import type { ClusterSource } from "./source.ts";

/** Limits the sockets of one check. */
const MAX_PROBED_HOSTS = 64;

export type ServingSource = Pick<ClusterSource, "isSettled" | "members" | "probeTunnel"> & {
  readonly facts: { readonly view: Pick<FactView, "snapshot" | "isServing"> };
};

/** The reason why a node may still be serving. */
export type ServingSign = "agent" | "host" | "unprobed" | "containers";

const SIGNS: Readonly<Record<ServingSign, string>> = {
  agent: "may be alive",
  host: "is serving without a reachable agent",
  unprobed: "could not be probed",
  containers: "last reported containers",
};

export interface Release {
  readonly tried: string;
  /** The signs that do not prevent the operation. */
  readonly ignored?: readonly ServingSign[];
  readonly remedy: (sign: ServingSign) => string;
  /** Names a node in the error. The default is the node's ID. */
  readonly name?: (id: string) => string;
}

/** The signs that `--force` overrides if the operation cannot affect a running agent, which would register again. */
export const SIGNS_WITHOUT_AGENT: readonly ServingSign[] = ["host", "unprobed"];

/**
 * Throws a NetError `busy` if any of the nodes may still be serving. Call before an operator's command releases or
 * reassigns a node's addresses.
 */
export async function requireNotServing(
  source: ServingSource,
  ids: readonly string[],
  { tried, ignored = [], remedy, name = (id) => id }: Release,
): Promise<void> {
  // An operator has announced the departure of a node that has left, even if its host still answers.
  const departed = new Set([...source.members()].flatMap(({ id, status }) => (status === "left" ? id : [])));
  const remaining = ids.filter((id) => !departed.has(id));
  const serving = await findServingNodes(source, remaining, ignored);
  const [first] = serving.values();
  if (first === undefined) return;
  const signs = formatList([...serving].map(([id, sign]) => `${name(id)} ${SIGNS[sign]}`));
  throw new NetError("busy", {
    tried,
    reason: `${signs}, so the addresses may still be in use`,
    remedy: remedy(first),
  });
}

/**
 * Returns the nodes among `ids` that may still be serving. Gossip alone cannot decide this, because a host carries its
 * containers' traffic without its agent.
 */
export async function findServingNodes(
  source: ServingSource,
  ids: readonly string[],
  ignored: readonly ServingSign[] = [],
): Promise<Map<string, ServingSign>> {
  const statuses = new Map(Array.from(source.members(), ({ id, status }) => [id, status]));
  let probes = 0;
  const findSign = async (id: string): Promise<ServingSign | undefined> => {
    const status = statuses.get(id);
    if (status === "alive" || (status === "remembered" && !source.isSettled)) {
      if (!ignored.includes("agent")) return "agent";
      return hasContainers(source, id) ? "containers" : undefined;
    }
    if (ignored.includes("host")) return undefined;
    return checkHost(source, id, probes++ < MAX_PROBED_HOSTS);
  };
  const signs = await Promise.all(ids.map(async (id) => [id, await findSign(id)] as const));
  return new Map(signs.flatMap(([id, sign]) => (sign === undefined || ignored.includes(sign) ? [] : [[id, sign]])));
}

function hasContainers({ facts }: ServingSource, id: string): boolean {
  const statuses = facts.view.snapshot().statuses.values();
  return statuses.some(({ owner, body }) => owner === id && (body.containers ?? 0) > 0);
}

async function checkHost(source: ServingSource, id: string, mayProbe: boolean): Promise<ServingSign | undefined> {
  const { view } = source.facts;
  try {
    if (mayProbe && (await source.probeTunnel?.(id)) !== undefined) return "host";
  } catch {
    // A probe that could not be sent is no evidence that the host is down.
    return "unprobed";
  }
  // The view has the results of the continuous probes, but only for the nodes that gossip still knows.
  if (view.snapshot().nodes.get(id)?.liveness === "unreachable") return view.isServing(id) ? "host" : undefined;
  return mayProbe ? undefined : "unprobed";
}
