import { X509Certificate } from "node:crypto";
import { mkdirSync, mkdtempSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import type { Config } from "../../../agent/config/config.ts";
import { SCHEMA } from "../../../cli/features.ts";
import { factName, type WorkloadFact } from "../../../facts/fact.ts";
import { linuxFiles } from "../../../kernel/system/file.ts";
import { removeObsoleteBalancers } from "../../../l7lb/agent/resources.ts";
import { RunningL7 } from "../../../l7lb/agent/start.ts";
import type { PoolReport } from "../../../l7lb/report.ts";
import { createSelfSigned } from "../../../l7lb/tls/make.ts";
import { systemClock } from "../../../lib/clock.ts";
import { createJsonLog } from "../../../lib/log.ts";
import { nodeFact, taskFact } from "../../support/cluster/facts.ts";
import { freePort } from "../../support/free-port.ts";
import { MarathonServer } from "../../support/l7lb/l7-marathon-server.ts";
import { localFacts, sourceOf } from "../../support/l7lb/source.ts";
import { retry, until } from "../../support/wait.ts";
import { DAMAGES, type Damage, findProcesses, killProcess } from "./damage.ts";
import { LABEL_POOL } from "./expect.ts";
import { ADDRESS, type Ports, renderMarathonApp, renderPool, renderTasks } from "./input.ts";
import { type Answer, FOREIGN_RESPONSE, type Probe, sendProbe } from "./probe.ts";
import { HOSTS, listEntries, OPEN_PORTS, POOLS, type PortName, SHARED_PORTS, type World } from "./world.ts";

const NODE = "balancer";
const TASK_NODE = "worker";

/** The agent's layer 7 feature with real HAProxy processes, on its own ports and directories. */
export class Instance {
  readonly logLines: string[] = [];
  readonly ports: Ports;
  readonly #directory = mkdtempSync(`${tmpdir()}/l7-`);
  readonly #log = createJsonLog(
    "test",
    "info",
    () => new Date(),
    (line) => void this.logLines.push(line.trimEnd()),
  );
  readonly #facts = localFacts(NODE, this.#log);
  readonly #source = sourceOf(this.#facts, [ADDRESS]);
  readonly #marathon = new MarathonServer(() => this.#listMarathonApps());
  readonly #config: Config;
  readonly #foreignListeners = new Map<PortName, { stop(closeConnections: boolean): void }>();
  readonly #certificateNames = new Map<string, string>();
  #world: World = { apps: {}, pools: {}, certificates: {}, taken: [] };
  #tasks: readonly WorkloadFact[] = [];
  #version = 0;
  #running: RunningL7 | undefined;

  private constructor(haproxy: string, ports: Ports) {
    this.ports = ports;
    const defaults = Object.fromEntries(Object.entries(SCHEMA).map(([key, { fallback }]) => [key, fallback])) as Config;
    this.#config = {
      ...defaults,
      run_dir: `${this.#directory}/run`,
      state_dir: `${this.#directory}/state`,
      l7: "on",
      l7_haproxy: haproxy,
      l7_templates: "on",
      l7_marathon: this.#marathon.url,
      l7_certificates: `${this.#directory}/certificates`,
      l7_error_pages: `${this.#directory}/error-pages`,
      l7_http_port: ports.listeners["http-port"],
      l7_https_port: ports.listeners["https-port"],
      l7_application_port: ports.listeners["application-port"],
      l7_statistics: "",
      l7_health_check: "",
    };
    mkdirSync(this.#config.l7_certificates);
    this.#writeCertificate("default", "default");
    this.#facts.view.apply([NODE, TASK_NODE].map((node) => ({ type: "put", fact: nodeFact(node) })));
  }

  static async create(haproxy: string, servers: readonly number[]): Promise<Instance> {
    const entries = await Promise.all([...SHARED_PORTS, ...OPEN_PORTS].map(async (name) => [name, await freePort()]));
    return new Instance(haproxy, { listeners: Object.fromEntries(entries), servers });
  }

  get world(): World {
    return this.#world;
  }

  get pools(): PoolReport[] {
    return [...(this.#running?.pools() ?? [])];
  }

  start(): void {
    const host = { config: this.#config, files: linuxFiles };
    this.#running = new RunningL7({
      clock: systemClock,
      ...host,
      log: this.#log,
      source: this.#source,
      removeObsolete: (isDesired) => removeObsoleteBalancers(host, this.#log, isDesired),
    });
  }

  /** Leaves HAProxy running. */
  async stop(): Promise<void> {
    await this.#running?.stop();
    this.#running = undefined;
  }

  async change(world: World): Promise<void> {
    const before = this.#world;
    this.#world = world;
    await this.#updateForeignListeners();
    if (world.apps !== before.apps) this.#publishTasks();
    for (const name of POOLS) {
      const pool = world.pools[name];
      if (pool === before.pools[name]) continue;
      // Another node has accepted the definition, so this node cannot refuse to store it.
      await this.#source.pools.write(name, pool && JSON.stringify(renderPool(name, pool, this.ports)));
    }
    for (const host of HOSTS) {
      const version = world.certificates[host];
      if (version === before.certificates[host]) continue;
      if (version === undefined) rmSync(`${this.#config.l7_certificates}/${host}.pem`);
      else this.#writeCertificate(host, `${host}-${version}`);
    }
  }

  /** `choice` is a number in [0, 1) that selects the pool and the object. Returns a description of the effect. */
  async damage(damage: Damage, choice: number): Promise<string> {
    let rest = choice;
    const pick = <T>(items: readonly T[]): T | undefined => {
      const index = Math.floor(rest * items.length);
      rest = items.length === 0 ? rest : rest * items.length - index;
      return items[index];
    };
    const others = /map|route/.test(damage) ? [] : listEntries(this.#world.pools).map(([name]) => name);
    const pool = pick([LABEL_POOL, ...others]);
    const target = { directory: `${this.#config.run_dir}/l7/${pool}`, strayPort: this.ports.servers.at(-1) ?? 0, pick };
    return `pool ${pool}: ${await DAMAGES[damage](target)}`;
  }

  send(probe: Probe): Promise<Answer> {
    return sendProbe(probe, this.ports.listeners[probe.port], this.#certificateNames);
  }

  /** Replaces this instance's ports and paths with their symbolic names. */
  normalize(text: string): string {
    const names = new Map(Object.entries(this.ports.listeners).map(([name, port]) => [String(port), name]));
    return text.replaceAll(this.#directory, "").replace(/(?<!\d)\d{5}(?!\d)/g, (port) => names.get(port) ?? port);
  }

  async close(): Promise<void> {
    await this.stop();
    this.#marathon.stop();
    for (const listener of this.#foreignListeners.values()) listener.stop(true);
    await until(() => {
      const pids = findProcesses(this.#directory);
      for (const pid of pids) killProcess(pid);
      return pids.length === 0;
    }, "HAProxy exits");
    rmSync(this.#directory, { recursive: true, force: true });
  }

  #listMarathonApps(): object[] {
    const apps = listEntries(this.#world.apps).filter(([, { marathon }]) => marathon !== "absent");
    return apps.map(([name, app]) => renderMarathonApp(name, app, this.ports));
  }

  #publishTasks(): void {
    const previous = new Map(this.#tasks.map((fact) => [fact.key, fact]));
    this.#version += 1;
    this.#tasks = listEntries(this.#world.apps)
      .flatMap(([name, app]) => renderTasks(name, app, this.ports))
      .map((task) => taskFact(TASK_NODE, task, this.#version));
    const changed = this.#tasks.filter(({ key, body }) => !Bun.deepEquals(body, previous.get(key)?.body));
    for (const { key } of this.#tasks) previous.delete(key);
    this.#facts.view.apply([
      ...[...previous.values()].map((fact) => ({ type: "remove", owner: fact.owner, name: factName(fact) }) as const),
      ...changed.map((fact) => ({ type: "put", fact }) as const),
    ]);
    this.#marathon.emit("api_post_event");
  }

  async #updateForeignListeners(): Promise<void> {
    const { taken } = this.#world;
    for (const [name, listener] of this.#foreignListeners) {
      if (taken.includes(name)) continue;
      listener.stop(true);
      this.#foreignListeners.delete(name);
    }
    for (const name of taken.filter((each) => !this.#foreignListeners.has(each))) {
      const options = { hostname: ADDRESS, port: this.ports.listeners[name], exclusive: true };
      const listen = () => Bun.listen({ ...options, socket: { data: (socket) => void socket.end(FOREIGN_RESPONSE) } });
      this.#foreignListeners.set(name, await retry(listen));
    }
  }

  #writeCertificate(host: string, name: string): void {
    const pem = createSelfSigned(host, Date.now());
    this.#certificateNames.set(new X509Certificate(pem).fingerprint256, name);
    writeFileSync(`${this.#directory}/new.pem`, pem, { mode: 0o600 });
    renameSync(`${this.#directory}/new.pem`, `${this.#config.l7_certificates}/${host}.pem`);
  }
}
