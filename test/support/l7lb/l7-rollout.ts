import { tasksOfApp } from "../../../inventory/adapters/mesos/marathon-apps.ts";
import type { TaskState } from "../../../inventory/task.ts";
import { listBackendEntries } from "../../../l7lb/report.ts";
import { taskFact } from "../cluster/facts.ts";
import { until } from "../wait.ts";
import type { L7Balancer } from "./l7-balancer.ts";
import { healthChecks, IN_GRACE_PERIOD, marathonApp, marathonTask, PASSING, V1 } from "./marathon-apps.ts";
import { MarathonServer } from "./marathon-server.ts";

interface Release {
  readonly version: string;
  readonly path: string;
  readonly port: number;
  readonly server: Bun.Server<undefined>;
  isWarm: boolean;
  hasServed: boolean;
}

/** Replaces the only task of a Marathon application under continuous load. Each new task starts by failing requests. */
export class Rollout {
  readonly marathon = new MarathonServer();
  readonly failures: string[] = [];
  readonly #balancer: L7Balancer;
  #current = startRelease(V1, "/health");
  #requests = 0;
  #factVersion = 0;
  #load: Promise<void> | undefined;
  #isOver = false;

  constructor(balancer: L7Balancer) {
    this.#balancer = balancer;
    this.#current.isWarm = true;
    this.#reportToMesos(this.#current, "running");
    this.marathon.apps = [describeApp(this.#current, [[this.#current, PASSING]])];
  }

  startLoad(): void {
    this.#load = this.#sendRequests();
  }

  /** Deploys a version whose health check uses `path`. With `hasReadiness`, the task is healthy before it is ready. */
  async deploy(path: string, hasReadiness: boolean): Promise<void> {
    const old = this.#current;
    const next = startRelease(new Date(Date.parse(old.version) + 1000).toISOString(), path, hasReadiness);
    const announce = (tasks: readonly (readonly [Release, object])[], ready?: boolean): void => {
      const readinessCheckResults = ready === undefined ? [] : [{ taskId: describeTask(next).id, ready }];
      const readiness = { readinessChecks: [{}], deployments: [{ id: "d" }], readinessCheckResults };
      this.marathon.publish([describeApp(next, tasks, hasReadiness ? readiness : {})]);
    };
    announce([
      [old, PASSING],
      [next, hasReadiness ? PASSING : IN_GRACE_PERIOD],
    ]);
    this.#reportToMesos(next, "running");
    await this.#waitUntilApplied(old, next);
    next.isWarm = true;
    // Mesos reports the old task's stop before the load balancer can read the new task's result.
    this.#reportToMesos(old, "killing");
    announce(
      [
        [old, { ...PASSING, state: "TASK_KILLING" }],
        [next, PASSING],
      ],
      true,
    );
    await until(
      () => next.hasServed,
      () => `no request reached the new task: ${this.failures}`,
    );
    await old.server.stop();
    this.#reportToMesos(old, "terminal");
    this.#current = next;
    await this.marathon.waitUntilRead();
  }

  async end(): Promise<void> {
    this.#isOver = true;
    await this.#load;
    this.marathon.stop();
    await this.#current.server.stop(true);
  }

  /** Waits until HAProxy has the new task and its check, and has served some more requests. */
  async #waitUntilApplied(old: Release, next: Release): Promise<void> {
    const [pool] = this.#balancer.pools;
    const find = ({ port }: Release) => pool && listBackendEntries(pool)[0]?.servers.find((each) => each.port === port);
    await until(() => {
      const [backend] = pool?.pool().backends.values() ?? [];
      return backend?.check?.path === next.path && pool?.balancer()?.isApplied === true && find(next) !== undefined;
    }, "the new task is not applied");
    // HAProxy's first check can be seconds away, so the requests alone would not reveal a wrong check.
    if (old.path !== next.path && find(old)?.health !== "unchecked") this.failures.push("the old task is checked");
    const count = this.#requests + 50;
    await until(() => this.#requests > count, "no requests");
  }

  #reportToMesos(release: Release, state: TaskState): void {
    for (const task of tasksOfApp(describeApp(release, [[release, {}]]))) {
      const fact = taskFact("balancer", { ...task, state }, ++this.#factVersion);
      this.#balancer.view.apply([{ type: "put", fact }]);
    }
  }

  async #sendRequests(): Promise<void> {
    while (!this.#isOver) {
      try {
        const response = await fetch(`http://127.0.0.1:${this.#balancer.http}/`, { headers: { host: "shop.example" } });
        const text = await response.text();
        if (response.status !== 200) this.failures.push(`status ${response.status}: ${text.slice(0, 40)}`);
      } catch (error) {
        this.failures.push(String(error));
      }
      this.#requests += 1;
    }
  }
}

function startRelease(version: string, path: string, isHealthyAtOnce = false): Release {
  const answer = ({ url }: Request): Response => {
    // HAProxy's check has no Host header, so its URL is relative.
    const { pathname } = new URL(url, "http://task");
    if (pathname !== "/" && pathname !== path) return new Response("", { status: 404 });
    release.hasServed ||= pathname === "/";
    const isUp = release.isWarm || (isHealthyAtOnce && pathname === path);
    return isUp ? new Response("ok") : new Response("starting", { status: 503 });
  };
  const server = Bun.serve({ hostname: "127.0.0.1", port: 0, fetch: answer });
  const release: Release = { version, path, server, port: server.port ?? 0, isWarm: false, hasServed: false };
  return release;
}

function describeTask({ port, version }: Release, more: object = {}) {
  return marathonTask(port, { version, ...more });
}

function describeApp({ version, path }: Release, tasks: readonly (readonly [Release, object])[], more: object = {}) {
  const described = tasks.map(([release, result]) => describeTask(release, result));
  return marathonApp(described, { version, ...healthChecks("HTTP", path), ...more });
}
