import type { Definition } from "./application.ts";

/** One of the two applications in a blue-green deployment. */
export interface DeploymentColor<T> {
  readonly labels: Readonly<Record<string, string>>;
  readonly definition: Definition | undefined;
  /** The running tasks, sorted by ID. */
  readonly tasks: readonly T[];
}

/** The effective labels of a deployment, and the old tasks that must drain because new tasks have replaced them. */
export interface Merged<T> {
  readonly labels: DeploymentColor<T>["labels"];
  readonly definition: Definition | undefined;
  readonly drained: ReadonlySet<T>;
}

/**
 * Merges applications with the same `HAPROXY_DEPLOYMENT_GROUP` as marathon-lb does. `isHealthy` must return false for a
 * task that is still starting.
 */
export function mergeColors<T>(
  colors: readonly [DeploymentColor<T>, ...DeploymentColor<T>[]],
  isHealthy: (task: T) => boolean,
): Merged<T> {
  const [first, second] = [...colors].sort((a, b) => (startedAt(a) < startedAt(b) ? -1 : 1));
  if (first === undefined || second === undefined) {
    const [{ labels, definition }] = colors;
    return { labels, definition, drained: new Set() };
  }
  // A canceled or partial deployment rolls back to the first application.
  const isReversed =
    second.labels["HAPROXY_DEPLOYMENT_NEW_INSTANCES"] !== undefined && scaledAt(first) > scaledAt(second);
  const [old, next] = isReversed ? [second, first] : [first, second];
  const healthy = next.tasks.filter(isHealthy).length;
  const spare = Math.max(0, healthy + countInstances(old) - readTargetInstances(next));
  const drained = old.tasks.slice(0, Math.min(old.tasks.length, healthy, spare));
  return { labels: old.labels, definition: old.definition, drained: new Set(drained) };
}

function startedAt({ labels }: DeploymentColor<unknown>): string {
  return labels["HAPROXY_DEPLOYMENT_STARTED_AT"] ?? "";
}

function scaledAt({ definition }: DeploymentColor<unknown>): number {
  return definition?.scaledAt ?? 0;
}

function countInstances({ definition, tasks }: DeploymentColor<unknown>): number {
  return definition?.instances ?? tasks.length;
}

/** Returns the final instance count of the deployment. */
function readTargetInstances({ labels }: DeploymentColor<unknown>): number {
  const target = Number(labels["HAPROXY_DEPLOYMENT_TARGET_INSTANCES"] ?? 1);
  return labels["HAPROXY_DEPLOYMENT_NEW_INSTANCES"] === undefined || !Number.isInteger(target) ? 1 : target;
}
