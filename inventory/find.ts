import { formatIp, tryParseIp } from "../lib/address.ts";
import { NetError } from "../lib/error.ts";
import { compareText } from "../lib/text/compare.ts";
import { findClosestMatch } from "../lib/text/nearest.ts";
import type { RegisteredTask } from "./task.ts";
import {
  formatInstance,
  formatService,
  type Inventory,
  shortenId,
  type Workload,
  type WorkloadNames,
} from "./workload.ts";

// The one way in which commands, the API and the web UI name workloads.

/** A shorter prefix of an ID would match too many words, such as `db` and `cafe`. */
const ID_PREFIX = /^[0-9a-f][0-9a-f-]{5,}$/;
const MAX_CANDIDATES = 10;
const MAX_QUOTED_LENGTH = 100;

/**
 * Returns the workloads that a word names, sorted. The first of these forms that matches is used: an address,
 * `SERVICE.GROUP`, any name in {@link listNames}, and the start of an ID. Each can be followed by `@NODE`.
 */
export function matchWorkloads(inventory: Inventory, word: string): Workload[] {
  const exact = inventory.get(word);
  if (exact !== undefined) return [exact];
  const matches = matchName(inventory, word, undefined);
  const at = word.lastIndexOf("@");
  const found = matches.length > 0 || at < 1 ? matches : matchName(inventory, word.slice(0, at), word.slice(at + 1));
  return found.sort(compareWorkloads);
}

/** Returns the `SERVICE.GROUP` of each workload that a word names. Traffic and denials are recorded under that name. */
export function matchServices(inventory: Inventory, word: string): string[] {
  return [...new Set(matchWorkloads(inventory, word).map(formatService))];
}

/** Returns the named replicas of one service. Throws a NetError `not-found`, or `invalid` if the word is ambiguous. */
export function findService(inventory: Inventory, word: string): [Workload, ...Workload[]] {
  const [first, ...others] = matchWorkloads(inventory, word);
  if (first === undefined) throw unknownWorkloadError(inventory, word);
  const services = new Set([first, ...others].map(formatService));
  if (services.size === 1) return [first, ...others];
  // Nodes reuse the addresses of their local networks, so only the node distinguishes their holders.
  throw ambiguousError(word, tryParseIp(word) ? [first, ...others].map(formatInstance) : [...services]);
}

/** Like {@link findService}, but the word is also ambiguous if it names several replicas. */
export function findWorkload(inventory: Inventory, word: string): Workload {
  const found = findService(inventory, word);
  if (found.length > 1) throw ambiguousError(word, found.map(formatInstance));
  return found[0];
}

/** Lists the names of a workload, including those by which policies select it. May repeat a name. */
export function listNames(workload: WorkloadNames): string[] {
  const { service, instance, runtimeId, selector, tasks, container } = workload;
  const names = [formatService(workload), service, instance, runtimeId];
  if (container !== undefined) names.push(container.name, container.id);
  if (selector !== undefined) names.push(selector.name, `${selector.name}.${selector.framework}`);
  for (const { body } of tasks) names.push(body.id, body.name);
  return names;
}

/** Chooses among tasks with one ID, which is unique only within a framework, by the address of a backend. */
export function chooseTaskAt(tasks: readonly RegisteredTask[], address: string): RegisteredTask | undefined {
  return (
    tasks.find(({ body }) => body.addresses.some((each) => each.address === address)) ??
    tasks.find(({ body }) => body.agent.addresses.includes(address)) ??
    tasks[0]
  );
}

type SortKeys = Pick<Workload, "group" | "service" | "nodeName" | "instance" | "id">;

/** Sorts by group, service, node and instance. */
export function compareWorkloads(a: SortKeys, b: SortKeys): number {
  return (
    compareText(a.group, b.group) ||
    compareText(a.service, b.service) ||
    compareText(a.nodeName, b.nodeName) ||
    compareText(a.instance, b.instance) ||
    compareText(a.id, b.id)
  );
}

export function unknownWorkloadError(inventory: Inventory, word: string): NetError {
  const names = new Set(inventory.names().flatMap((each) => [formatService(each), each.service, each.instance]));
  const closest = findClosestMatch(word.slice(0, MAX_QUOTED_LENGTH), names);
  return new NetError("not-found", {
    tried: `find ${quote(word)}`,
    reason: "no workload has this name, ID or address",
    remedy: closest === undefined ? "see `dcos-net ps`" : `did you mean ${closest}?`,
  });
}

export function ambiguousError(word: string, candidates: readonly string[]): NetError {
  const more = candidates.length - MAX_CANDIDATES;
  return new NetError("invalid", {
    tried: `find ${quote(word)}`,
    reason: "the name is ambiguous",
    remedy: `use one of ${candidates.slice(0, MAX_CANDIDATES).join(", ")}${more > 0 ? ` and ${more} more` : ""}`,
  });
}

function matchName(inventory: Inventory, name: string, node: string | undefined): Workload[] {
  const isOnNode = (each: Workload): boolean => node === undefined || node === each.node || node === each.nodeName;
  const ip = tryParseIp(name);
  if (ip !== undefined) {
    const holder = inventory.at(formatIp(ip));
    return holder !== undefined && isOnNode(holder) ? [holder] : inventory.claimants(formatIp(ip)).filter(isOnNode);
  }
  const prefix = ID_PREFIX.test(name) ? name : undefined;
  const [qualified, named, abbreviated]: [string[], string[], string[]] = [[], [], []];
  for (const names of inventory.names()) {
    if (formatService(names) === name) qualified.push(names.id);
    else if (listNames(names).includes(name)) named.push(names.id);
    else if (prefix !== undefined && hasIdPrefix(names, prefix)) abbreviated.push(names.id);
  }
  const build = (ids: string[]): Workload[] => ids.flatMap((id) => inventory.get(id) ?? []).filter(isOnNode);
  // A service's name never stands for another service, even on a node that runs none of its replicas.
  if (qualified.length > 0) return build(qualified);
  return [named, abbreviated].map(build).find(({ length }) => length > 0) ?? [];
}

/** The inventory may know only the short form of the ID that the user has pasted. */
function hasIdPrefix({ runtimeId, container }: WorkloadNames, prefix: string): boolean {
  return [runtimeId, container?.id].some((id) => id?.startsWith(prefix) || id === shortenId(prefix.padEnd(64, "0")));
}

function quote(word: string): string {
  return JSON.stringify(word.slice(0, MAX_QUOTED_LENGTH));
}
