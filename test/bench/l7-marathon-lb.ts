import { chmodSync, mkdirSync, writeFileSync } from "node:fs";
import type { TaskState } from "../../inventory/task.ts";
import type { DeployTarget } from "../support/l7lb/l7-deploys.ts";
import { runTool } from "./host.ts";

const RUN_DIRECTORY = "/run/marathon-lb";
const CONFIG = `${RUN_DIRECTORY}/haproxy.cfg`;
const MARATHON_PORT = 8080;

/** The static part of marathon-lb's configuration, without options that depend on paths in its container. */
const HEAD = `global
  maxconn 5000
  stats socket ${RUN_DIRECTORY}/socket expose-fd listeners
defaults
  retries 3
  timeout connect 3s
  timeout client 30s
  timeout server 30s
  timeout tunnel 3600s
  timeout http-keep-alive 1s
  timeout http-request 15s
  option redispatch
  option http-server-close
  option dontlognull
`;

interface Instance {
  readonly id: string;
  readonly port: number;
  readonly state: TaskState;
}

/** Runs marathon-lb and its HAProxy against a fake Marathon API for the lifetime of the benchmark host. */
export class MarathonLb implements DeployTarget {
  readonly http = 80;
  readonly #apps = new Map<string, Map<string, Instance>>();
  readonly #cleanups: (() => void)[] = [];
  readonly #streams = new Set<ReadableStreamDefaultController<Uint8Array>>();

  reportTask(app: string, id: string, port: number, state: TaskState): void {
    const instances = this.#apps.get(app) ?? new Map<string, Instance>();
    this.#apps.set(app, instances);
    if (state === "terminal") instances.delete(id);
    else instances.set(id, { id, port, state });
    const event = {
      eventType: "status_update_event",
      taskStatus: `TASK_${state.toUpperCase()}`,
      appId: `/${app}`,
      taskId: id,
    };
    const bytes = new TextEncoder().encode(`event: status_update_event\r\ndata: ${JSON.stringify(event)}\r\n\r\n`);
    for (const stream of this.#streams) stream.enqueue(bytes);
  }

  /** Starts marathon_lb.py from the given directory. */
  start(sourceDirectory: string): void {
    mkdirSync(RUN_DIRECTORY, { recursive: true });
    const key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "1", "-subj", "/CN=*"];
    runTool([
      "sh",
      "-c",
      `openssl req -x509 ${key.join(" ")} -keyout ${RUN_DIRECTORY}/key -out ${RUN_DIRECTORY}/chain`,
    ]);
    runTool(["sh", "-c", `cat ${RUN_DIRECTORY}/chain ${RUN_DIRECTORY}/key >${RUN_DIRECTORY}/cert.pem`]);
    writeFileSync(CONFIG, `${HEAD}frontend none\n  mode http\n  bind 127.0.0.1:1080\n`);
    runTool(["haproxy", "-W", "-D", "-f", CONFIG, "-p", `${RUN_DIRECTORY}/pid`]);
    writeFileSync(`${RUN_DIRECTORY}/reload`, `#!/bin/sh\nkill -USR2 $(cat ${RUN_DIRECTORY}/pid)\n`);
    chmodSync(`${RUN_DIRECTORY}/reload`, 0o755);
    const marathon = Bun.serve({
      hostname: "127.0.0.1",
      port: MARATHON_PORT,
      idleTimeout: 0,
      fetch: (request) => this.#answer(request),
    });
    const options = ["--marathon", `http://127.0.0.1:${MARATHON_PORT}`, "--group", "external", "--sse"];
    const files = [
      "--haproxy-config",
      CONFIG,
      "--ssl-certs",
      `${RUN_DIRECTORY}/cert.pem`,
      "--command",
      `${RUN_DIRECTORY}/reload`,
    ];
    const program = Bun.spawn(
      ["/usr/bin/python3", `${sourceDirectory}/marathon_lb.py`, ...options, ...files, "--log-level", "ERROR"],
      {
        cwd: sourceDirectory,
        env: { PATH: process.env["PATH"] ?? "", HAPROXY_HEAD: HEAD.replaceAll("\n", "\\n") },
        stdio: ["ignore", "ignore", "inherit"],
      },
    );
    this.#cleanups.push(
      () => program.kill(),
      () => runTool(["sh", "-c", `kill $(cat ${RUN_DIRECTORY}/pid)`]),
      () => void marathon.stop(true),
    );
  }

  stop(): void {
    for (const end of this.#cleanups) end();
  }

  #answer({ url }: Request): Response {
    if (new URL(url).pathname !== "/v2/events") return Response.json({ apps: [...this.#apps].map(appOf) });
    let own: ReadableStreamDefaultController<Uint8Array> | undefined;
    const stream = new ReadableStream<Uint8Array>({
      start: (controller) => {
        own = controller;
        this.#streams.add(controller);
      },
      cancel: () => void (own && this.#streams.delete(own)),
    });
    return new Response(stream, { headers: { "content-type": "text/event-stream" } });
  }
}

function appOf([name, instances]: [string, Map<string, Instance>], index: number) {
  return {
    id: `/${name}`,
    instances: instances.size,
    labels: { HAPROXY_GROUP: "external", HAPROXY_0_VHOST: `${name}.example` },
    networks: [{ mode: "host" }],
    portDefinitions: [{ port: 10_001 + index, protocol: "tcp" }],
    tasks: [...instances.values()].map(({ id, port, state }) => {
      return { id, appId: `/${name}`, host: "127.0.0.1", ports: [port], state: `TASK_${state.toUpperCase()}` };
    }),
  };
}
