import { readString } from "../../../lib/formats/lenient-json.ts";
import {
  flag,
  integer,
  ipText,
  list,
  maybe,
  object,
  oneOf,
  type Parser,
  ShapeError,
  text,
  textRecord,
  textSet,
} from "../../../lib/formats/shape.ts";
import { extractIdentity, isSelectableWord } from "../../identity.ts";
import { extractL7Labels, isTemplateLabel } from "../../l7-labels.ts";
import { LIMIT } from "../../limit.ts";
import {
  buildTaskPort,
  type Framework,
  type Health,
  type NetworkMode,
  type PortBalance,
  type Protocol,
  type Runtime,
  type Task,
  type TaskAddress,
  type TaskPort,
  type TaskState,
} from "../../task.ts";
import { portNumber, protocol } from "../../task-shape.ts";
import { shareTaskFields } from "../../task-sharing.ts";
import { type LocalAgent, localFrameworkId, nodePorts, publishedPorts } from "../agent.ts";
import { normalizeTask } from "./spelling.ts";

/** Maximum tasks per file. */
const MAX_TASKS = 10_000;

interface PortDefinition {
  readonly name?: string;
  readonly protocol?: Protocol;
  readonly container?: number;
  readonly host?: number;
  readonly vips?: readonly string[];
  readonly scheduler?: "wlc" | "rr" | "sh" | "mh";
  /** Seconds. */
  readonly affinity?: number;
  readonly weight?: number;
  readonly shared?: boolean;
}

interface TaskDefinition {
  readonly id?: string;
  readonly name: string;
  readonly addresses?: readonly TaskAddress[];
  readonly mode?: NetworkMode;
  readonly runtime?: Runtime;
  readonly ports?: readonly PortDefinition[];
  readonly state?: TaskState;
  readonly health?: Health;
  /** Labels for network policies and the layer 7 load balancer. */
  readonly labels?: Readonly<Record<string, string>>;
  readonly groups?: readonly string[];
}

interface FileDefinition {
  readonly framework?: string;
  readonly tasks: readonly unknown[];
}

/** An invalid task definition. */
export interface RefusedTask {
  readonly error: ShapeError;
  /** These two find the task's last valid definition. */
  readonly id: string;
  readonly frameworkId: string;
  /** Undefined if the name is missing or is not a string. */
  readonly name: string | undefined;
}

export interface TaskDefinitions {
  readonly tasks: readonly Task[];
  readonly refused: readonly RefusedTask[];
}

const label = text(LIMIT.text);
const addressObject = object<Pick<TaskAddress, "address" | "network">>(
  { address: ipText, network: maybe(label) },
  "strict",
);

/** An address alone, or with the name of its network. */
const address: Parser<TaskAddress> = (value, at) =>
  typeof value === "string" ? { address: ipText(value, at) } : addressObject(value, at);

/** Also accepts line breaks and tabs in a template label, whose name is the last part of `at`. */
const labelText: Parser<string> = (value, at) => {
  const parse = text(LIMIT.l7Value, 0);
  if (typeof value !== "string" || !isTemplateLabel(at.slice(at.lastIndexOf(".") + 1))) return parse(value, at);
  parse(value.replace(/\r?\n|\t/g, " "), at);
  return value;
};

const port = object<PortDefinition>(
  {
    name: maybe(label),
    protocol: maybe(protocol),
    container: maybe(portNumber),
    host: maybe(portNumber),
    vips: maybe(textSet(vipLabel, LIMIT.vips)),
    scheduler: maybe(oneOf("wlc", "rr", "sh", "mh")),
    affinity: maybe(integer(0, 86_400)),
    weight: maybe(integer(0, 65_535)),
    shared: maybe(flag),
  },
  "strict",
);

const task = object<TaskDefinition>(
  {
    id: maybe(label),
    name: label,
    addresses: maybe(list(address, LIMIT.addresses)),
    mode: maybe(oneOf("host", "bridge", "container")),
    runtime: maybe(oneOf("mesos", "docker", "other")),
    ports: maybe(list(port, LIMIT.ports)),
    state: maybe(oneOf("preparing", "running", "killing", "terminal")),
    health: maybe(oneOf("healthy", "unhealthy", "unknown")),
    labels: maybe(textRecord(labelText, LIMIT.l7Labels)),
    groups: maybe(textSet(groupName, LIMIT.identityGroups)),
  },
  "strict",
);

const file = object<FileDefinition>(
  { framework: maybe(label), tasks: list((value: unknown) => value, MAX_TASKS) },
  "strict",
);

