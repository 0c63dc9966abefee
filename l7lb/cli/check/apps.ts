import { type MarathonApp, tasksOfApp } from "../../../inventory/adapters/mesos/marathon-apps.ts";
import { createPublishingSink } from "../../../inventory/local/sink.ts";
import type { Task } from "../../../inventory/task.ts";
import { messageOf } from "../../../lib/error.ts";
import { type JsonObject, readArray } from "../../../lib/formats/lenient-json.ts";
import { asRecord } from "../../../lib/formats/object.ts";
import { createLabelTable } from "../../agent/label-pool.ts";
import { labelPoolName, listManagementListeners } from "../../agent/settings.ts";
import { createStandaloneSource } from "../../agent/standalone/prepare.ts";
import type { FoundDefinition } from "../../check/definitions.ts";
import { findUnorderedColors } from "../../check/deployment-groups.ts";
import { type CheckConflict, type CheckResult, type Finding, judge, skip } from "../../check/report.ts";
import { simulateDeployment } from "../../check/simulate.ts";
import { readDefinitions } from "../../marathon-lb/definitions.ts";
import { readLabels } from "../../marathon-lb/json-fields.ts";
import { findUnservedPods } from "../../marathon-lb/pods.ts";
import { parseGroups } from "../../marathon-lb/port.ts";
import { listGroups, type Service, selectsGroups } from "../../marathon-lb/service.ts";
import type { LabelTable } from "../../marathon-lb/table.ts";
import { resolveBalancedApplication } from "../../marathon-lb/unit.ts";
import type { Frontend, Pool } from "../../pool.ts";
import { adaptSharedListeners } from "../../shared-listeners.ts";
import type { Validation } from "../../validate.ts";
import { SILENT_LOG, type Target, validateWithHaproxy } from "./target.ts";

export interface CheckedApps {
  readonly results: readonly CheckResult[];
  readonly conflicts: readonly CheckConflict[];
  /** The findings that belong to no application, such as those about global templates. */
  readonly findings: readonly Finding[];
  readonly pool: Pool;
}

interface UnitProblem extends Finding {
  readonly unit: string;
  readonly remedy: string;
  readonly conflictsWith?: string | undefined;
}

interface LoadedTable {
  readonly table: LabelTable;
  /** The ID under which each application is load balanced: its deployment group, or else its own ID. */
  readonly unitByApp: ReadonlyMap<string, string>;
  /** The error for each application whose task cannot be described. */
  readonly failures: ReadonlyMap<string, string>;
}

/** Configures the label pool for the applications, and attributes every problem to its application. */
export async function checkApps(apps: readonly FoundDefinition[], target: Target): Promise<CheckedApps> {
  const { config } = target;
  const deployed = simulateDeployment(apps.map(({ value }) => value));
  const { table, unitByApp, failures } = loadTable(deployed, target);
  const { pool, refusals } = await validateWithHaproxy(
    target,
    labelPoolName(config),
    adaptSharedListeners(table.assembled().pool, {
      management: listManagementListeners(config),
      others: [],
    }),
  );
  const services = table.services();
  const unordered = [...Map.groupBy(deployed, (app) => unitByApp.get(String(app["id"])))].flatMap(([unit, group]) =>
    unit === undefined ? [] : findUnorderedColors(group).map((finding) => ({ ...finding, unit })),
  );
  const problems = [...listProblems(table, refusals), ...unordered];
  const problemsByUnit = Map.groupBy(problems, ({ unit }) => unit);
  const served = services.filter(({ backend }) => pool.backends.has(backend.name));
  const servedUnits = new Set(served.map(({ application }) => application.id));
  const results = apps.map((app, index) => {
    const unit = unitByApp.get(app.id) ?? "";
    const findings = problemsByUnit.get(unit) ?? [];
    const labels = readLabels(deployed[index]);
    if (!selectsGroups(labels, parseGroups(config.l7_groups))) {
      // Without a group, the notes can reveal a misspelled HAPROXY_GROUP label.
      const groups = listGroups(labels);
      return skip(
        app,
        describeGroups(groups),
        groups.length === 0 ? findings.filter(({ at }) => at !== "HAPROXY_GROUP") : [],
      );
    }
    const failure = failures.get(app.id);
    if (failure !== undefined) {
      return judge(app, false, [{ problem: failure, remedy: "correct the application's ID, ports and networks" }]);
    }
    if (!servedUnits.has(unit) && findings.every(({ isNote }) => isNote)) {
      return skip(app, "no TCP port is enabled", findings);
    }
    return judge(app, servedUnits.has(unit), findings);
  });
  const units = new Set(unitByApp.values());
  const findings = problems.filter(({ unit }) => !units.has(unit));
  return { results, pool, findings, conflicts: listConflicts(problems) };
}

