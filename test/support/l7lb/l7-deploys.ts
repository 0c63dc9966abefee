import { factName } from "../../../facts/fact.ts";
import type { TaskState } from "../../../inventory/task.ts";
import { sampleTask, taskFact } from "../cluster/facts.ts";
import { HANG_MS } from "../wait.ts";
import type { L7Balancer } from "./l7-balancer.ts";

/** The load balancer under test. */
export interface DeployTarget {
  /** The HTTP port that serves each application as `<name>.example`. */
  readonly http: number;
  /** Reports that an instance has started (`running`), is stopping (`killing`) or has exited. */
  readonly reportTask: (app: string, id: string, port: number, state: TaskState) => void;
}

const ADDRESS = "127.0.0.1";

/** An application instance that responds with its name and echoes WebSocket messages. */
interface Instance {
  readonly id: string;
  readonly server: Bun.Server<undefined>;
}

/** Simulates Marathon rolling deployments under continuous load. */
export class Deploys {
  readonly #target: DeployTarget;
  readonly #instances = new Map<string, Instance[]>();
  /** The `performance.now()` time of each instance's first response. */
  readonly #answered = new Map<string, number>();
  readonly #sockets: WebSocket[] = [];
  readonly #loads: Promise<void>[] = [];
  #count = 0;
  #isOver = false;
  requests = 0;
  /** Descriptions of failed requests and WebSockets. */
  readonly failures: string[] = [];
  /** Milliseconds from each instance's registration to its first response. */
  readonly delays: number[] = [];

  constructor(target: DeployTarget) {
    this.#target = target;
  }

  /** Starts the initial instances. Call it before starting the load balancer. */
  start(app: string, instances: number): void {
    for (let count = 0; count < instances; count++) this.#begin(app);
  }

  /** Sends requests to an application in a loop until `end` is called. */
  load(app: string, keepAlive: boolean): void {
    this.#loads.push(this.#sendRequests(app, keepAlive));
  }

  async #sendRequests(app: string, keepAlive: boolean): Promise<void> {
    const headers = { host: `${app}.example`, connection: keepAlive ? "keep-alive" : "close" };
    while (!this.#isOver) {
      this.requests += 1;
      try {
        const answer = await fetch(`http://${ADDRESS}:${this.#target.http}/`, { headers, keepalive: keepAlive });
        const id = await answer.text();
        if (answer.status !== 200) this.failures.push(`${app}: status ${answer.status}`);
        else if (!this.#answered.has(id)) this.#answered.set(id, performance.now());
      } catch (error) {
        this.failures.push(`${app}: ${String(error)}`);
      }
    }
  }

  /** Opens WebSockets to an application that will not be redeployed. */
  async openSockets(app: string, count: number): Promise<void> {
    for (let index = 0; index < count; index++) {
      const socket = new WebSocket(`ws://${ADDRESS}:${this.#target.http}/`, { headers: { host: `${app}.example` } });
      await new Promise((open) => socket.addEventListener("open", open, { once: true }));
      socket.addEventListener("close", () => {
        if (!this.#isOver) this.failures.push(`${app}: a WebSocket was closed`);
      });
      this.#sockets.push(socket);
    }
  }

  /** Replaces every instance of an application. */
  async deploy(app: string): Promise<void> {
    await this.replace(app, Number.POSITIVE_INFINITY);
  }

  /** Replaces an application's oldest instances one at a time and returns the number replaced. */
  async replace(app: string, max: number): Promise<number> {
    const all = (this.#instances.get(app) ?? []).slice(0, max);
    for (const old of all) {
      const reportedAt = performance.now();
      const { id } = this.#begin(app);
      while (!this.#answered.has(id)) {
        if (performance.now() - reportedAt > HANG_MS) throw new Error(`${id} did not respond: ${this.failures}`);
        await Bun.sleep(1);
      }
      this.delays.push((this.#answered.get(id) ?? 0) - reportedAt);
      await this.#end(app, old);
    }
    return all.length;
  }

  /** Checks that every WebSocket still echoes messages. */
  async probeSockets(): Promise<void> {
    await Promise.all(
      this.#sockets.map(async (socket) => {
        const answer = new Promise((take) => socket.addEventListener("message", take, { once: true }));
        socket.send("still there?");
        await answer;
      }),
    );
  }

  /** Stops the load, waits for outstanding requests, and then cleans up. */
  async end(): Promise<void> {
    this.#isOver = true;
    await Promise.all(this.#loads);
    for (const socket of this.#sockets) socket.close();
    for (const { server } of [...this.#instances.values()].flat()) void server.stop(true);
  }

  #begin(app: string): Instance {
    this.#count += 1;
    const id = `${app}.${this.#count}`;
    const server = Bun.serve({
      hostname: ADDRESS,
      port: 0,
      fetch: (request, own) => (own.upgrade(request) ? undefined : new Response(id)),
      websocket: { message: (socket, message) => void socket.send(message) },
    });
    const instance = { id, server };
    this.#instances.set(app, [...(this.#instances.get(app) ?? []), instance]);
    this.#reportTask(app, instance, "running");
    return instance;
  }

  /** Stops an instance as Mesos does: the stop signal and the status update are simultaneous. */
  async #end(app: string, instance: Instance): Promise<void> {
    this.#reportTask(app, instance, "killing");
    await instance.server.stop();
    this.#instances.set(
      app,
      (this.#instances.get(app) ?? []).filter((each) => each !== instance),
    );
    this.#reportTask(app, instance, "terminal");
  }

  #reportTask(app: string, { id, server }: Instance, state: TaskState): void {
    this.#target.reportTask(app, id, server.port ?? 0, state);
  }
}

/** Returns a target that publishes instance changes as facts on the load balancer's node. */
export function byFacts(balancer: L7Balancer): DeployTarget {
  const versions = new Map<string, number>();
  return {
    get http() {
      return balancer.http;
    },
    reportTask(app, id, port, state) {
      const task = sampleTask({
        id,
        name: app,
        mode: "host",
        addresses: [],
        agent: { id: "S0", addresses: [ADDRESS] },
        state,
        ports: [{ protocol: "tcp", host: port, vips: [] }],
        l7: { values: { HAPROXY_GROUP: "external", HAPROXY_0_VHOST: `${app}.example` } },
      });
      const version = (versions.get(id) ?? 0) + 1;
      versions.set(id, version);
      const fact = taskFact("balancer", task, version);
      balancer.view.apply([{ type: "put", fact }]);
      if (state === "terminal") balancer.view.apply([{ type: "remove", owner: fact.owner, name: factName(fact) }]);
    },
  };
}
