import { seededRandom } from "../../support/random.ts";
import { DAMAGES, type Damage } from "./damage.ts";
import {
  APPS,
  type App,
  type AppName,
  type AppTask,
  HOSTS,
  hasCheck,
  listEntries,
  OPEN_PORTS,
  type OpenPort,
  POOLS,
  type PoolFrontend,
  type PoolSpec,
  SERVER_COUNT,
  VHOSTS,
  type World,
} from "./world.ts";

export type Step = { readonly title: string } & (
  | { readonly kind: "change"; readonly world: World }
  | { readonly kind: "damage"; readonly damage: Damage; readonly choice: number }
  | { readonly kind: "start" | "stop" | "verify" }
);

/** The probability that the next change follows without a wait for convergence. */
const BURST_PROBABILITY = 0.35;
/** More tasks than a new backend has slots. */
const MANY_TASKS = 10;

/** Generates a sequence that starts the agent with a random input and then performs `length` random actions. */
export function generateSteps(seed: number, length: number): Step[] {
  const generator = new StepGenerator(seed);
  generator.begin();
  for (let count = 0; count < length; count++) generator.addAction();
  generator.verify();
  return generator.steps;
}

/** Returns false if it does not apply to the current input. */
type Edit = () => boolean;

class StepGenerator {
  readonly steps: Step[] = [];
  readonly #random: () => number;
  #world: World = { apps: {}, pools: {}, certificates: {}, taken: [] };
  #taskCount = 0;

  constructor(seed: number) {
    this.#random = seededRandom(seed);
  }