function listConflicts(problems: readonly UnitProblem[]): CheckConflict[] {
  const conflicts = problems.flatMap(({ unit, conflictsWith, problem, remedy }) =>
    conflictsWith === undefined ? [] : [{ between: [conflictsWith, unit], problem: `${unit}: ${problem}`, remedy }],
  );
  // Several ports of an application can request the same route.
  return [...new Map(conflicts.map((conflict) => [conflict.problem, conflict])).values()];
}

function listProblems(table: LabelTable, refusals: Validation["refusals"]): UnitProblem[] {
  const services = table.services();
  const { closedFrontends } = table.assembled();
  const ownerOf = (name: string): string =>
    services.find(({ backend, frontend }) => backend.name === name || frontend?.name === name)?.application.id ?? name;
  return [
    ...[...table.detailedProblems()].map(({ application, label, isNote, changesTraffic, ...rest }) => {
      // Such a note needs no attention once the load balancer runs, but clients notice the change.
      return { ...rest, unit: application, at: label, isNote: isNote === true && changesTraffic !== true };
    }),
    ...services.flatMap((service) => describeClosedPorts(service, closedFrontends)),
    ...refusals.map(({ backend, ...rest }) => ({ ...rest, unit: ownerOf(backend), at: backend })),
  ];
}

function describeClosedPorts(
  { application, backend, frontend, routes }: Service,
  closed: readonly Frontend[],
): UnitProblem[] {
  const serves = ({ name, by }: Frontend): boolean =>
    by === "routes" ? routes.length > 0 : by === "application" ? backend.mode === "http" : name === frontend?.name;
  return closed.filter(serves).map(({ port }) => ({
    unit: application.id,
    problem: `port ${port} is closed, because a global template cannot be applied`,
    remedy: "correct the template that is listed under settings",
  }));
}

/** Passes the tasks through the same publisher and view as the tasks of a running load balancer. */
export function loadTable(apps: readonly JsonObject[], { config, certificateStore, standalone }: Target): LoadedTable {
  const { facts } = createStandaloneSource(SILENT_LOG);
  const failures = new Map<string, string>();
  const appByTask = new Map<string, string>();
  const tasks = apps.flatMap((app): Task[] => {
    const [invalid] = Object.entries(asRecord(app["labels"])).find(([, value]) => typeof value !== "string") ?? [];
    try {
      if (invalid !== undefined) throw new Error(`the value of the label ${invalid} is not text; put it in quotes`);
      const converted = tasksOfApp(app as unknown as MarathonApp);
      for (const { id } of converted) appByTask.set(id, String(app["id"]));
      return converted;
    } catch (error) {
      failures.set(String(app["id"]), `the definition is invalid: ${messageOf(error)}`);
      return [];
    }
  });
  createPublishingSink(facts.publisher, () => {}).replace(tasks);
  const snapshot = facts.view.snapshot();
  const unitByApp = new Map(
    [...snapshot.inventory.registrations.values()].map((fact) => [
      appByTask.get(fact.body.id) ?? "",
      resolveBalancedApplication(fact).id,
    ]),
  );
  for (const id of appByTask.values()) if (!unitByApp.has(id)) failures.set(id, "the task exceeds the size limit");
  const definitions = readDefinitions(apps, { assignedPorts: standalone?.assignedPorts });
  const definitionOf = ({ id }: { readonly id: string }) => definitions.get(id);
  const table = createLabelTable({ config, certificateStore, standalone, definitionOf, addresses: [] });
  table.begin(snapshot);
  return { table, unitByApp, failures };
}

function describeGroups(groups: readonly string[]): string {
  if (groups.length === 0) return "no HAPROXY_GROUP label";
  return `${groups.length === 1 ? "group" : "groups"} ${groups.join(", ")}`;
}

/** marathon-lb serves no pods, so a pod matters only if its labels select the load balancer. */
export function checkPod(pod: FoundDefinition, { config, standalone }: Target): CheckResult {
  const groups = parseGroups(config.l7_groups);
  const problems = findUnservedPods([pod.value], groups, standalone !== undefined);
  if (problems.length > 0) return judge(pod, false, problems);
  const containers = readArray(pod.value, "containers");
  const all = [pod.value, ...containers].map(readLabels).filter((labels) => listGroups(labels).length > 0);
  if (!all.some((labels) => selectsGroups(labels, groups))) {
    return skip(pod, describeGroups([...new Set(all.flatMap(listGroups))]));
  }
  const problem =
    "the labels of a pod's containers are served by the agent but not by marathon-lb, and are not checked";
  return judge(pod, true, [{ problem, remedy: "test the pod's routes, or remove its load balancer labels" }]);
}
