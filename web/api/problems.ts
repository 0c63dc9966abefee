import type { Finding, Subject } from "../../agent/health/finding.ts";
import type { ApiState } from "../../agent/http/state.ts";
import type { Snapshot } from "../../facts/view.ts";
import type { RegisteredTask } from "../../inventory/task.ts";
import { formatService } from "../../inventory/workload.ts";
import { tryParseIp } from "../../lib/address.ts";
import { memoWeak } from "../../lib/collections/memo.ts";
import { VIP_ZONE } from "../../lib/dcos/names.ts";
import { buildLink, findingKey, linkPolicy } from "./link.ts";
import type { Link, Problem } from "./shape.ts";
import { getWorkloadIndex } from "./workload-index.ts";

const MAX_LINKS = 5;

/** Task IDs are unique only within a framework. */
export const indexTasksById = memoWeak(
  (tasks: Snapshot["inventory"]["registrations"]): ReadonlyMap<string, readonly RegisteredTask[]> =>
    Map.groupBy(tasks.values(), ({ body }) => body.id),
);

/** Adds links to the objects that each finding is about. */
export function toProblems(findings: readonly Finding[], state: Pick<ApiState, "facts" | "now">): Problem[] {
  return findings.map((finding) => {
    const { severity, object, cause, remedy, since, impact, subjects, policies = [] } = finding;
    const links = subjects.slice(0, MAX_LINKS).flatMap((subject) => linkSubject(subject, state) ?? []);
    links.push(...policies.slice(0, MAX_LINKS).map((name) => ({ ...linkPolicy(name), text: `Policy ${name}` })));
    return { key: findingKey(finding), severity, object, cause, remedy, since, ...(impact && { impact }), links };
  });
}

function linkSubject({ type, id }: Subject, state: Pick<ApiState, "facts" | "now">): Link | undefined {
  const { nodes, inventory } = state.facts();
  const tasks = inventory.registrations;
  switch (type) {
    case "node":
      return { text: `Node ${nodes.get(id)?.fact.body.name ?? id}`, link: buildLink("nodes", id) };
    case "task": {
      const [task] = indexTasksById(tasks).get(id) ?? [];
      if (task !== undefined) return { text: `Task ${formatService(task)}`, link: buildLink("tasks", task.key) };
      const container = getWorkloadIndex(state).sorted.find(({ subject }) => subject === id);
      return container && { text: `Container ${formatService(container)}`, link: buildLink("tasks", container.key) };
    }
    case "vip": {
      // A subject has no protocol, so the link opens the list.
      const search = id.replace(/^(.*)(?=:\d+$)/, (host) => (isAddress(host) ? host : `${host}.${VIP_ZONE}`));
      return { text: `Virtual IP ${id}`, link: `vips?${new URLSearchParams({ search })}` };
    }
    case "network":
      return { text: `Network ${id}`, link: buildLink("networks", id) };
    case "hostname":
      return { text: `Hostname ${id}`, link: buildLink("l7", id) };
    case "certificate":
      return { text: "Certificates", link: "certificates" };
    case "upstream":
      return { text: `Upstream ${id}`, link: "names" };
  }
}

function isAddress(host: string): boolean {
  return host.startsWith("[") || tryParseIp(host) !== undefined;
}
