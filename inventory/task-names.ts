import { dcosLabel } from "../lib/dcos/label.ts";
import { TASK_ZONE } from "../lib/dcos/names.ts";
import { type Claim, keyOfClaim } from "./claims/claim.ts";
import { discoveryName, type RegisteredTask, type Task } from "./task.ts";

// A task's names are in two namespaces. One is its group, which no other project shares. The other is its framework,
// which a label chooses, or which is the runtime's name. For most runtimes, the two are equal.

export interface TaskName {
  readonly name: string;
  readonly namespace: string;
}

export function declaredName(task: Task): TaskName {
  return { name: discoveryName(task), namespace: task.framework.name };
}

/** Names that are equal in DNS are one claim. */
export function toNameClaim({ name, namespace }: TaskName): Claim {
  const labels = `${dcosLabel(name)}.${dcosLabel(namespace)}`;
  return { kind: "name", name: labels, target: `${labels}.${TASK_ZONE}` };
}

export function ownsName({ refusals }: RegisteredTask, name: TaskName): boolean {
  return refusals === undefined || !refusals.has(keyOfClaim(toNameClaim(name)));
}

/** Returns the task's own name, and then the name of its service if that differs. */
export function listTaskNames({ body, group, service, namesService }: RegisteredTask): TaskName[] {
  const own = declaredName(body);
  const isSame = own.name === service && own.namespace === group;
  return isSame || !namesService ? [own] : [own, { name: service, namespace: group }];
}

/** Returns the namespaces of a task's named virtual IPs. */
export function listNamespaces({ body, group }: Pick<RegisteredTask, "body" | "group">): string[] {
  return body.framework.name === group ? [group] : [group, body.framework.name];
}

/** Returns true if the task is in a namespace only because no label has replaced the name of its runtime. */
export function isDefaultNamespace({ body, group, runtime }: RegisteredTask, namespace: string): boolean {
  return namespace !== group && namespace === runtime && body.identity?.labels?.["dcos.framework"] === undefined;
}

/**
 * Ranks the bids for a name that arrive together. A task that is called by its own group comes first, and a name that a
 * task has only in addition to its declared one comes last.
 */
export function weighNamespace({ body, group }: RegisteredTask, namespace: string): number {
  return namespace !== body.framework.name ? -1 : Number(namespace === group);
}
