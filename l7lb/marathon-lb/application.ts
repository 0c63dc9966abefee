import { type Route, selectBackend } from "../../inventory/reach.ts";
import type { DiscoveryPort, RegisteredTask, Task, TaskPort } from "../../inventory/task.ts";

/** The Mesos application that a task is an instance of. */
export interface Application {
  /** The framework name. */
  readonly framework: string;
  /** In Marathon's format, such as `/shop/web`. */
  readonly id: string;
}

/** A Marathon application definition. */
export interface Definition {
  /**
   * The service port for each of the application's ports, or 0 if a port has no service port. A service port is the
   * port on which the load balancer accepts connections for the application.
   */
  readonly servicePorts: readonly number[];
  readonly checks: readonly DefinedCheck[];
  readonly labels: Readonly<Record<string, string>>;
  readonly instances: number;
  /** When the application was last scaled, as Unix time in milliseconds. 0 if unknown. */
  readonly scaledAt: number;
  /** Identifies the requests that the health checks send. */
  readonly checkId?: string;
  readonly hasReadinessCheck?: boolean;
  /** Marathon's verdicts by task ID. Absent if Marathon's response had no task list. */
  readonly tasks?: Readonly<Record<string, TaskVerdict>>;
}

/** Marathon's last known assessment of a task. */
export interface TaskVerdict {
  readonly state: "running" | "killing" | "unreachable" | "other";
  /** `partial` means that only some of several checks pass. `unchecked` means that the task has no check. */
  readonly health: "healthy" | "partial" | "starting" | "unhealthy" | "unchecked";
  /** `waiting` means that a deployment has no result for the task yet. */
  readonly readiness: "ready" | "waiting" | "unready";
  /** The `checkId` of the application version that the task runs. */
  readonly checkId: string;
}

/** A Marathon health check. */
export interface DefinedCheck {
  readonly protocol: string;
  readonly path?: string | undefined;
  readonly portIndex?: number | undefined;
  /** A fixed port, which overrides `portIndex`. */
  readonly port?: number | undefined;
  readonly intervalSeconds: number;
  readonly timeoutSeconds: number;
  readonly maxConsecutiveFailures: number;
}

const UUID = "[0-9a-f]{8}-[0-9a-f]{4}-([0-9a-f])[0-9a-f]{3}-[0-9a-f]{4}-[0-9a-f]{12}";
/** Matches Marathon task IDs: `shop_web.instance-<uuid>._app.1`, or `shop_web.<uuid>` before Marathon 1.5. */
const MARATHON_TASK = new RegExp(`^(.+?)\\.(?:instance-|marathon-)?(${UUID})(?:\\..*)?$`);
/** Matches the task IDs of pod containers: `shop.instance-<uuid>.web`, optionally followed by an incarnation. */
const POD_TASK = new RegExp(`\\.instance-${UUID}\\.(?<container>[a-z0-9][a-z0-9-]*)(?:\\.\\d+)?$`);

/** Each task update reads the ports of all the application's tasks once per port, and ordering them is quadratic. */
const portsByTask = new WeakMap<Task, readonly (TaskPort | undefined)[]>();

/**
 * A Marathon task ID contains the application ID with slashes replaced by underscores. The replacement is reversible
 * because application IDs cannot contain underscores. Tasks from other frameworks are grouped by name.
 */
export function applicationOf({ id, name, framework }: Task): Application {
  const path = MARATHON_TASK.exec(id)?.[1];
  return { framework: framework.name, id: `/${path === undefined ? name : path.replaceAll("_", "/")}` };
}

/** Other frameworks use task IDs like those of Marathon before 1.5, so only the name identifies such a Marathon. */
export function isMarathonTask({ id, framework }: Task): boolean {
  return /marathon/i.test(framework.name) || (MARATHON_TASK.test(id) && id.includes(".instance-"));
}

/** Returns the container name if the task belongs to a Marathon pod. */
export function podContainerOf({ id }: Task): string | undefined {
  return POD_TASK.exec(id)?.groups?.["container"];
}

/**
 * Estimates a task's start as Unix time in microseconds. Uses the UUID timestamp in the task ID if there is one, or
 * else the time of the last status change.
 */
export function estimateStartTime({ id, at = 0 }: Task): number {
  const [, , uuid = "", version] = MARATHON_TASK.exec(id) ?? [];
  if (version !== "1") return at;
  const [low = "", middle = "", high = ""] = uuid.split("-");
  // RFC 9562: the timestamp counts 100 ns intervals since the start of the Gregorian calendar.
  return Number((BigInt(`0x${high.slice(1)}${middle}${low}`) - 0x01b21dd213814000n) / 10n);
}

/**
 * Returns a task's ports in definition order. The index in a label such as `HAPROXY_0_PORT` refers to this order. A
 * port with two protocols counts once.
 */
export function listTaskPorts(task: Task): readonly (TaskPort | undefined)[] {
  return portsByTask.getOrInsertComputed(task, () => orderTaskPorts(task));
}

function orderTaskPorts(task: Task): readonly (TaskPort | undefined)[] {
  const published = task.discovery?.ports ?? [];
  if (published.length === 0) return task.ports;
  const distinct = published.filter((port, index) => {
    const before = published[index - 1];
    return before === undefined || before.number !== port.number || before.name !== port.name;
  });
  return distinct.map((port) => findTaskPort(task, port));
}

function findTaskPort({ ports, mode }: Task, { number, scope, protocol }: DiscoveryPort): TaskPort | undefined {
  const atHost = mode !== "host" && scope === "host";
  const matching = ports.filter((port) => (atHost ? port.host : port.container) === number);
  return matching.find((port) => port.protocol === "tcp") ?? matching.find((port) => port.protocol === protocol);
}

/** Selects a single endpoint for a task port, so that a task with several addresses gets no extra traffic. */
export function selectEndpoint({ body: task }: RegisteredTask, taskPort: TaskPort, route: Route) {
  const { addresses, port } = selectBackend(task, taskPort, route);
  // Like marathon-lb, use the first address that the runtime reports.
  const reported = route === "node" ? undefined : task.addresses.find(({ address }) => addresses.includes(address));
  const ip = reported?.address ?? addresses[0];
  return ip === undefined || port === undefined ? undefined : { ip, port };
}
