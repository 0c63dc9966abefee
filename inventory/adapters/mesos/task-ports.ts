import { asList, integerInRange, readMember, stringOrUndefined } from "../../../lib/formats/lenient-json.ts";
import { LIMIT } from "../../limit.ts";
import { type Protocol, readBalanceLabels, type TaskPort } from "../../task.ts";
import { readLabels } from "./task-json.ts";

/** A port from a mapping, a task label or discovery information. */
export interface MesosPort extends TaskPort {
  /** Container network it is published for (discovery label `network-name`). */
  readonly network?: string;
  /** True for a discovery port without a `network-scope` label. See {@link resolveScopes}. */
  readonly isUnscoped?: true;
}

const MAX_PORT = 65_535;

const PROTOCOLS: Readonly<Record<string, Protocol>> = { tcp: "tcp", udp: "udp", sctp: "sctp" };
/** Discovery information may name an application protocol instead of its transport. */
const TCP_APPLICATIONS = /^(?:https?|h2c?|wss?|grpc)$/i;

/** Parses Docker or CNI `port_mappings`. The protocol defaults to TCP, as in the Mesos port mapper. */
export function parsePortMappings(mappings: unknown): MesosPort[] {
  return asList(mappings).flatMap((mapping) => {
    const protocol = PROTOCOLS[(stringOrUndefined(readMember(mapping, "protocol")) ?? "tcp").toLowerCase()];
    const host = parsePort(readMember(mapping, "host_port"));
    const container = parsePort(readMember(mapping, "container_port"));
    if (protocol === undefined || container === undefined) return [];
    return [{ protocol, ...(host !== undefined && { host }), container, vips: [] }];
  });
}

/**
 * Parses discovery ports. A port without a protocol yields both TCP and UDP. Skips ports with an unknown protocol,
 * number 0 or an invalid scope. (DC/OS drops all of a task's ports if one scope is invalid.)
 */
export function parseDiscoveryPorts(ports: unknown): MesosPort[] {
  return asList(ports).flatMap((port) => {
    const number = parsePort(readMember(port, "number"));
    const labels = readLabels(readMember(port, "labels"));
    const scope = networkScope(labels);
    if (number === undefined || scope === undefined) return [];
    const name = stringOrUndefined(readMember(port, "name"));
    const network = labels.find(([key]) => key === "network-name")?.[1];
    const balance = readBalanceLabels((wanted) => labels.find(([key]) => key === wanted)?.[1]);
    const common = {
      ...(scope === "host" ? { host: number } : { container: number }),
      ...(scope === "none" && { isUnscoped: true as const }),
      ...(name && { name }),
      vips: sortedUnique(labels.filter(([key]) => /^(VIP|vip)/.test(key)).map(([, value]) => value)),
      ...(balance && { balance }),
      ...(network && { network }),
    };
    return parseProtocols(readMember(port, "protocol")).map((protocol) => ({ protocol, ...common }));
  });
}

/**
 * Decides which port a discovery port without a scope refers to. As in DC/OS, it is a container port, unless it is only
 * known as a host port. mesos-compose announces host ports in this way. For the Mesos containerizer it does not
 * map them, and only the port's name has the container port.
 */
export function resolveScopes(
  published: readonly MesosPort[],
  mappings: readonly MesosPort[],
  taskName: string,
): MesosPort[] {
  return published.map(({ isUnscoped, ...port }) => {
    const { container: number, ...rest } = port;
    if (!isUnscoped || number === undefined || mappings.some(({ container }) => container === number)) return port;
    if (mappings.some(({ host }) => host === number)) return { ...rest, host: number };
    return { ...rest, container: readComposePortName(port.name, taskName) ?? number };
  });
}

interface TaskNames {
  readonly name: string;
  readonly discovery?: { readonly name?: string | undefined } | undefined;
}

/** Returns the project and service of a task of mesos-compose, whose discovery name repeats the parts of its name. */
export function readComposeTaskName({ name, discovery }: TaskNames): { project: string; service: string } | undefined {
  if (!name.includes(":")) return undefined;
  const [prefix, project, service, ...rest] = name.split(":");
  if (!prefix || !project || !service || rest.length > 0) return undefined;
  const delimiter = discovery?.name?.[prefix.length];
  return discovery?.name === [prefix, project, service].join(delimiter) ? { project, service } : undefined;
}

