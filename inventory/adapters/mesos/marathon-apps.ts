import { extractL7Labels } from "../../l7-labels.ts";
import type { DiscoveryPort, Health, NetworkMode, Protocol, Task, TaskPort, TaskState } from "../../task.ts";
import { taskShape } from "../../task-shape.ts";

// Converts Marathon's `GET /v2/apps?embed=apps.tasks` response to the tasks that Mesos would report.

/** A port in either the legacy or the current format. */
interface Mapping {
  readonly containerPort?: number | undefined;
  readonly hostPort?: number | null;
  readonly port?: number;
  readonly number?: number;
  readonly protocol?: string;
  readonly name?: string;
}

/** The application fields needed to derive tasks. */
export interface MarathonApp {
  readonly id: string;
  readonly labels?: Readonly<Record<string, string>> | null;
  readonly networks?: readonly { readonly mode: "host" | "container" | "container/bridge" }[] | null;
  readonly ipAddress?: { readonly discovery?: { readonly ports?: readonly Mapping[] } | null } | null;
  readonly container?: {
    readonly type?: string;
    readonly docker?: { readonly network?: string | null; readonly portMappings?: readonly Mapping[] | null } | null;
    readonly portMappings?: readonly Mapping[] | null;
  } | null;
  readonly portDefinitions?: readonly Mapping[] | null;
  readonly ports?: readonly number[] | null;
  readonly healthChecks?: readonly { readonly protocol: string }[] | null;
  readonly tasks?: readonly MarathonTask[];
}

interface MarathonTask {
  readonly id: string;
  readonly host: string;
  readonly slaveId?: string;
  readonly state?: string;
  readonly ports?: readonly number[] | null;
  readonly ipAddresses?: readonly { readonly ipAddress?: string }[] | null;
  readonly healthCheckResults?: readonly ({ readonly alive?: boolean } | null)[];
}

export interface ConversionOptions {
  /** Resolves an agent's hostname. Returns undefined if the address is unknown. */
  readonly addressOf?: (host: string) => string | undefined;
  /** Reports unreachable and lost tasks as running. The caller must distinguish them in another way. */
  readonly keepsUnreachable?: boolean;
}

const STATES: Readonly<Record<string, TaskState>> = { TASK_RUNNING: "running", TASK_KILLING: "killing" };
const ENDED = /FINISHED|FAILED|KILLED|ERROR|DROPPED|GONE|LOST/;
const UNREACHABLE = /^TASK_(?:UNREACHABLE|LOST)$/;

/** Returns an application's tasks, omitting those that have ended. Throws if the application is invalid. */
export function tasksOfApp(app: MarathonApp, options: ConversionOptions = {}): Task[] {
  const { addressOf = (host) => host, keepsUnreachable = false } = options;
  return (app.tasks ?? []).flatMap((task) => {
    const state = keepsUnreachable && UNREACHABLE.test(task.state ?? "") ? "TASK_RUNNING" : task.state;
    if (!task.host || ENDED.test(state ?? "")) return [];
    return [convertTask(app, task, STATES[state ?? "TASK_RUNNING"] ?? "preparing", addressOf(task.host))];
  });
}

function convertTask(app: MarathonApp, task: MarathonTask, state: TaskState, node: string | undefined): Task {
  const mode = appNetworkMode(app);
  const all = mode === "host" ? listHostPorts(app, task) : listMappedPorts(app, task, mode, node !== undefined);
  // Labels refer to ports by position, so a port without a number ends the list.
  const end = all.findIndex(({ container }) => container === 0);
  const ports = end < 0 ? all : all.slice(0, end);
  const l7 = extractL7Labels(Object.entries(app.labels ?? {}));
  const containerAddresses = (task.ipAddresses ?? []).flatMap(({ ipAddress }) =>
    ipAddress ? [{ address: ipAddress }] : [],
  );
  const converted: Task = {
    id: task.id,
    framework: { id: "F-0000", name: "marathon" },
    name: app.id.split("/").filter(Boolean).reverse().join("."),
    discovery: { visibility: "framework", ports: ports.map((port) => toDiscoveryPort(port, mode)) },
    agent: { id: task.slaveId ?? task.host, addresses: node === undefined ? [] : [node] },
    addresses: mode === "host" && node !== undefined ? [{ address: node }] : containerAddresses,
    mode,
    runtime: app.container?.type === "DOCKER" ? "docker" : "mesos",
    ports,
    agentPorts: task.ports ?? [],
    ...(l7 && { l7 }),
    state,
    health: marathonTaskHealth(app, task),
    observer: "node",
  };
  return taskShape(converted, "");
}

function appNetworkMode(app: MarathonApp): NetworkMode {
  const [network] = app.networks ?? [];
  if (network !== undefined) return network.mode === "container/bridge" ? "bridge" : network.mode;
  const legacyNetwork = app.container?.docker?.network;
  if (legacyNetwork === "BRIDGE") return "bridge";
  return legacyNetwork === "USER" || (app.ipAddress && legacyNetwork !== "HOST") ? "container" : "host";
}

/** A task of an older application version can have fewer ports than the definition. */
function listHostPorts(app: MarathonApp, task: MarathonTask): TaskPort[] {
  const definitions: readonly Mapping[] = app.portDefinitions ?? (app.ports ?? []).map((port) => ({ port }));
  const hostPorts: readonly number[] = task.ports ?? [];
  return definitions.map(({ port, protocol, name }, index) => {
    return { ...buildPortFields(protocol, name), container: (hostPorts.length > 0 ? hostPorts[index] : port) ?? 0 };
  });
}

/** `task.ports` has an entry only for each mapping with a host port. In bridge mode, every mapping has a host port. */
function listMappedPorts(app: MarathonApp, task: MarathonTask, mode: NetworkMode, hasNode: boolean): TaskPort[] {
  const discovered = (app.ipAddress?.discovery?.ports ?? []).map((port) => ({ ...port, containerPort: port.number }));
  const lists = [app.container?.docker?.portMappings, app.container?.portMappings, discovered];
  const mappings: readonly Mapping[] = lists.find((list) => (list ?? []).length > 0) ?? [];
  const hostPorts = [...(task.ports ?? [])];
  return mappings.map(({ containerPort, hostPort, protocol, name }) => {
    const host = mode === "bridge" || typeof hostPort === "number" ? hostPorts.shift() : undefined;
    // Without the agent's address, a task in a container network is still reachable at its own address.
    const isMapped = host !== undefined && (hasNode || mode === "bridge");
    return { ...buildPortFields(protocol, name), ...(isMapped && { host }), container: containerPort || host || 0 };
  });
}

/** A port with two protocols appears once, as TCP. */
function buildPortFields(protocol: string | undefined, name: string | undefined) {
  const known: Protocol = protocol === "udp" ? "udp" : "tcp";
  return { protocol: known, ...(name && { name }), vips: [] };
}

function toDiscoveryPort({ protocol, name, host, container = 0 }: TaskPort, mode: NetworkMode): DiscoveryPort {
  const scope = mode === "host" || host === undefined ? "container" : "host";
  return { protocol, number: scope === "host" ? (host ?? 0) : container, scope, ...(name && { name }) };
}

/** Mesos reports only the health checks that it runs itself. */
function marathonTaskHealth(app: MarathonApp, task: MarathonTask): Health {
  if (!(app.healthChecks ?? []).some(({ protocol }) => /^MESOS_|COMMAND/.test(protocol))) return "unknown";
  const results = task.healthCheckResults ?? [];
  if (results.length === 0) return "unknown";
  return results.some((result) => result?.alive) ? "healthy" : "unhealthy";
}
