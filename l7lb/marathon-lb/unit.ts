import type { Claimant } from "../../inventory/claims/claim.ts";
import type { L7Labels } from "../../inventory/l7-labels.ts";
import { claimantOf, discoveryName, type RegisteredTask } from "../../inventory/task.ts";
import { formatService } from "../../inventory/workload.ts";
import { memoWeak } from "../../lib/collections/memo.ts";
import { NOMAD_RUNTIME } from "../../lib/host/container-records.ts";
import { ACCESS_LABEL } from "./access-rules.ts";
import { applicationOf, isMarathonTask, podContainerOf } from "./application.ts";
import { readTaskLabels } from "./port.ts";

/** Labels that cannot restrict access or change a route, so that one version's values can apply to all tasks. */
export const HARMLESS_LABEL: RegExp =
  /^HAPROXY_(?:DEPLOYMENT_\w+|\d+_(?:BALANCE|STICKY|COMPRESS|TIMEOUT|HTTP2|BACKEND_WEIGHT))$/;

/** The tasks that are balanced together: a service, a Mesos application, a pod's container or a deployment group. */
export interface BalancedApplication {
  /** The name in problems: `SERVICE.GROUP`, or the ID of a Mesos application. */
  readonly name: string;
  /** The value of `X-Marathon-App-Id`, such as `/shop/web`. */
  readonly id: string;
  /** The pod's ID, if the application is one container of a pod. */
  readonly pod?: string;
  readonly claimant: Claimant;
  /** True if marathon-lb's names and rules apply. */
  readonly isMesos: boolean;
}

export function resolveBalancedApplication(task: RegisteredTask): BalancedApplication {
  const { body, group } = task;
  const claimant = claimantOf(task, true);
  const deployment = body.l7?.values["HAPROXY_DEPLOYMENT_GROUP"]?.trim().replace(/^\//, "");
  if (!isMesosApplication(task)) {
    const service = deployment || findBalancedService(task);
    return { name: formatService({ service, group }), id: `/${service}`, claimant, isMesos: false };
  }
  // The containers of a pod have different ports and labels.
  const container = deployment ? undefined : podContainerOf(body);
  const own = deployment ? `/${deployment}` : applicationOf(body).id;
  const id = container === undefined ? own : `${own}/${container}`;
  return { name: id, id, ...(container !== undefined && { pod: own }), claimant, isMesos: true };
}

/** Distinguishes the two sides of a blue-green deployment. */
export function findColor(task: RegisteredTask): string {
  return isMesosApplication(task) ? applicationOf(task.body).id : findBalancedService(task);
}

/**
 * Returns a text that is equal for the replicas that can share a backend, which requires the same routes. A Mesos
 * application has no versions, because marathon-lb applies its newest labels to all of its tasks.
 */
export function findVersion(task: RegisteredTask): string {
  const { l7, framework } = task.body;
  return isMesosApplication(task) ? "" : `${framework.name}\n${l7 === undefined ? "" : describeRouting(l7).text}`;
}

const describeRouting = memoWeak((l7: L7Labels): { readonly text: string } => {
  const isRouting = (name: string): boolean => !HARMLESS_LABEL.test(name) && !ACCESS_LABEL.test(name);
  return { text: JSON.stringify(Object.entries(readTaskLabels(l7)).filter(([name]) => isRouting(name))) };
});

/** A task file can stand in for a task of Marathon. */
function isMesosApplication({ runtime, body }: RegisteredTask): boolean {
  return runtime === "mesos" || (runtime === "file" && isMarathonTask(body));
}

/** An allocation can register several Nomad services, and several jobs can register the same one. */
function findBalancedService({ runtime, service, body }: RegisteredTask): string {
  return runtime === NOMAD_RUNTIME ? discoveryName(body) : service;
}