/**
 * Parses a task file (see docs/reference/task-files.md), validating each task separately. The default task ID is
 * `<stem>.<index>`, where `stem` is the file name without its extension. Throws a ShapeError for a top-level error.
 */
export function parseTaskDefinitions(content: unknown, stem: string, agent: LocalAgent): TaskDefinitions {
  const { framework: name = "file", tasks: entries } = file(content, "");
  const framework = { id: localFrameworkId("file", agent, name), name };
  const tasks = new Map<string, Task>();
  const refused: RefusedTask[] = [];
  for (const [index, entry] of entries.entries()) {
    const at = `tasks[${index}]`;
    const id = readString(entry, "id") ?? `${stem}.${index}`;
    try {
      const parsedTask = buildTask(task(normalizeTask(entry), at), id, framework, agent, at);
      if (tasks.has(id)) throw new ShapeError(`${at}.id`, `${JSON.stringify(id)} is the id of two tasks`);
      tasks.set(id, shareTaskFields(parsedTask));
    } catch (error) {
      if (!(error instanceof ShapeError)) throw error;
      refused.push({ error, id, frameworkId: framework.id, name: readString(entry, "name") });
    }
  }
  return { tasks: [...tasks.values()], refused };
}

function buildTask(definition: TaskDefinition, id: string, framework: Framework, agent: LocalAgent, at: string): Task {
  const mode = definition.mode ?? inferNetworkMode(definition);
  const addresses = mode === "host" ? hostAddresses(definition, agent, at) : (definition.addresses ?? []);
  const ports = (definition.ports ?? []).map((entry, index) => buildPort(entry, mode, `${at}.ports[${index}]`));
  const labels = Object.entries(definition.labels ?? {});
  const l7 = extractL7Labels(labels);
  const identity = extractIdentity(labels, definition.groups);
  return {
    id,
    framework,
    name: definition.name,
    discovery: { visibility: "cluster", ports: publishedPorts(ports) },
    agent,
    addresses,
    mode,
    runtime: definition.runtime ?? "other",
    ports,
    agentPorts: nodePorts(ports),
    ...(l7 !== undefined && { l7 }),
    ...(identity !== undefined && { identity }),
    state: definition.state ?? "running",
    health: definition.health ?? "unknown",
    observer: "node",
  };
}

/** Infers the network mode from the task's addresses and host ports. */
function inferNetworkMode({ addresses = [], ports = [] }: TaskDefinition): NetworkMode {
  if (addresses.length === 0) return "host";
  return ports.some(({ host }) => host !== undefined) ? "bridge" : "container";
}

function hostAddresses(definition: TaskDefinition, agent: LocalAgent, at: string): TaskAddress[] {
  if (definition.addresses !== undefined && definition.addresses.length > 0)
    throw new ShapeError(`${at}.addresses`, "must be omitted in host mode, where a task uses the node's addresses");
  return agent.addresses.map((node) => ({ address: node }));
}

function buildPort(definition: PortDefinition, mode: NetworkMode, at: string): TaskPort {
  const { container, host, name, vips = [] } = definition;
  if (container === undefined && host === undefined) throw new ShapeError(at, "needs 'container' or 'host'");
  if (mode === "host" && container !== undefined && host !== undefined && container !== host)
    throw new ShapeError(at, "must have equal 'container' and 'host' ports in host mode");
  const numbers = mode === "host" ? { container: container ?? host } : { host, container };
  return buildTaskPort({
    protocol: definition.protocol ?? "tcp",
    ...numbers,
    name,
    vips,
    balance: buildPortBalance(definition),
  });
}

function buildPortBalance({ scheduler, affinity, weight, shared }: PortDefinition): PortBalance | undefined {
  const configured = Object.entries({ scheduler, affinity, weight, shared }).filter(([, value]) => value !== undefined);
  return configured.length === 0
    ? undefined
    : Object.fromEntries(configured.map(([name, value]) => [name, String(value)]));
}

function groupName(value: unknown, at: string): string {
  const found = text(LIMIT.identityWord)(value, at);
  if (!isSelectableWord(found)) throw new ShapeError(at, "may contain only letters, digits and _ . / : @ + -");
  return found;
}

/** `<name or address>:<port>`, split at the last colon as DC/OS does. */
function vipLabel(value: unknown, at: string): string {
  const found = label(value, at);
  const colon = found.lastIndexOf(":");
  const number = found.slice(colon + 1);
  if (colon < 1 || !/^[1-9]\d{0,4}$/.test(number) || Number(number) > 65_535)
    throw new ShapeError(at, `${JSON.stringify(found)} is not <name or address>:<port>, such as /shop:80`);
  return found;
}