  begin(): void {
    if (this.#chance(0.15)) this.#change("a foreign program takes http-port", { taken: ["http-port"] });
    this.#addApp();
    this.#addApp();
    if (this.#chance(0.5)) this.#writePool();
    this.steps.push({ kind: "start", title: "start the agent" });
    this.verify();
  }

  addAction(): void {
    const choice = this.#random();
    if (choice < 0.1) this.#restart();
    else if (choice < 0.24) {
      this.verify();
      this.#damage();
    } else if (choice > 0.3 || !this.#rejectUpdate()) this.#edit();
    if (!this.#chance(BURST_PROBABILITY)) this.verify();
  }

  verify(): void {
    if (this.steps.at(-1)?.kind !== "verify") this.steps.push({ kind: "verify", title: "verify" });
  }

  #restart(): void {
    const isDamaged = this.#chance(0.4);
    if (isDamaged) this.verify();
    this.steps.push({ kind: "stop", title: "stop the agent" });
    if (isDamaged) this.#damage();
    // A port that the stopped agent's HAProxy still holds is not available to a foreign program.
    for (let count = this.#pick([0, 1, 2, 3]); count > 0; count--) this.#edit(false);
    this.steps.push({ kind: "start", title: "start the agent" });
  }

  #damage(): void {
    const damage = this.#pick(Object.keys(DAMAGES) as Damage[]);
    this.steps.push({ kind: "damage", title: damage, damage, choice: this.#random() });
  }

  #edit(canTakePort = true): void {
    const edits: Edit[] = [
      () => this.#addApp(),
      () => this.#removeApp(),
      ...Array.from({ length: 5 }, () => () => this.#editLabels()),
      ...Array.from({ length: 5 }, () => () => this.#editTasks()),
      () => this.#writePool(),
      () => this.#writePool(),
      () => this.#removeFrontend(),
      () => this.#deletePool(),
      () => this.#editCertificate(),
      () => this.#editCertificate(),
      () => canTakePort && this.#takePort(),
      () => this.#freePort(),
      () => this.#freePort(),
    ];
    while (!this.#pick(edits)());
  }

  #addApp(): boolean {
    const name = this.#pickOrNone(APPS.filter((each) => this.#world.apps[each] === undefined));
    if (name === undefined) return false;
    const app: App = {
      marathon: this.#pickMarathon(),
      vhosts: this.#pickVhosts(),
      path: this.#pick(["any", "any", "prefix", "stripped"]),
      port: this.#pickServicePort(),
      access: "open",
      template: "none",
      prefersTcp: false,
      tasks: this.#createTasks(this.#pick([1, 2, 3])),
    };
    return this.#setApp(`add ${name} ${format(app)}`, name, app);
  }

  #removeApp(): boolean {
    const [name] = this.#pickOrNone(listEntries(this.#world.apps)) ?? [];
    return name !== undefined && this.#setApp(`remove ${name}`, name, undefined);
  }

  #editLabels(): boolean {
    const [name, app] = this.#pickOrNone(listEntries(this.#world.apps)) ?? [];
    if (name === undefined || app === undefined) return false;
    const fields = this.#pick<Partial<App>>([
      { vhosts: this.#pickVhosts() },
      { path: this.#pick(["any", "prefix", "stripped"]) },
      { port: this.#pickServicePort() },
      { port: this.#pickServicePort() },
      { access: this.#pick(["open", "allowed", "denied", "password", "invalid"]) },
      { template: this.#pick(["none", "header", "deny", "invalid"]) },
      { template: this.#pick(["portless", "frontend", "rejected", "rejected"]) },
      { access: "open", template: "none", prefersTcp: false },
      { prefersTcp: true, vhosts: [], path: "any", template: "none", port: app.port ?? this.#pickServicePort() },
      { marathon: this.#pickMarathon() },
    ]);
    const changed = { ...app, ...fields };
    return !Bun.deepEquals(changed, app) && this.#setApp(`change ${name} ${format(fields)}`, name, changed);
  }

  #editTasks(): boolean {
    const [name, app] = this.#pickOrNone(listEntries(this.#world.apps)) ?? [];
    if (name === undefined || app === undefined) return false;
    const task = this.#pick(app.tasks);
    const others = app.tasks.filter((each) => each !== task);
    const state = this.#pick(["healthy", "unhealthy", "killing"] as const);
    const [moved = task] = this.#createTasks(1);
    const edits: Readonly<Record<string, readonly AppTask[]>> = {
      "start a task": [...app.tasks, { ...moved, state: hasCheck(app) && this.#chance(0.5) ? "starting" : "healthy" }],
      "kill a task": others,
      "move a task": [...others, { ...task, server: moved.server }],
      "replace all tasks": this.#createTasks(Math.min(app.tasks.length, 3)),
      "scale up": app.tasks.length < MANY_TASKS / 2 ? [...app.tasks, ...this.#createTasks(MANY_TASKS)] : [],
      [`one task is ${state}`]: [...others, { ...task, state }],
      [`all tasks are ${state}`]: app.tasks.map((each) => ({ ...each, state })),
    };
    const [title, tasks] = this.#pick(Object.entries(edits));
    if (tasks.length === 0 || tasks.length > 2 * MANY_TASKS) return false;
    return this.#setApp(`${name}: ${title} ${format(tasks)}`, name, { ...app, tasks });
  }

  /** Prefers low server numbers, so that a new task often gets the address of a removed one. */
  #createTasks(count: number): AppTask[] {
    const used = new Set(listEntries(this.#world.apps).flatMap(([, { tasks }]) => tasks.map(({ server }) => server)));
    const free = Array.from({ length: SERVER_COUNT }, (_, server) => server).filter((server) => !used.has(server));
    const offset = this.#pick([0, 0, 1, 3]);
    return free.slice(offset, offset + count).map((server) => ({ id: ++this.#taskCount, server, state: "healthy" }));
  }

  #writePool(): boolean {
    const name = this.#pick(POOLS);
    const ports = this.#listPortsFor(name);
    const first = this.#pickOrNone(ports);
    if (first === undefined) return false;
    const frontends = [...new Set([first, this.#pick(ports)])].map(
      (port): PoolFrontend => ({ port, app: this.#pick(APPS), other: this.#pick([undefined, ...APPS]) }),
    );
    const pool = { frontends, rewrites: this.#chance(0.3), hasHttpCheck: this.#chance(0.5) };
    return this.#setPool(`write pool ${name} ${format(pool)}`, name, pool);
  }

  #removeFrontend(): boolean {
    const [name, pool] = this.#pickPool() ?? [];
    const [removed, ...frontends] = pool?.frontends ?? [];
    if (name === undefined || pool === undefined || frontends.length === 0) return false;
    const title = `remove ${removed?.port} from pool ${name}`;
    return this.#setPool(title, name, { ...pool, frontends, rejected: undefined });
  }

  #deletePool(): boolean {
    const [name] = this.#pickPool() ?? [];
    return name !== undefined && this.#setPool(`delete pool ${name}`, name, undefined);
  }

  #rejectUpdate(): boolean {
    const [name, pool] = this.#pickPool() ?? [];
    if (name === undefined || pool === undefined) return false;
    // The agent can fall back only to a definition that it has applied.
    this.verify();
    const rejected = this.#pick(["pattern", "certificate"] as const);
    return this.#setPool(`update pool ${name} with an unusable ${rejected}`, name, { ...pool, rejected });
  }

  #editCertificate(): boolean {
    const { certificates } = this.#world;
    const host = this.#pick(HOSTS);
    const version = this.#pick(([undefined, 1, 2] as const).filter((each) => each !== certificates[host]));
    const title = `set the certificate of ${host} to ${version ?? "none"}`;
    return this.#change(title, { certificates: { ...certificates, [host]: version } });
  }

  /** An application then requests the port, unless it is freed first. */
  #takePort(): boolean {
    const { taken, apps } = this.#world;
    const port = this.#pickOrNone(this.#listPortsFor("foreign").filter((each) => !taken.includes(each)));
    if (port === undefined) return false;
    // A pending change could otherwise bind the port after the foreign program finds it free.
    this.verify();
    this.#change(`a foreign program takes ${port}`, { taken: [...taken, port] });
    const [name, app] = this.#pickOrNone(listEntries(apps)) ?? [];
    if (name === undefined || app === undefined || this.#chance(0.4)) return true;
    return this.#setApp(`change ${name} ${format({ port })}`, name, { ...app, port });
  }

  #freePort(): boolean {
    const [port, ...taken] = this.#world.taken;
    return port !== undefined && this.#change(`the foreign program frees ${port}`, { taken });
  }

  /** Omits the ports of other load balancers, because the first one to bind a contested port keeps it. */
  #listPortsFor(user: string): OpenPort[] {
    const { apps, pools } = this.#world;
    const used = [
      ...(user === "labels" ? [] : listEntries(apps).map(([, { port }]) => port)),
      ...listEntries(pools).flatMap(([name, { frontends }]) =>
        name === user ? [] : frontends.map(({ port }) => port),
      ),
    ];
    return OPEN_PORTS.filter((port) => !used.includes(port));
  }

  #pickServicePort(): OpenPort | undefined {
    return this.#pick([undefined, ...this.#listPortsFor("labels")]);
  }

  #pickVhosts(): App["vhosts"] {
    return [...new Set([this.#pick(VHOSTS), this.#pick(VHOSTS)])].slice(0, this.#pick([0, 1, 1, 1, 2, 2]));
  }

  #pickMarathon(): App["marathon"] {
    return this.#pick(["absent", "unchecked", "HTTP", "MESOS_HTTP"]);
  }

  #pickPool(): [string, PoolSpec] | undefined {
    return this.#pickOrNone(listEntries(this.#world.pools));
  }

  #setApp(title: string, name: AppName, app: App | undefined): boolean {
    return this.#change(title, { apps: { ...this.#world.apps, [name]: app } });
  }

  #setPool(title: string, name: string, pool: PoolSpec | undefined): boolean {
    return this.#change(title, { pools: { ...this.#world.pools, [name]: pool } });
  }

  #change(title: string, parts: Partial<World>): true {
    this.#world = { ...this.#world, ...parts };
    this.steps.push({ kind: "change", title, world: this.#world });
    return true;
  }

  #chance(probability: number): boolean {
    return this.#random() < probability;
  }

  #pickOrNone<T>(items: readonly T[]): T | undefined {
    return items[Math.floor(this.#random() * items.length)];
  }

  #pick<const T>(items: readonly T[]): T {
    return this.#pickOrNone(items) as T;
  }
}

function format(value: unknown): string {
  return JSON.stringify(value, (_, each: unknown) => each ?? null)
    .replace(/\{"id":(\d+),"server":(\d+),"state":"(\w+)"\}/g, "task$1@server$2:$3")
    .replaceAll('"', "");
}
