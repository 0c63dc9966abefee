import { isReachable, prefer } from "../../inventory/reachable.ts";
import type { RegisteredTask } from "../../inventory/task.ts";
import { chooseAccessRules } from "./access-rules.ts";
import { type AdmissionPolicy, admitTasks, type Candidate, isProven } from "./admission.ts";
import { type Application, applicationOf, type Definition, estimateStartTime } from "./application.ts";
import { mergeColors } from "./blue-green.ts";
import { readTaskLabels } from "./port.ts";
import type { Instance } from "./servers.ts";
import type { ApplicationState } from "./service.ts";
import { findColor, resolveBalancedApplication } from "./unit.ts";

/** The tasks of one application, deployment group or pod container, by task key. */
export type UnitTasks = ReadonlyMap<string, RegisteredTask>;

export interface UnitContext extends AdmissionPolicy {
  /** This node's addresses in canonical form. */
  readonly addresses: readonly string[];
  readonly definitionOf: (application: Application) => Definition | undefined;
  readonly isDrained: (key: string, fact: RegisteredTask) => boolean;
}

/** Returns a unit's effective labels and the admission of its tasks, or undefined if the unit has no tasks. */
export function buildUnitState(tasks: UnitTasks, context: UnitContext): ApplicationState | undefined {
  const all = listCandidates(tasks, context);
  const current = prefer(all, ({ fact }) => isReachable(fact));
  const [color, ...others] = [...Map.groupBy(current, ({ fact }) => findColor(fact)).values()].map((members) => {
    const definition = members[0]?.definition;
    const labels = definition?.labels ?? selectNewestLabels(members.map(({ fact }) => fact));
    return { labels, definition, tasks: members };
  });
  const [first] = current;
  if (color === undefined || first === undefined) return undefined;
  const isReady = (task: Candidate): boolean => isProven(task, context);
  const { definition, drained, ...merged } = mergeColors([color, ...others], isReady);
  const { labels, covers } = chooseAccessRules(merged.labels, all, (task) => !drained.has(task) && isReady(task));
  const candidates = all.map((candidate) => {
    if (drained.has(candidate)) return { ...candidate, drain: "replaced in a blue-green deployment" };
    return covers(candidate) ? candidate : { ...candidate, drain: "its access labels differ from those in effect" };
  });
  const admissions = admitTasks(candidates, definition?.checkId, context);
  const instances = candidates.flatMap(({ fact }, index): Instance[] => {
    const admission = admissions[index];
    // Unreachable tasks stay in the view until their node is forgotten, so list them only if they matter.
    if (!isReachable(fact) && isReachable(first.fact) && admission?.reason !== undefined) return [];
    const isOwn = fact.body.agent.addresses.some((address) => context.addresses.includes(address));
    return [{ ...admission, fact, isOwn }];
  });
  return { application: resolveBalancedApplication(first.fact), labels, definition, instances };
}

function listCandidates(facts: UnitTasks, context: UnitContext): Candidate[] {
  return [...facts]
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([key, fact]) => {
      const definition = context.definitionOf(applicationOf(fact.body));
      return { fact, definition, drain: context.isDrained(key, fact) ? "drained" : undefined };
    });
}

/**
 * Returns the most recently deployed label set. During a deployment, old and new tasks have different labels. The
 * deployment time of a label set is the start time of its oldest task. The oldest task is used because a task's
 * estimated start time may be only the time of its last health change.
 */
function selectNewestLabels(facts: readonly RegisteredTask[]): Readonly<Record<string, string>> {
  const labelSets = new Map<string, { readonly labels: Readonly<Record<string, string>>; since: number }>();
  const running = facts.filter(({ body }) => body.state === "running");
  for (const { body } of running.length > 0 ? running : facts) {
    const labels = readTaskLabels(body.l7);
    const text = JSON.stringify(labels);
    const since = Math.min(labelSets.get(text)?.since ?? Number.POSITIVE_INFINITY, estimateStartTime(body));
    labelSets.set(text, { labels, since });
  }
  const [newest] = [...labelSets.values()].sort((a, b) => b.since - a.since);
  return newest?.labels ?? {};
}