/** mesos-compose names a task `PREFIX:PROJECT:SERVICE`, and its port `PREFIX_PROJECT_SERVICE_8080` with any delimiter. */
function readComposePortName(name: string | undefined, taskName: string): number | undefined {
  const [, delimiter = "", digits] = /(\D)(\d{1,5})$/.exec(name ?? "") ?? [];
  const isCompose = taskName.includes(":") && name === [...taskName.split(":"), digits].join(delimiter);
  return isCompose ? parsePort(Number(digits)) : undefined;
}

/** Expands the `ports` resources to individual numbers, in order, up to the per-task limit. */
export function resourcePorts(resources: unknown): number[] {
  const numbers: number[] = [];
  for (const resource of asList(resources)) {
    if (readMember(resource, "name") !== "ports") continue;
    for (const range of asList(readMember(resource, "ranges", "range"))) {
      const begin = parsePort(readMember(range, "begin"));
      const end = parsePort(readMember(range, "end"));
      if (begin === undefined || end === undefined) continue;
      for (let port = begin; port <= end && numbers.length < LIMIT.agentPorts; port++) numbers.push(port);
    }
    const single = parsePort(readMember(resource, "scalar", "value"));
    if (single !== undefined && numbers.length < LIMIT.agentPorts) numbers.push(single);
  }
  return numbers;
}

/**
 * Merges each port in `additions` into every port in `base` that has the same protocol and the same container or host
 * port. The addition's fields win, and VIPs are combined. Unmatched additions are prepended.
 * DC/OS merges only the first match. If one mapping matches two discovery ports, DC/OS leaves the second port without a
 * host port, so that port's VIP points to an address that other nodes cannot reach.
 */
export function mergePorts(additions: readonly MesosPort[], base: readonly MesosPort[]): MesosPort[] {
  let merged: MesosPort[] = [...base];
  for (const addition of additions) {
    if (!merged.some((port) => samePort(port, addition))) merged = [addition, ...merged];
    else merged = merged.map((port) => (samePort(port, addition) ? mergePort(port, addition) : port));
  }
  return mergeDuplicates(merged, (port) => `${port.protocol} ${port.host} ${port.container} ${port.name}`);
}

/** Like {@link mergePorts}, but the fields in `base` win, and its ports keep their indexes. */
export function addVips(base: readonly MesosPort[], additions: readonly MesosPort[]): readonly MesosPort[] {
  let merged = base;
  for (const addition of additions) {
    if (!merged.some((port) => samePort(port, addition))) merged = [...merged, addition];
    else merged = merged.map((port) => (samePort(port, addition) ? mergePort(addition, port) : port));
  }
  return merged;
}

/** Converts host ports to container ports for a host-mode task. Merges duplicates, keeping the first name. */
export function hostModePorts(ports: readonly MesosPort[]): MesosPort[] {
  const converted = ports.map(({ host, ...port }) => (host === undefined ? port : { ...port, container: host }));
  return mergeDuplicates(converted, (port) => `${port.protocol} ${port.container}`);
}

function samePort(a: MesosPort, b: MesosPort): boolean {
  if (a.protocol !== b.protocol) return false;
  return (a.container !== undefined && a.container === b.container) || (a.host !== undefined && a.host === b.host);
}

function mergePort(under: MesosPort, over: MesosPort): MesosPort {
  const balance = over.balance ?? under.balance;
  return { ...under, ...over, vips: sortedUnique([...under.vips, ...over.vips]), ...(balance && { balance }) };
}

function mergeDuplicates(ports: readonly MesosPort[], keyOf: (port: MesosPort) => string): MesosPort[] {
  const byKey = new Map<string, MesosPort>();
  for (const port of ports) {
    const earlier = byKey.get(keyOf(port));
    byKey.set(keyOf(port), earlier === undefined ? port : mergePort(port, earlier));
  }
  return [...byKey.values()];
}

function networkScope(labels: readonly (readonly [string, string])[]): "host" | "container" | "none" | undefined {
  const scopes = labels.filter(([key]) => key === "network-scope").map(([, value]) => value);
  const [scope] = scopes;
  if (scope === undefined) return "none";
  return scopes.length === 1 && (scope === "host" || scope === "container") ? scope : undefined;
}

function parseProtocols(value: unknown): Protocol[] {
  const text = stringOrUndefined(value);
  if (text === undefined || text === "") return ["tcp", "udp"];
  const protocol = TCP_APPLICATIONS.test(text) ? "tcp" : PROTOCOLS[text.toLowerCase()];
  return protocol === undefined ? [] : [protocol];
}

function parsePort(value: unknown): number | undefined {
  return integerInRange(value, 1, MAX_PORT);
}

function sortedUnique(texts: readonly string[]): string[] {
  return [...new Set(texts)].filter((text) => text !== "").sort();
}
