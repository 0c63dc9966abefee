import { messageOf } from "../../lib/error.ts";
import type { Log } from "../../lib/log.ts";

/** Something of ours that is on this host. Finding it has changed nothing. */
export interface ManagedResource {
  /** As an operator would name it: `link vtep1024`. */
  readonly what: string;
  /** Who still needs it, in words; it stays then unless forced. Absent when nothing does. */
  readonly inUse?: string;
  /** Takes it away. Throws when that can't be done. */
  readonly remove: () => void | Promise<void>;
}

/** What became of one resource. */
export interface CleanupStep {
  readonly what: string;
  readonly did: "found" | "removed" | "left" | "failed";
  /** Why it was left, would be left, or couldn't be removed. */
  readonly reason?: string;
}

export interface CleanupOptions {
  /** Only tell what there is. */
  readonly dryRun: boolean;
  /** Remove what is still in use, too. */
  readonly force: boolean;
}

/** Removes the resources in their order; one that fails keeps none of the others from being removed. */
export async function cleanUp(resources: readonly ManagedResource[], options: CleanupOptions): Promise<CleanupStep[]> {
  const steps: CleanupStep[] = [];
  for (const resource of resources) steps.push(await stepFor(resource, options));
  return steps;
}

/** Removes and logs the resources that are not in use. Throws an error that lists the remaining ones. */
export async function removeUnused(resources: readonly ManagedResource[], log: Log): Promise<void> {
  const remaining: string[] = [];
  for (const { what, did, reason } of await cleanUp(resources, { dryRun: false, force: false })) {
    if (did === "removed") log.info("resource removed", { resource: what });
    else remaining.push(`${what} still exists (${reason})`);
  }
  if (remaining.length > 0) throw new Error(remaining.join("; "));
}

async function stepFor(
  { what, inUse, remove }: ManagedResource,
  { dryRun, force }: CleanupOptions,
): Promise<CleanupStep> {
  const reason = force || inUse === undefined ? {} : { reason: inUse };
  if (dryRun) return { what, did: "found", ...reason };
  if (reason.reason !== undefined) return { what, did: "left", ...reason };
  try {
    await remove();
    return { what, did: "removed" };
  } catch (error) {
    return { what, did: "failed", reason: messageOf(error) };
  }
}

/** True when nothing of ours is left on the host. */
export function isClean(steps: readonly CleanupStep[]): boolean {
  return steps.every(({ did }) => did === "removed");
}

/** The steps as human-readable lines. */
export function stepLines(steps: readonly CleanupStep[]): string[] {
  if (steps.length === 0) return ["nothing of ours is there"];
  return steps.map(({ what, did, reason }) => `${did}: ${what}${reason === undefined ? "" : ` (${reason})`}`);
}
