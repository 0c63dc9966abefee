import { compareWorkloads } from "../../inventory/find.ts";
import { formatPortRange, mergePortRanges, type PortRange } from "../../inventory/port-ranges.ts";
import { isReachable, prefer } from "../../inventory/reachable.ts";
import { formatInstance, formatService, shortenId } from "../../inventory/workload.ts";
import { asNetError, NetError } from "../../lib/error.ts";
import { escapeControls } from "../../lib/text/controls.ts";
import type { App } from "../feature.ts";
import type { FoundWorkload, WorkloadEntry, WorkloadPage } from "../http/workloads.ts";
import { type ApiOptions, queryAgentPages } from "./api-option.ts";
import { fields, type Line } from "./output.ts";

type Details = Readonly<Record<string, string | readonly string[] | undefined>>;

/** Fetches all pages of a workload route, and sorts the entries for display. Adds to `omittedNodes`. */
export async function fetchWorkloads<Entry extends WorkloadEntry>(
  app: App,
  options: ApiOptions,
  path: string,
  filters: Readonly<Record<string, string | undefined>>,
  omittedNodes = new Set<string>(),
): Promise<Entry[]> {
  const entries = await queryAgentPages(app, options, path, filters, (page: WorkloadPage<Entry>) => {
    for (const node of page.omittedNodes ?? []) omittedNodes.add(node);
    return page.workloads;
  });
  return entries.sort(compareWorkloads);
}

/** Returns the workloads that `dcos-net ps WORD` lists. They only serve a note, so a failure returns none. */
export async function fetchMatches(app: App, options: ApiOptions, word: string): Promise<WorkloadEntry[]> {
  const found = await fetchWorkloads(app, options, "/v1/workloads", { name: word }).catch(asNetError);
  return found instanceof NetError ? [] : found;
}

/** Returns the replicas that a word names. Throws a NetError `not-found`, or `invalid` if the word is ambiguous. */
export function findReplicas(app: App, options: ApiOptions, name: string): Promise<FoundWorkload[]> {
  return fetchWorkloads(app, options, "/v1/workloads/find", { name });
}

/** Replaces the error for an unknown name with an empty list. */
export function ignoreUnknownWorkload(error: unknown): FoundWorkload[] {
  if (error instanceof NetError && error.code === "not-found") return [];
  throw error;
}

/** Like {@link ignoreUnknownWorkload}, but rethrows an error that suggests a similar name. */
export function ignoreUnlessMisspelled(error: unknown): FoundWorkload[] {
  if (error instanceof NetError && error.remedy?.startsWith("did you mean ")) throw error;
  return ignoreUnknownWorkload(error);
}

/** Prefers the reachable replicas, and those with a task, because a one-off container of a service has none. */
export function preferServers(replicas: readonly FoundWorkload[]): readonly FoundWorkload[] {
  return prefer(prefer(replicas, isReachable), ({ tasks }) => tasks.length > 0);
}

/** Omits the addresses on another node's local networks, which can belong to other containers on this node. */
export function listUsableAddresses({ addresses, isLocal }: FoundWorkload): string[] {
  return addresses.flatMap(({ address, scope }) => (isLocal || scope !== "node" ? address : []));
}

/** Formats a heading and one line for each field. `more` adds fields. */
export function formatWorkload(workload: FoundWorkload, more: Details = {}): Line[] {
  const { runtime, runtimeId, nodeName, addresses, usesHostNetwork, ports, labels } = workload;
  const located = addresses.map(({ address, network, scope }) =>
    [address, ...(network === undefined ? [] : [`on ${network}`]), ...(scope === "node" ? ["(local)"] : [])].join(" "),
  );
  const details: Details = {
    runtime,
    ID: shortenId(runtimeId),
    node: nodeName,
    state: formatState(workload),
    addresses: usesHostNetwork ? "(host network)" : located,
    ports: mergePortRanges(ports).map((port) => [formatPort(port), ...port.vips].join(" ")),
    labels: Object.entries(labels).map(([key, value]) => `${key}=${value}`),
    ...more,
  };
  const escaped = Object.entries(details).map(([name, value]) => [name, [value || []].flat().map(escapeControls)]);
  return [
    escapeControls(`${formatService(workload)} (${formatInstance(workload)})`),
    ...fields(Object.fromEntries(escaped)),
  ];
}

export function formatState(
  workload: Pick<WorkloadEntry, "state" | "health" | "reachable" | "drained" | "excluded">,
): string {
  const { state, health, reachable, drained, excluded } = workload;
  const words = [
    state,
    health !== "unknown" && health,
    drained && "drained",
    reachable === false && "unreachable",
    excluded,
  ];
  return words.filter(Boolean).join(", ");
}

/** Formats a port as `8080→80/tcp(http)`, with the host port first. */
export function formatPort(port: PortRange): string {
  return formatPortRange(port) + (port.name === undefined ? "" : `(${port.name})`);
}
