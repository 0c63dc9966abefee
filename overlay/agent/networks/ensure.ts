import { toSpecs } from "../../../cluster/allocation/desired-network.ts";
import { networkInEffect } from "../../../cluster/allocation/network-ranges.ts";
import { findOverlayAssignment } from "../../../cluster/allocation/overlay-entries.ts";
import type { ChangeSource } from "../../../cluster/change-support.ts";
import type { AppliedOverlay } from "../../../cluster/networks/applied.ts";
import type { OverlayRange } from "../../../cluster/networks/cluster.ts";
import { formatPrefix } from "../../../lib/address.ts";
import type { Clock } from "../../../lib/clock.ts";
import { NetError } from "../../../lib/error.ts";
import { pollUntil } from "../../../lib/scheduling/poll.ts";
import { withTimeLimit } from "../../../lib/scheduling/time-limit.ts";
import type { EnsureRequest, NetworkResult, NetworkSpec } from "../../api/networks.ts";
import { findFlatMismatch } from "./flat-plan.ts";

/** Shorter than the 30 seconds for which Docker waits for a plugin. */
const TIMEOUT_MS = 20_000;

export interface EnsureContext {
  readonly source: ChangeSource;
  readonly clock: Clock;
  readonly applied: () => AppliedOverlay | undefined;
  readonly forwardToLeader: (request: EnsureRequest) => Promise<NetworkResult>;
}

/** Creates the network unless it exists, and waits until this node has applied its subnets. */
export async function ensureNetwork(context: EnsureContext, request: EnsureRequest): Promise<NetworkResult> {
  const { source, clock } = context;
  const { name, dryRun = false } = request;
  const tried = `use network ${JSON.stringify(name)}`;
  const deadline = clock.monotonic() + TIMEOUT_MS;
  const timeoutError = (reason: string) =>
    new NetError("timeout", { tried, reason, remedy: "run `dcos-net status`, and then try again" });
  const inEffect = networkInEffect(source);
  const spec = inEffect && toSpecs(inEffect).overlays.get(name);
  if (spec !== undefined) requireMatchingNetwork({ name, ...spec }, request);
  const result =
    spec === undefined
      ? await withTimeLimit(TIMEOUT_MS, context.forwardToLeader(request), clock, () =>
          Promise.reject(timeoutError("the overlay leader did not respond in time")),
        )
      : { network: { name, ...spec }, dryRun, pendingOn: [], created: false };
  const needsSubnet =
    source.facts.view.snapshot().nodes.get(source.self.id)?.fact.body.allocationRequest.allocateSubnet !== false;
  if (dryRun || !needsSubnet) return result;
  const isReady = (): boolean => {
    const own = source.facts.view.snapshot().assignments.get(source.self.id)?.body;
    const refusal = findOverlayAssignment(own, name)?.refusal;
    if (refusal !== undefined)
      throw new NetError("exhausted", { tried, reason: `this node has no subnet: ${refusal}` });
    return isApplied(context.applied(), result.network, request.static);
  };
  if (await pollUntil(clock, deadline - clock.monotonic(), isReady)) return result;
  throw timeoutError("this node has not configured its subnet yet");
}

/** Throws a NetError `conflict` unless an existing network has the requested properties. */
export function requireMatchingNetwork(network: NetworkSpec, request: EnsureRequest): void {
  const { name, internal, project, ipv6 } = request;
  const reject = (reason: string, option: string): never => {
    const remedy = `use another name, or run \`dcos-net network update ${name} ${option}\``;
    throw new NetError("conflict", { tried: `use network ${JSON.stringify(name)}`, reason, remedy });
  };
  if (project !== undefined && project !== network.project) {
    const owner = network.project === undefined ? "no project" : `project ${network.project}`;
    reject(`the existing network belongs to ${owner}, not to project ${project}`, `--project ${project}`);
  }
  if (internal === true && !network.internal) reject("the existing network is not internal", "--internal");
  if (internal === false && network.internal) reject("the existing network is internal", "--no-internal");
  if (ipv6 === true && network.subnet6 === undefined) reject("the existing network has no IPv6 range", "--ipv6");
  if (network.enabled === false) reject("the existing network is disabled or is being removed", "--enabled");
  const mismatch = findFlatMismatch(network, request);
  if (mismatch === undefined) return;
  const remedy = "remove the network and create it again; for a Compose project, run `dcos-net compose remove` first";
  throw new NetError("conflict", { tried: `use network ${JSON.stringify(name)}`, reason: mismatch, remedy });
}

/** Compares the ranges too, because the applied overlay may be a removed network with the same name. */
function isApplied(
  applied: AppliedOverlay | undefined,
  { name, subnet, subnet6 }: NetworkSpec,
  staticAddresses: readonly string[] = [],
): boolean {
  const overlay = applied?.cluster.overlays.find((each) => each.name === name);
  const subnets = applied?.cluster.nodes.find((node) => node.name === applied.node)?.subnets.get(name);
  if (!staticAddresses.every((address) => overlay?.static?.includes(address))) return false;
  const format = (range: OverlayRange | undefined) => range && formatPrefix(range.subnet);
  return format(subnets?.v4 && overlay?.v4) === subnet && format(subnets?.v6 && overlay?.v6) === subnet6;
}
