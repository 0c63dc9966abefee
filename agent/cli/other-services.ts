import { formatService } from "../../inventory/workload.ts";
import { asNetError, NetError } from "../../lib/error.ts";
import { formatList } from "../../lib/log.ts";
import { escapeControls } from "../../lib/text/controls.ts";
import type { App } from "../feature.ts";
import type { FoundWorkload, WorkloadEntry } from "../http/workloads.ts";
import type { ApiOptions } from "./api-option.ts";
import { fetchWorkloads, findReplicas } from "./workloads.ts";

// In some commands, a task or a virtual IP has always taken precedence over other workloads with the same name.

/** Each service costs a request. */
const MAX_SERVICES = 10;

/** Returns the workloads that `dcos-net ps WORD` lists. They only serve a note, so a failure returns none. */
export async function fetchMatches(app: App, options: ApiOptions, word: string): Promise<WorkloadEntry[]> {
  const found = await fetchWorkloads(app, options, "/v1/workloads", { name: word }).catch(asNetError);
  return found instanceof NetError ? [] : found;
}

/** Warns about the services that the word names, but of which the command has selected no replica. */
export async function warnOfOtherServices(
  app: App,
  options: ApiOptions,
  word: string,
  isSelected: (replica: FoundWorkload) => boolean,
): Promise<void> {
  const services = [...new Set((await fetchMatches(app, options, word)).map(formatService))];
  const others: string[] = [];
  for (const service of services.slice(0, MAX_SERVICES)) {
    const replicas = await findReplicas(app, options, service).catch(asNetError);
    if (!(replicas instanceof NetError) && !replicas.some(isSelected)) others.push(service);
  }
  if (others.length > 0) app.out.note(formatOtherServices(word, others));
}

/** Returns a predicate for the workloads that have one of these task keys. */
export function hasAnyTask(keys: readonly string[]): (replica: FoundWorkload) => boolean {
  const wanted = new Set(keys);
  return ({ tasks }) => tasks.some((key) => wanted.has(key));
}

export function formatOtherServices(word: string, services: readonly string[]): string {
  const remedy = "to select such a service, use its full name";
  return escapeControls(`warning: ${JSON.stringify(word)} also matches ${formatList(services)}; ${remedy}`);
}
