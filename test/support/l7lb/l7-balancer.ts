import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { createServer, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { fileURLToPath } from "node:url";
import type { Config } from "../../../agent/config/config.ts";
import { SCHEMA } from "../../../cli/features.ts";
import { buildL7Field } from "../../../cluster/view/node-l7.ts";
import type { Task } from "../../../inventory/task.ts";
import { linuxFiles } from "../../../kernel/system/file.ts";
import { RunningL7 } from "../../../l7lb/agent/start.ts";
import type { PoolReport } from "../../../l7lb/report.ts";
import { systemClock } from "../../../lib/clock.ts";
import { createJsonLog } from "../../../lib/log.ts";
import { nodeFact, sampleTask, taskFact } from "../cluster/facts.ts";
import { freePort } from "../free-port.ts";
import { byLevel, casesByLevel } from "../level.ts";
import { until } from "../wait.ts";
import { localFacts, sourceOf } from "./source.ts";

/** The installed HAProxy, and the newer ones that `make test-full` unpacks with `scripts/install-beside`. */
const PROGRAMS: readonly string[] = [
  SCHEMA.l7_haproxy.fallback,
  ...["haproxy", "haproxy-latest"].map((name) =>
    fileURLToPath(new URL(`../../../.cache/${name}/usr/sbin/haproxy`, import.meta.url)),
  ),
].filter((program) => existsSync(program));

/** The HAProxy programs of the current level. */
export const HAPROXIES: readonly string[] = byLevel(PROGRAMS.slice(0, 1), PROGRAMS);

/** Yields each HAProxy program, and defers the tests of the newer ones. */
export function eachHaproxy(): Generator<string> {
  return casesByLevel(PROGRAMS, (_, index) => index === 0);
}

const NODE = "balancer";
const ADDRESS = "127.0.0.1";

/** A label-driven layer 7 load balancer that runs a real HAProxy on free ports. */
export class L7Balancer {
  readonly directory = mkdtempSync(`${tmpdir()}/l7-`);
  /** The directory for operator-provided certificates. */
  readonly certificates = `${this.directory}/certificates`;
  readonly log: string[] = [];
  readonly facts = localFacts(
    NODE,
    createJsonLog(
      "test",
      "info",
      () => new Date(),
      (line) => void this.log.push(line),
    ),
  );
  readonly view = this.facts.view;
  readonly source = sourceOf(this.facts, [ADDRESS]);
  readonly #servers: { close(): unknown }[] = [];
  #running: RunningL7 | undefined;
  http = 0;
  https = 0;

  /** Creates the certificate directory and selects ports. */
  async prepare(): Promise<void> {
    mkdirSync(this.certificates, { recursive: true });
    if (this.http === 0) [this.http, this.https] = [await freePort(), await freePort()];
  }

  async start(settings: Partial<Config> = {}): Promise<void> {
    await this.prepare();
    const defaults = Object.fromEntries(Object.entries(SCHEMA).map(([key, { fallback }]) => [key, fallback])) as Config;
    const config: Config = {
      ...defaults,
      l7: "on",
      run_dir: `${this.directory}/run`,
      state_dir: `${this.directory}/state`,
      l7_certificates: this.certificates,
      l7_http_port: this.http,
      l7_https_port: this.https,
      l7_application_port: 0,
      l7_statistics: "",
      l7_error_pages: `${this.directory}/error-pages`,
      ...settings,
    };
    const node = nodeFact(NODE);
    this.view.apply([{ type: "put", fact: { ...node, body: { ...node.body, ...buildL7Field(config) } } }]);
    const write = (line: string): void => void this.log.push(line);
    this.#running = new RunningL7({
      clock: systemClock,
      config,
      files: linuxFiles,
      log: createJsonLog("test", "info", () => new Date(), write),
      source: this.source,
    });
    const logOffset = this.log.length;
    await until(
      () => this.log.slice(logOffset).some((line) => /balancer (?:started|met)/.test(line)),
      () => this.log.join(""),
    );
  }

  /** Stops the agent component and leaves HAProxy running. */
  async leave(): Promise<void> {
    await this.#running?.stop();
    this.#running = undefined;
  }

  /** Starts a backend, registers it as a task with the given labels, and returns its port. */
  async serve(
    name: string,
    labels: Readonly<Record<string, string>>,
    answer: RequestListener,
    more: Partial<Task> = {},
  ): Promise<number> {
    const server = createServer(answer);
    return this.serveWith(name, labels, server, more);
  }

  async serveWith(
    name: string,
    labels: Readonly<Record<string, string>>,
    server: { listen(port: number, host: string, ready: () => void): unknown; address(): unknown; close(): unknown },
    more: Partial<Task> = {},
  ): Promise<number> {
    const { promise, resolve } = Promise.withResolvers<void>();
    server.listen(0, ADDRESS, resolve);
    await promise;
    this.#servers.push(server);
    const { port } = server.address() as AddressInfo;
    const task = sampleTask({
      id: `${name}.1`,
      name,
      mode: "host",
      addresses: [],
      agent: { id: "S0", addresses: [ADDRESS] },
      ports: [{ name: "http", protocol: "tcp", host: port, vips: [] }],
      l7: { values: { HAPROXY_GROUP: "external", ...labels } },
      ...more,
    });
    this.view.apply([{ type: "put", fact: taskFact(NODE, task) }]);
    return port;
  }

  /** The HAProxy master PID of each pool. */
  get masters(): number[] {
    const run = `${this.directory}/run/l7`;
    return readdirSync(run).map((pool) => Number(readFileSync(`${run}/${pool}/haproxy.pid`, "utf8")));
  }

  get pools(): PoolReport[] {
    return [...(this.#running?.pools() ?? [])];
  }

  logged(pattern: RegExp): boolean {
    return this.log.some((line) => pattern.test(line));
  }

  async stop(): Promise<void> {
    await this.leave();
    await endPrograms(`${this.directory}/run/l7`);
    for (const server of this.#servers) server.close();
    rmSync(this.directory, { recursive: true, force: true });
  }
}

/** Stops the HAProxy of every pool in the runtime directory `run`. */
export async function endPrograms(run: string): Promise<void> {
  const pids = readdirSync(run).map((pool) => Number(readFileSync(`${run}/${pool}/haproxy.pid`, "utf8")));
  for (const pid of pids) process.kill(pid, "SIGTERM");
  await until(
    () => !pids.some(isAlive),
    () => "HAProxy goes on",
  );
}

function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch {
    return false;
  }
}
