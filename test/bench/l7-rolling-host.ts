import { readFileSync } from "node:fs";
import { connect, type Socket } from "node:net";
import { text } from "node:stream/consumers";
import { REPLY_MS, until } from "../support/wait.ts";
import { hostSpec, serve } from "./host.ts";
import { type AppSpec, RollingMarathon } from "./l7-rolling-marathon.ts";
import { addUplink, startSingleAgent } from "./single-agent.ts";

// The host process for l7-rolling.ts. Runs the executable against a simulated Marathon, under continuous load.

export interface Spec {
  readonly executable: string;
  /** The agent reads tasks from Mesos. The standalone command reads them from Marathon. */
  readonly mode: "agent" | "standalone";
  /** The time from a kill until the task closes its port. */
  readonly shutdownMs: number;
}

export interface Request {
  readonly deployments: number;
}

export interface Reply {
  readonly requests: number;
  /** One description per lost request. */
  readonly failures: readonly string[];
  readonly reloads: number;
}

const APPS: readonly AppSpec[] = [
  { name: "single", instances: 1, protocol: "HTTP", intervalSeconds: 1 },
  { name: "single-mesos", instances: 1, protocol: "MESOS_HTTP", intervalSeconds: 2 },
  { name: "triple", instances: 3, protocol: "HTTP", intervalSeconds: 2 },
  { name: "triple-mesos", instances: 3, protocol: "MESOS_HTTP", intervalSeconds: 1 },
  { name: "slow-check", instances: 2, protocol: "HTTP", intervalSeconds: 10 },
];
/** Every fourth deployment changes a label. */
const LABEL_CHANGE_PERIOD = 4;
const CLIENT_PAUSE_MS = 10;
const RUN_DIRECTORY = "/run/dcos-net/l7/external";

const { executable, mode, shutdownMs } = hostSpec<Spec>();

/** An HTTP client that never retries, unlike `fetch`. It reconnects only if the last response announced a close. */
class Client {
  readonly #app: string;
  readonly #method: "GET" | "POST";
  readonly #keepsAlive: boolean;
  #socket: Socket | undefined;

  constructor(app: string, method: "GET" | "POST", keepsAlive: boolean) {
    this.#app = app;
    this.#method = method;
    this.#keepsAlive = keepsAlive;
  }

  /** Returns a description of the failure, or undefined if the request succeeds. */
  async send(): Promise<string | undefined> {
    const body = this.#method === "POST" ? "payload" : "";
    const connection = this.#keepsAlive ? "keep-alive" : "close";
    const headers = `Host: ${this.#app}.example\r\nConnection: ${connection}\r\nContent-Length: ${body.length}`;
    const response = await this.#exchange(`${this.#method} / HTTP/1.1\r\n${headers}\r\n\r\n${body}`);
    const isCorrect = response.startsWith("HTTP/1.1 200") && response.endsWith(`\r\n\r\n${this.#app} ${body}`);
    if (!isCorrect || !this.#keepsAlive || /^connection: close/im.test(response)) this.close();
    return isCorrect ? undefined : `${this.#app}: ${this.#method}, ${connection}: ${response.split("\r\n")[0]}`;
  }

  close(): void {
    this.#socket?.destroy();
    this.#socket = undefined;
  }

  async #exchange(request: string): Promise<string> {
    this.#socket ??= connect(80, "127.0.0.1").on("error", () => {});
    const socket = this.#socket;
    if (socket.destroyed) return "idle connection closed";
    const { promise, resolve } = Promise.withResolvers<string>();
    let response = "";
    const onData = (chunk: Buffer): void => {
      response += chunk.toString("latin1");
      const length = Number(/^content-length: (\d+)/im.exec(response)?.[1]);
      if ((response.split("\r\n\r\n")[1]?.length ?? -1) >= length) resolve(response);
    };
    const onClose = (): void => resolve(response || "connection closed");
    const timer = setTimeout(() => resolve("no response"), REPLY_MS);
    socket.on("data", onData).on("close", onClose).write(request);
    await promise;
    socket.off("data", onData).off("close", onClose);
    clearTimeout(timer);
    return promise;
  }
}

function startExecutable({ api, mesos }: RollingMarathon): Bun.Subprocess {
  if (mode === "agent") {
    const settings = { l7: "on", l7_marathon: api.url, mesos_master: mesos.master.url, dns: "off", l4lb: "off" };
    return startSingleAgent([executable], settings);
  }
  addUplink();
  const options = ["--sse", "--marathon", api.url, "--group", "external", "--health-check", "--log-level", "ERROR"];
  return Bun.spawn([executable, "l7", "marathon-lb", ...options], { stdio: ["ignore", 2, 2] });
}

async function countReloads(): Promise<number> {
  const socket = connect(`${RUN_DIRECTORY}/master.sock`, () => socket.write("show proc; quit\n"));
  return Number(/ master +(\d+)/.exec(await text(socket))?.[1]);
}

async function measure(marathon: RollingMarathon, deployments: number): Promise<Reply> {
  await Promise.all(APPS.map((app) => marathon.deploy(app, false)));
  const clients = APPS.flatMap(({ name }) =>
    [true, false].flatMap((keepsAlive) => [new Client(name, "GET", keepsAlive), new Client(name, "POST", keepsAlive)]),
  );
  for (const client of clients) await until(async () => (await client.send()) === undefined, "the first response");
  const reloadsBefore = await countReloads();
  const failures: string[] = [];
  let [requests, started, isOver] = [0, 0, false];
  const loads = clients.map(async (client) => {
    for (client.close(); !isOver; await Bun.sleep(CLIENT_PAUSE_MS)) {
      requests += 1;
      const failure = await client.send();
      if (failure !== undefined) failures.push(failure);
    }
    client.close();
  });
  await Promise.all(
    APPS.map(async (app) => {
      while (started < deployments) await marathon.deploy(app, started++ % LABEL_CHANGE_PERIOD === 0);
    }),
  );
  isOver = true;
  await Promise.all(loads);
  return { requests, failures, reloads: (await countReloads()) - reloadsBefore };
}

await serve<Request, Reply>(async ({ deployments }) => {
  const marathon = new RollingMarathon(shutdownMs);
  const program = startExecutable(marathon);
  try {
    return await measure(marathon, deployments);
  } finally {
    const master = Number(readFileSync(`${RUN_DIRECTORY}/haproxy.pid`, "utf8"));
    program.kill("SIGKILL");
    await program.exited;
    process.kill(master, "SIGTERM");
    await marathon.stop();
  }
});
