import { COMPOSE_PROJECT, COMPOSE_SERVICE } from "../../inventory/identity.ts";
import { formatService } from "../../inventory/workload.ts";
import { compareText } from "../../lib/text/compare.ts";
import type { WorkloadParty } from "../denials/denial.ts";
import type { Match, Selector } from "../model.ts";
import { isServiceValue } from "../service-selector.ts";

/** The replicas that a suggested rule treats alike. */
export interface Service {
  readonly selector: Selector;
  /** Words for the name of a policy. */
  readonly title: string;
}

/** Labels that conventionally name a service. The DC/OS SDK sets `task_type`. */
const SERVICE_LABELS = ["app.kubernetes.io/name", "app", "service", "task_type", "component", "role"];
/** A replica number, as in `web-2` and `kafka-0-broker`. */
const NUMBERED = /[-_.]\d+(?:$|[-_.])/;
/** A container ID or a UUID. */
const GENERATED = /(?:^|[-_.])[0-9a-f]{12,}(?:$|[-_.])/;

export function exactly(value: string): Match {
  return { values: [value], negated: false };
}

/** Returns undefined if the workload is known only by a name that the next instance will not have. */
export function identifyService(party: WorkloadParty): Service | undefined {
  const { kind, framework, name, labels } = party;
  const byService = selectByService(party);
  // The runtime has named the service itself.
  if (byService !== undefined && party.service !== name) return byService;
  const byLabels = (keys: readonly string[], prefix: readonly string[]): Service => ({
    selector: {
      framework: exactly(framework),
      labels: Object.fromEntries(keys.map((key) => [key, exactly(labels[key] ?? "")])),
    },
    title: [...prefix, ...keys.map((key) => labels[key])].join("-"),
  });
  const isNamed = labels["dcos.task"] !== undefined;
  if (!isNamed && labels[COMPOSE_PROJECT] && labels[COMPOSE_SERVICE])
    return byService ?? byLabels([COMPOSE_PROJECT, COMPOSE_SERVICE], []);
  // Docker invents a name for a container that was started without one.
  const mayVary =
    NUMBERED.test(name) || GENERATED.test(name) || (!isNamed && (kind !== "task" || framework === "docker"));
  const label = mayVary ? SERVICE_LABELS.find((key) => labels[key]) : undefined;
  if (label !== undefined) return byLabels([label], [framework]);
  if (GENERATED.test(name) || name === "") return undefined;
  const selector = { framework: exactly(framework), name: exactly(name) };
  return byService ?? { selector, title: `${framework}-${name}` };
}

/** Returns undefined for a stored record without a service, and for a name that would be read as a wildcard. */
function selectByService({ service, serviceGroup: group }: WorkloadParty): Service | undefined {
  if (service === undefined || group === undefined || service.includes("*") || GENERATED.test(service))
    return undefined;
  const value = formatService({ service, group });
  return isServiceValue(value) ? { selector: { service: exactly(value) }, title: `${group}-${service}` } : undefined;
}

/**
 * Returns a selector for the workloads that match both selectors. `service` has only exact values, which a workload
 * that `scope` selects is known to have, so they can replace the conditions of `scope`.
 */
export function narrowSelector(scope: Selector, service: Selector): Selector {
  const { service: named, framework, name, network, group } = { ...scope, ...service };
  const labels = Object.entries({ ...scope.labels, ...service.labels }).sort(([a], [b]) => compareText(a, b));
  return {
    ...(named && { service: named }),
    ...(framework && { framework }),
    ...(name && { name }),
    ...(network && { network }),
    ...(group && { group }),
    ...(labels.length > 0 && { labels: Object.fromEntries(labels) }),
  };
}
