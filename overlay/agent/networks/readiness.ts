import type { ChangeSource } from "../../../cluster/change-support.ts";
import type { AppliedOverlay } from "../../../cluster/networks/applied.ts";
import type { NetworkDelay } from "../../../cnm-driver/reconcile.ts";
import type { Family } from "../../../lib/address.ts";
import type { Clock } from "../../../lib/clock.ts";
import { pollUntil } from "../../../lib/scheduling/poll.ts";
import type { NetworkDetails } from "../../api/networks.ts";
import { FIND_DELAY } from "./methods.ts";

// A node's published status covers only the kernel and the CNI files, and may predate an update of the network. These
// functions query the nodes directly, so that the result includes the Docker network.

/** Each poll opens a TLS connection to each node that is not ready. */
const MIN_POLL_MS = 20;

type Caller = Pick<ChangeSource, "rpc">;

export interface NetworkQuery {
  readonly name: string;
  readonly families: readonly Family[];
}

/** Returns a delay unless this node has applied a subnet of each requested address family. */
export function findSubnetDelay(
  applied: AppliedOverlay | undefined,
  { name, families }: NetworkQuery,
): NetworkDelay | undefined {
  const subnets = applied?.cluster.nodes.find((node) => node.name === applied.node)?.subnets.get(name);
  const missing = families.find((family) => (family === 4 ? subnets?.v4 : subnets?.v6) === undefined);
  return missing && { problem: `the IPv${missing} subnet has not been configured yet`, isBlocked: false };
}

/** Waits until containers can use the network on the nodes. Returns the IDs of the nodes that are not ready in time. */
export async function waitUntilReady(
  source: Caller,
  clock: Clock,
  nodes: readonly string[],
  query: NetworkQuery,
  timeoutMs: number,
): Promise<string[]> {
  const blocked: string[] = [];
  let waiting = nodes;
  await pollUntil(
    clock,
    timeoutMs,
    async () => {
      const delays = [...(await queryDelays(source, waiting, query))];
      blocked.push(...delays.flatMap(([id, { isBlocked }]) => (isBlocked ? id : [])));
      waiting = delays.flatMap(([id, { isBlocked }]) => (isBlocked ? [] : id));
      return waiting.length === 0;
    },
    MIN_POLL_MS,
  );
  return [...blocked, ...waiting];
}

/** Corrects the state of each node that has configured its subnet but whose Docker network is not ready. */
export async function addDelays(source: Caller, details: NetworkDetails): Promise<NetworkDetails> {
  const configured = details.nodes.flatMap(({ id, state }) => (state === "ok" ? id : []));
  const delays = await queryDelays(source, configured, { name: details.name, families: [] });
  const nodes = details.nodes.map((node) => {
    const delay = delays.get(node.id);
    if (delay === undefined) return node;
    return { ...node, state: delay.isBlocked ? "failed" : "configuring", problem: delay.problem } as const;
  });
  return { ...details, nodes };
}

/** Omits the nodes that do not respond. Their published status applies instead. */
async function queryDelays(
  { rpc }: Caller,
  nodes: readonly string[],
  query: NetworkQuery,
): Promise<Map<string, NetworkDelay>> {
  const results = await Promise.allSettled(nodes.map((id) => rpc.call(id, FIND_DELAY, query)));
  return new Map(
    nodes.flatMap((id, index) => {
      const result = results[index];
      return result?.status === "fulfilled" && result.value.delay ? [[id, result.value.delay] as const] : [];
    }),
  );
}
