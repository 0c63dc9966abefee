import { equalData } from "../lib/collections/equal-data.ts";
import {
  flag,
  integer,
  ipText,
  list,
  matching,
  maybe,
  object,
  oneOf,
  type Parser,
  ShapeError,
  text,
  textSet,
} from "../lib/formats/shape.ts";
import type { ContainerLink, ContainerNetwork, ContainerReport } from "./container.ts";
import { identityShape } from "./identity.ts";
import { LIMIT } from "./limit.ts";
import type { HostPortRange, HostPorts, SelectorName, WorkloadIdentity, WorkloadRecord } from "./record.ts";
import type { Task } from "./task.ts";
import { label, portNumber, protocol, taskShape } from "./task-shape.ts";

const MAX_PORT = 65_535;
const PROTOCOL_COUNT = 3;
const MAX_SHARED_NAMES = 1024;

const containerId = matching(/^[\w.-]+$/, "a container ID of letters, digits, '.', '_' and '-'", 253);
const addresses = list(ipText, LIMIT.addresses, 1);

const network = object<ContainerNetwork>({
  overlay: maybe(label),
  network: label,
  addresses,
  aliases: textSet(label, LIMIT.aliases),
  links: maybe(list(object<ContainerLink>({ alias: label, target: label }), LIMIT.aliases)),
  isUnnamed: maybe(flag),
});

export const containerShape = object<ContainerReport>({
  id: containerId,
  name: label,
  networks: list(network, LIMIT.networks),
  runtime: maybe(text(LIMIT.word)),
  identity: maybe(identityShape),
  group: maybe(label),
  service: maybe(label),
  ports: maybe(list(object({ protocol, container: portNumber }), LIMIT.declaredPorts)),
  otherNetworks: maybe(list(object({ network: label, hasGateway: flag }), LIMIT.networks)),
  health: maybe(oneOf("healthy", "unhealthy", "unknown")),
});

const rangeList = list(
  object<HostPortRange>({ protocol, host: portNumber, container: portNumber, count: integer(1, MAX_PORT) }),
  LIMIT.hostPortRanges,
  1,
);

/** Readers expand the ranges, so their total size is limited too. */
export const rangesShape: Parser<readonly HostPortRange[]> = (value, at) => {
  const parsed = rangeList(value, at);
  if (parsed.some(({ host, container, count }) => Math.max(host, container) + count - 1 > MAX_PORT))
    throw new ShapeError(at, `a range ends after port ${MAX_PORT}`);
  if (parsed.reduce((sum, { count }) => sum + count, 0) > PROTOCOL_COUNT * MAX_PORT)
    throw new ShapeError(at, "the ranges contain more ports than a host has");
  return parsed;
};

const nameFields = object<WorkloadIdentity>({
  runtime: label,
  group: label,
  service: label,
  instance: maybe(label),
  runtimeId: maybe(label),
  selector: maybe(object<SelectorName>({ framework: label, name: label })),
});

const recentNames = new Map<string, WorkloadIdentity>();

/** The replicas of a service share one object if they have no names of their own, which saves memory. */
export function shareNames(names: WorkloadIdentity): WorkloadIdentity {
  if (names.runtimeId !== undefined) return names;
  const earlier = recentNames.get(names.service);
  if (earlier !== undefined && equalData(earlier, names)) return earlier;
  if (recentNames.size >= MAX_SHARED_NAMES) recentNames.clear();
  recentNames.set(names.service, names);
  return names;
}

/** On the wire, each further task has only the fields in which it differs from the first. `null` removes a field. */
const tasks: Parser<readonly Task[]> = (value, at) => {
  const [first, ...others] = Array.isArray(value) ? value : [];
  const expand = (other: object) => Object.entries({ ...first, ...other }).filter(([, field]) => field !== null);
  const isAbridged = others.some((other) => other?.isAbridged === true);
  return taskList(isAbridged ? [first, ...others.map((other) => Object.fromEntries(expand(other)))] : value, at);
};
const taskList = list(taskShape, LIMIT.tasks);

/** A container can have hundreds of aliases, each with a task that repeats its ports and labels. */
export function abridgeTasks(record: WorkloadRecord): object {
  const [first, ...others] = record.tasks;
  if (first === undefined || others.length === 0) return record;
  const abridge = (task: Task): object => {
    const fields = Object.keys({ ...first, ...task }) as (keyof Task)[];
    const own = fields.filter((field) => !Bun.deepEquals(first[field], task[field]));
    return { isAbridged: true, ...Object.fromEntries(own.map((field) => [field, task[field] ?? null])) };
  };
  return { ...record, tasks: [first, ...others.map(abridge)] };
}

const recordFields = object<WorkloadRecord>({
  containerId: maybe(containerId),
  taskKey: maybe(matching(/\//, "the key of a task", LIMIT.text)),
  names: (value, at) => shareNames(nameFields(value, at)),
  tasks,
  container: maybe(containerShape),
  identity: maybe(identityShape),
  leased: maybe(addresses),
  hostPorts: maybe(list(object<HostPorts>({ addresses, ranges: rangesShape }), LIMIT.addresses, 1)),
});

/** Validates an untrusted record and returns its canonical form. */
export const recordShape: Parser<WorkloadRecord> = (value, at) => {
  const record = recordFields(value, at);
  if (record.containerId === undefined && record.tasks.length !== (record.taskKey === undefined ? 1 : 0))
    throw new ShapeError(at, "needs a container ID, the key of a task, or one task");
  return record;
};
