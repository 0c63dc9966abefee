import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { linuxFiles } from "../../../kernel/system/file.ts";
import { createHaproxyHost } from "../../../l7lb/agent/haproxy.ts";
import { Balancer } from "../../../l7lb/balancer.ts";
import { Control } from "../../../l7lb/control.ts";
import { createSocketSender } from "../../../l7lb/control-socket.ts";
import { directive } from "../../../l7lb/directive.ts";
import type { HaproxyEnvironment } from "../../../l7lb/environment.ts";
import { PortClaims } from "../../../l7lb/listeners.ts";
import type { Backend, Frontend, Pool, Server } from "../../../l7lb/pool.ts";
import type { PoolHost } from "../../../l7lb/process.ts";
import { listBackendEntries } from "../../../l7lb/report.ts";
import { type Clock, systemClock } from "../../../lib/clock.ts";
import { createJsonLog } from "../../../lib/log.ts";
import { until } from "../wait.ts";

/** A task that answers with its name. `/health` has the status `health`. */
export class EchoTask {
  health = 200;
  checks = 0;
  readonly #server;
  readonly name: string;

  constructor(name: string) {
    this.name = name;
    this.#server = createServer((request, response) => {
      if (request.url === "/health") this.checks += 1;
      const location = request.headers["x-redirect"]?.toString();
      response.writeHead(request.url === "/health" ? this.health : 200, location ? { location } : {});
      response.end(request.url === "/headers" ? JSON.stringify(request.headers) : name);
    });
  }

  async start(): Promise<this> {
    await new Promise<void>((resolve) => this.#server.listen(0, "127.0.0.1", resolve));
    return this;
  }

  get port(): number {
    return (this.#server.address() as AddressInfo).port;
  }

  server(more: Partial<Server> = {}): Server {
    return { ip: "127.0.0.1", port: this.port, weight: 1, task: this.name, ...more };
  }

  stop(): void {
    this.#server.close();
    this.#server.closeAllConnections();
  }
}

export function httpBackend(name: string, servers: readonly Server[], more: Partial<Backend> = {}): Backend {
  const http = { forwarded: { for: true, port: true, proto: true } };
  return { name, mode: "http", balance: directive`roundrobin`, http, servers, ...more };
}

export function serviceFrontend(name: string, port: number, more: Partial<Frontend> = {}): Frontend {
  return { name, address: "", port, mode: "http", by: "fallback", fallback: name, ...more };
}

/** Routes `NAME.example` to each backend, unless `more` has other routes. */
export function buildPool(
  frontends: readonly Frontend[],
  backends: readonly Backend[],
  more: Partial<Pool> = {},
): Pool {
  return {
    frontends,
    backends: new Map(backends.map((backend) => [backend.name, backend])),
    routes: backends.map(({ name }) => ({
      host: `${name}.example`,
      path: "/",
      ignoreCase: false,
      weight: 0,
      backend: name,
    })),
    applications: new Map(),
    ...more,
  };
}

/** The reconciler with a real HAProxy and a pool that the test edits directly. */
export class Reconciler {
  readonly directory = mkdtempSync(`${tmpdir()}/l7-`);
  readonly log: string[] = [];
  /** Every failure that the reconciler has announced. */
  readonly failures = new Set<string | undefined>();
  readonly environment: HaproxyEnvironment;
  readonly control: Control;
  readonly host: PoolHost;
  /** Lets a test replace a host operation. */
  overrides: Partial<PoolHost> = {};
  /** Set it before the first use of `balancer`. */
  clock: Clock = systemClock;
  readonly #name: string;
  readonly #claims: PortClaims;
  #pool = buildPool([], []);
  #balancer: Balancer | undefined;

  constructor(program: string, { name = "test", claims = new PortClaims(), environment = {} } = {}) {
    const { directory } = this;
    this.#name = name;
    this.#claims = claims;
    this.environment = {
      config: `${directory}/state/haproxy.cfg`,
      maps: `${directory}/state/maps`,
      runtimeSocket: `${directory}/run/runtime.sock`,
      masterSocket: `${directory}/run/master.sock`,
      user: undefined,
      ipv6: false,
      ...environment,
    };
    this.control = new Control(this.environment, createSocketSender(systemClock));
    this.host = createHaproxyHost(program, undefined, this.environment);
  }

  get balancer(): Balancer {
    this.#balancer ??= new Balancer({
      name: this.#name,
      environment: this.environment,
      control: this.control,
      claims: this.#claims,
      host: {
        ...this.host,
        check: (file) => (this.overrides.check ?? this.host.check)(file),
        runsOtherProgram: () => (this.overrides.runsOtherProgram ?? this.host.runsOtherProgram)(),
      },
      source: { pool: () => this.#pool, backend: (name) => this.#pool.backends.get(name) },
      files: linuxFiles,
      clock: this.clock,
      random: () => 0.5,
      log: createJsonLog(
        "test",
        "info",
        () => new Date(),
        (line) => void this.log.push(line),
      ),
      onChange: () => void this.failures.add(this.#balancer?.failure),
    });
    return this.#balancer;
  }

  get master(): number {
    return Number(readFileSync(`${this.directory}/run/haproxy.pid`, "utf8"));
  }

  set(pool: Pool): void {
    this.#pool = pool;
    this.balancer.change(pool.backends.keys(), true);
  }

  async apply(pool: Pool): Promise<void> {
    this.set(pool);
    await this.until(() => this.balancer.isApplied);
  }

  /** Waits for a condition, and makes the reconciler read HAProxy's state meanwhile. */
  until(condition: () => boolean | Promise<boolean>): Promise<unknown> {
    const check = async (): Promise<boolean> => {
      await this.#balancer?.refresh();
      return condition();
    };
    return until(check, () => `${condition}\n${this.log.join("")}`);
  }

  servers(backend: string) {
    const entries = listBackendEntries({ pool: () => this.#pool, balancer: () => this.balancer });
    return entries.find(({ name }) => name === backend)?.servers ?? [];
  }

  /** Stops the reconciler and leaves HAProxy running. */
  async leave(): Promise<void> {
    await this.#balancer?.stop();
    this.#balancer = undefined;
  }

  async stop(): Promise<void> {
    await this.leave();
    await this.host.stop();
    rmSync(this.directory, { recursive: true, force: true });
  }
}
