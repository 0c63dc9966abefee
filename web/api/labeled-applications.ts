import type { RegisteredTask } from "../../inventory/task.ts";
import type { Inventory } from "../../inventory/workload.ts";
import { listTaskPorts } from "../../l7lb/marathon-lb/application.ts";
import { planPorts } from "../../l7lb/marathon-lb/edge-labels.ts";
import { addDefaultGroup, usesHostnameLabel } from "../../l7lb/marathon-lb/hostname-label.ts";
import { readPort } from "../../l7lb/marathon-lb/port.ts";
import { listGroups, selectsGroups } from "../../l7lb/marathon-lb/service.ts";
import { resolveBalancedApplication } from "../../l7lb/marathon-lb/unit.ts";
import { memoWeak } from "../../lib/collections/memo.ts";
import type { Balancers } from "./balancers.ts";
import { type Assessment, assessAs } from "./verdicts.ts";

/** The running tasks of an application that has layer 7 labels. */
export interface LabeledApplication {
  readonly group: string;
  /** The name by which a load balancer's problems refer to the application. */
  readonly id: string;
  readonly tasks: readonly [RegisteredTask, ...RegisteredTask[]];
}

const isLabeled = ({ body }: RegisteredTask): boolean => body.l7 !== undefined && body.state === "running";

/** Reads only facts, so the result includes the applications that no load balancer reports. */
export const listLabeledApplications = memoWeak((tasks: Inventory["registrations"]): readonly LabeledApplication[] => {
  const applications = new Map<string, LabeledApplication & { tasks: [RegisteredTask, ...RegisteredTask[]] }>();
  for (const task of tasks.select(isLabeled)) {
    const { name: id, claimant } = resolveBalancedApplication(task);
    const { group } = claimant;
    const known = applications.get(`${group}\n${id}`);
    if (known === undefined) applications.set(`${group}\n${id}`, { group, id, tasks: [task] });
    else known.tasks.push(task);
  }
  return [...applications.values()];
});

/** Lists the hostnames that a task's labels request. */
export const listRequestedHosts = memoWeak(({ body }: RegisteredTask): readonly string[] => {
  const names = listTaskPorts(body).map((port) => port?.name);
  const plans = [...planPorts(body.l7?.values ?? {}, names, Math.max(1, names.length), () => undefined)];
  return [...new Set(plans.flatMap(({ labels, index }) => readPort(labels, index, () => {}).hosts))];
});

/** Explains the absence of an application that has no problem. Another program, such as marathon-lb, may serve it. */
export function assessUnserved({ tasks: [task] }: LabeledApplication, balancers: Balancers): Assessment {
  const { nodes, groups, coverage } = balancers;
  const own = task.body.l7?.values ?? {};
  // A load balancer that requires a group label reports its absence as a problem.
  const labels = usesHostnameLabel(own, [task.body]) ? addDefaultGroup(own) : own;
  if (nodes.length === 0) return assessAs("unknown", "not served: no node runs a load balancer");
  if (coverage.isPending) return assessAs("unknown", "waiting for the load balancers");
  if (coverage.gaps.length > 0) return assessAs("unknown", "not served by the load balancers that responded");
  const wanted = listGroups(labels).join(" or ");
  if (wanted === "" || selectsGroups(labels, groups))
    return assessAs("unknown", "not served: no load balancer reports a route");
  return assessAs("unknown", `not served: no load balancer has the group ${wanted}`);
}
