import { isReachable } from "../inventory/reachable.ts";
import type { Workload } from "../inventory/workload.ts";
import { formatList } from "../lib/log.ts";
import type { Policy, Subject } from "./model.ts";
import { formatSubject, selects } from "./selector.ts";
import { createSubjectFinder } from "./subject-finder.ts";
import { describeWorkload } from "./subjects.ts";

/** A policy that selects running workloads on networks where it cannot be enforced. */
export interface Escape {
  readonly policy: string;
  readonly message: string;
}

export const ESCAPE_REMEDY =
  "keep these workloads only on overlays, or add 'network' to the policy's 'tasks' to leave their other networks unrestricted";

const MAX_NAMES_SHOWN = 3;

/**
 * Returns a subject without addresses for each network outside the overlays that a running workload is on, including
 * its host's network. A layer 7 pool is part of its node.
 */
export function listExposures(workload: Workload): Subject[] {
  const { state, runtime, selector, addresses, container, tasks } = workload;
  if (state !== "running" || runtime === "balancer" || selector === undefined || !isReachable(workload)) return [];
  const networks = new Set([
    ...addresses.filter(({ scope }) => scope !== "overlay").map(({ network }) => network),
    ...(container?.otherNetworks ?? []).map(({ network }) => network),
  ]);
  if (addresses.length === 0 && tasks.some(({ body }) => body.mode !== "container")) networks.add(undefined);
  return [...networks].map((network) => ({ ...describeWorkload(workload), ...(network !== undefined && { network }) }));
}

/** Explains where the policy has no effect. Returns undefined if it selects none of the exposures. */
export function describeEscape({ tasks }: Policy, exposures: readonly Subject[]): string | undefined {
  const names = exposures
    .filter((subject) => selects(tasks, subject))
    .map((subject) => `${formatSubject(subject)}${subject.network === undefined ? "" : ` on ${subject.network}`}`);
  if (names.length === 0) return undefined;
  const listed = formatList([...new Set(names)].sort(), MAX_NAMES_SHOWN);
  return `cannot restrict workloads in host mode or outside the overlays: ${listed}`;
}

/** Audit policies promise no protection. Yields after each policy; see `runSliced`. */
export function* findEscapes(policies: readonly Policy[], exposures: readonly Subject[]): Generator<void, Escape[]> {
  const escapes: Escape[] = [];
  const find = createSubjectFinder(exposures);
  for (const policy of policies) {
    const message = policy.mode === "enforce" ? describeEscape(policy, find(policy.tasks)) : undefined;
    if (message !== undefined) escapes.push({ policy: policy.name, message });
    yield;
  }
  return escapes;
}

export function formatEscape({ policy, message }: Escape): string {
  return `policy ${policy} ${message}`;
}
