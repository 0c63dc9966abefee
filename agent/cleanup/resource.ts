import { messageOf } from "../../lib/error.ts";
import type { Log } from "../../lib/log.ts";

/** A resource that dcos-net created on this host. Discovering a resource has no side effects. */
export interface ManagedResource {
  /** The display name, such as `link vtep1024`. */
  readonly what: string;
  /** The reason the resource is still needed. If set, only a forced cleanup removes the resource. */
  readonly inUse?: string;
  /** Set if the resource filters the traffic of overlay containers, so that it must outlive all of them. */
  readonly isProtection?: boolean;
  /** The step that the operator must take after the removal. */
  readonly followUp?: string;
  /** Throws if the resource cannot be removed. */
  readonly remove: () => void | Promise<void>;
}

/** The reason for which a cleanup keeps a protection. */
export const PROTECTS_CONTAINERS = "protects the containers that are still attached";

/** The cleanup result for one resource. */
export interface CleanupStep {
  readonly what: string;
  /** The outcome of the step. The field name is part of the API. */
  readonly did: "found" | "removed" | "left" | "failed";
  /** The reason the resource is kept or could not be removed. */
  readonly reason?: string;
  readonly followUp?: string;
}

export interface CleanupOptions {
  /** List the resources without removing them. */
  readonly dryRun: boolean;
  /** Also remove resources that are in use. */
  readonly force: boolean;
}

/** Removes the resources in order, and continues after a failure. */
export async function cleanUp(resources: readonly ManagedResource[], options: CleanupOptions): Promise<CleanupStep[]> {
  const steps: CleanupStep[] = [];
  for (const resource of resources) steps.push(await cleanUpResource(resource, options));
  return steps;
}

/** Removes and logs the resources that are not in use. If any resources remain, throws an error that lists them. */
export async function removeUnused(resources: readonly ManagedResource[], log: Log): Promise<void> {
  const remaining: string[] = [];
  for (const { what, did, reason } of await cleanUp(resources, { dryRun: false, force: false })) {
    if (did === "removed") log.info("resource removed", { resource: what });
    else remaining.push(`${what} still exists (${reason})`);
  }
  if (remaining.length > 0) throw new Error(remaining.join("; "));
}

async function cleanUpResource(
  { what, inUse, followUp, remove }: ManagedResource,
  { dryRun, force }: CleanupOptions,
): Promise<CleanupStep> {
  const reason = force || inUse === undefined ? {} : { reason: inUse };
  if (dryRun) return { what, did: "found", ...reason };
  if (reason.reason !== undefined) return { what, did: "left", ...reason };
  try {
    await remove();
    return { what, did: "removed", ...(followUp !== undefined && { followUp }) };
  } catch (error) {
    return { what, did: "failed", reason: messageOf(error) };
  }
}

/** Returns true if every resource was removed. */
export function isClean(steps: readonly CleanupStep[]): boolean {
  return steps.every(({ did }) => did === "removed");
}

export function formatCleanupSteps(steps: readonly CleanupStep[]): string[] {
  if (steps.length === 0) return ["no managed resources found"];
  return [
    ...steps.map(({ what, did, reason }) => `${did}: ${what}${reason === undefined ? "" : ` (${reason})`}`),
    ...steps.flatMap(({ followUp }) => followUp ?? []),
  ];
}
