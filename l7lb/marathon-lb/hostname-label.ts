import { DEFAULT_GROUP, hasHostnameWithoutGroup } from "../../inventory/l7-labels.ts";
import { findSource, type Task } from "../../inventory/task.ts";
import { listTaskPorts } from "./application.ts";
import type { LabelProblem, Labels } from "./port.ts";
import { buildServers, type Instance } from "./servers.ts";

// Outside Mesos, a VHOST label can be a task's only label. Its owner has often declared no ports, because the image
// does that, so the problems here name the ports that the task has.

const HOSTNAME_LABEL = /^HAPROXY_(0|[1-9]\d*)_VHOST$/;
/** A misspelled group label may be meant to keep the task private. */
const GROUP_LIKE = /(?<!DEPLOYMENT_)GR[OU]*P/i;

/** Returns true if the labels request a hostname, and marathon-lb's rules need not apply to the tasks. */
export function usesHostnameLabel(labels: Labels, tasks: readonly Task[]): boolean {
  return listHostnameIndexes(labels).length > 0 && tasks.every((task) => findSource(task) !== "mesos");
}

export function addDefaultGroup(labels: Labels): Labels {
  const names = Object.keys(labels);
  const isDefault = hasHostnameWithoutGroup(names) && !names.some((name) => GROUP_LIKE.test(name));
  return isDefault ? { ...labels, HAPROXY_GROUP: DEFAULT_GROUP } : labels;
}

/** Reports the hostnames whose port is missing, unreachable or one of several. Replaces the general notes on ports. */
export function reviewHostnamePorts(
  labels: Labels,
  instances: readonly Instance[],
  problems: readonly LabelProblem[],
  isServed: (index: number) => boolean,
): LabelProblem[] {
  const indexes = listHostnameIndexes(labels).filter(isServed);
  const found = indexes.flatMap((index) => reviewPort(labels, index, instances) ?? []);
  const isReplaced = ({ label, isNote }: LabelProblem): boolean =>
    isNote === true &&
    (/^HAPROXY_\d+_PORT$/.test(label)
      ? labels[label] === undefined
      : found.some((each) => each.label === label && each.isNote !== true));
  return [...problems.filter((each) => !isReplaced(each)), ...found];
}

function reviewPort(labels: Labels, index: number, instances: readonly Instance[]): LabelProblem | undefined {
  const label = `HAPROXY_${index}_VHOST`;
  // During an update, the tasks can have different ports.
  const all = instances.map(({ fact }) => listTaskPorts(fact.body));
  const ports = all.find((each) => each[index]?.protocol === "tcp") ?? all[0] ?? [];
  const numbers = ports.map((port) => (port?.protocol === "tcp" ? (port.container ?? port.host) : undefined));
  const own = numbers[index];
  // A port that is published twice has two indexes.
  const others = numbers.flatMap((number, other) =>
    number === undefined || number === own || numbers.indexOf(number) !== other
      ? []
      : `HAPROXY_${other}_VHOST for port ${number}`,
  );
  const rename = `rename the label to ${others.slice(0, 5).join(", or ")}`;
  if (own === undefined) {
    return others.length > 0
      ? { label, problem: `has no effect, because the task has no TCP port ${index}`, remedy: rename, closes: false }
      : {
          label,
          problem: "has no effect, because the task declares no TCP port",
          remedy: "declare the port with `--expose`, Compose's `expose`, or `port` in the Nomad service",
          closes: false,
        };
  }
  if (buildServers(instances, index, index, undefined, true)?.length === 0) {
    const remedy = `attach the container to an overlay, or publish the port${others.length > 0 ? `, or ${rename}` : ""}`;
    return { label, problem: `leads to port ${own}, which only the task's own node can reach`, remedy, closes: false };
  }
  const hasChosen = Object.keys(labels).some((name) => /^HAPROXY_[1-9]\d*_/.test(name));
  if (others.length === 0 || hasChosen) return undefined;
  const problem = `leads to port ${own}, the first of the task's ${others.length + 1} TCP ports`;
  return { label, problem, remedy: `for another port, ${rename}`, closes: false, isNote: true };
}

export function listHostnameIndexes(labels: Labels): number[] {
  return Object.entries(labels).flatMap(([name, value]) => {
    const index = HOSTNAME_LABEL.exec(name)?.[1];
    return index === undefined || value.trim() === "" ? [] : Number(index);
  });
}
