import { containerStatus, type Json } from "../fake-mesos/json.ts";
import { FakeMesos } from "../fake-mesos/mesos.ts";
import { MarathonServer } from "../support/l7lb/l7-marathon-server.ts";
import { ADDRESS } from "./single-agent.ts";

const FIRST_TASK_PORT = 20_000;
const WARM_UP_MS = { min: 500, max: 2500 } as const;
const RESPONSE_MS = 5;

export interface AppSpec {
  readonly name: string;
  readonly instances: number;
  /** Marathon runs `HTTP` checks itself. Mesos runs `MESOS_HTTP` checks and reports their results too. */
  readonly protocol: "HTTP" | "MESOS_HTTP";
  readonly intervalSeconds: number;
}

interface App extends AppSpec {
  version: string;
  balance: "roundrobin" | "leastconn";
  isDeploying: boolean;
  readonly tasks: Set<Task>;
}

interface Task {
  readonly id: string;
  readonly port: number;
  readonly version: string;
  state: "TASK_RUNNING" | "TASK_KILLING" | "TASK_KILLED";
  isHealthy: boolean;
  server?: Bun.Server<undefined>;
}

/**
 * Simulates Marathon and Mesos with real HTTP servers as tasks. A deployment follows Marathon's default strategy: it
 * starts all new tasks, and kills one old task as soon as a new one passes its health check.
 */
export class RollingMarathon {
  readonly mesos = new FakeMesos({ id: "S1", hostname: ADDRESS, pidAddress: ADDRESS });
  readonly api = new MarathonServer(() => [...this.#apps.values()].map(renderApp));
  readonly #apps = new Map<string, App>();
  readonly #shutdownMs: number;
  #taskCount = 0;

  /** A killed task accepts connections for another `shutdownMs`, and then finishes its open requests. */
  constructor(shutdownMs: number) {
    this.#shutdownMs = shutdownMs;
  }

  /** Creates or replaces an application's tasks. `changesLabels` switches the algorithm, which requires a reload. */
  async deploy(spec: AppSpec, changesLabels: boolean): Promise<void> {
    const initial: App = { ...spec, version: "", balance: "roundrobin", isDeploying: false, tasks: new Set() };
    const app = this.#apps.get(spec.name) ?? initial;
    this.#apps.set(spec.name, app);
    if (changesLabels) app.balance = app.balance === "roundrobin" ? "leastconn" : "roundrobin";
    app.version = new Date().toISOString();
    app.isDeploying = true;
    this.api.emit("api_post_event");
    const old = [...app.tasks];
    const replace = async (): Promise<void> => {
      await this.#checkUntilHealthy(app, this.#launch(app));
      const task = old.shift();
      if (task !== undefined) await this.#kill(app, task);
    };
    await Promise.all(Array.from({ length: app.instances }, replace));
    app.isDeploying = false;
    this.api.emit("deployment_success");
  }

  async stop(): Promise<void> {
    for (const { tasks } of this.#apps.values()) for (const { server } of tasks) void server?.stop(true);
    this.api.stop();
    await this.mesos.stop();
  }

  /** While they warm up, half of the tasks answer with status 503, and the others do not listen yet. */
  #launch(app: App): Task {
    const port = FIRST_TASK_PORT + this.#taskCount++;
    const id = `${app.name}.instance-${crypto.randomUUID()}._app.1`;
    const task: Task = { id, port, version: app.version, state: "TASK_RUNNING", isHealthy: false };
    const warmUpMs = WARM_UP_MS.min + Math.random() * (WARM_UP_MS.max - WARM_UP_MS.min);
    const warmAt = performance.now() + warmUpMs;
    const answer = async (request: Request): Promise<Response> => {
      const [status, body] = [performance.now() < warmAt ? 503 : 200, await request.text()];
      await Bun.sleep(RESPONSE_MS);
      return new Response(`${app.name} ${body}`, { status });
    };
    const listen = (): void => {
      task.server = Bun.serve({ hostname: ADDRESS, port, fetch: answer });
    };
    setTimeout(listen, port % 2 === 0 ? 0 : warmUpMs);
    app.tasks.add(task);
    const { master, spec } = this.mesos;
    const more = renderMesosTask(app, port);
    master.emit(master.state.launch({ id, name: app.name, framework: "F", agent: spec.id, more }));
    this.#report(task, { container_status: containerStatus([ADDRESS]) });
    return task;
  }

  async #checkUntilHealthy(app: App, task: Task): Promise<void> {
    // The check timer is not synchronized with the task's start.
    let pauseMs = Math.random() * 1000 * app.intervalSeconds;
    while (!task.isHealthy) {
      await Bun.sleep(pauseMs);
      pauseMs = 1000 * app.intervalSeconds;
      const response = await fetch(`http://${ADDRESS}:${task.port}/health`, { keepalive: false }).catch(
        () => undefined,
      );
      task.isHealthy = response?.status === 200;
    }
    if (app.protocol === "MESOS_HTTP") this.#report(task, { healthy: true });
    this.api.emit("health_status_changed_event", { appId: `/${app.name}`, alive: true });
  }

  async #kill(app: App, task: Task): Promise<void> {
    task.state = "TASK_KILLING";
    this.#report(task);
    await Bun.sleep(this.#shutdownMs);
    await task.server?.stop();
    task.state = "TASK_KILLED";
    app.tasks.delete(task);
    this.#report(task);
  }

  #report({ id, state }: Task, fields: Json = {}): void {
    const { master } = this.mesos;
    const more = { timestamp: Date.now() / 1000, ...fields };
    master.emit(master.state.update({ task: id, framework: "F", state, more }));
    this.api.emit("status_update_event", { taskId: id, taskStatus: state });
  }
}

function renderLabels({ name, balance }: App): Record<string, string> {
  return { HAPROXY_GROUP: "external", HAPROXY_0_VHOST: `${name}.example`, HAPROXY_0_BALANCE: balance };
}

function renderMesosTask(app: App, port: number): Json {
  return {
    // The fake Mesos would otherwise put the task on an overlay, but Marathon's application has host networking.
    container: { type: "MESOS" },
    labels: { labels: Object.entries(renderLabels(app)).map(([key, value]) => ({ key, value })) },
    resources: [{ name: "ports", type: "RANGES", ranges: { range: [{ begin: port, end: port }] } }],
    discovery: { visibility: "FRAMEWORK", name: app.name, ports: { ports: [{ number: port, protocol: "tcp" }] } },
  };
}

function renderApp(app: App, index: number): object {
  const { name, instances, version, protocol, intervalSeconds } = app;
  return {
    id: `/${name}`,
    instances,
    version,
    versionInfo: { lastScalingAt: version, lastConfigChangeAt: version },
    labels: renderLabels(app),
    networks: [{ mode: "host" }],
    portDefinitions: [{ port: 10_001 + index, protocol: "tcp" }],
    healthChecks: [{ protocol, path: "/health", portIndex: 0, intervalSeconds, gracePeriodSeconds: 300 }],
    deployments: app.isDeploying ? [{ id: `${name}-${version}` }] : [],
    tasks: [...app.tasks].map((task) => ({
      id: task.id,
      appId: `/${name}`,
      host: ADDRESS,
      ports: [task.port],
      state: task.state,
      version: task.version,
      // Marathon ignores failures during the grace period.
      healthCheckResults: task.isHealthy ? [{ alive: true, consecutiveFailures: 0 }] : [],
    })),
  };
}
