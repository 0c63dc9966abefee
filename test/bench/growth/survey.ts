import { exchange } from "../../../agent/http/client.ts";
import type { Size } from "./axes.ts";
import { measureCpuMs, waitForRest } from "./host-cpu.ts";
import { Inputs, POLICY, PROTECTED } from "./inputs.ts";
import { API, type MeasuredNode } from "./measured-node.ts";
import { listCommands, listRequests } from "./reads.ts";

export interface Cost {
  readonly operation: string;
  /** A `step` adds or changes one object. */
  readonly kind: "load" | "step" | "read";
  readonly cpuMs: number;
}

/** How often each step and request is measured. The lowest cost counts, because the others include compilation. */
const REPEATS = 2;
const CONTAINERS = 3;

/** Fills a node's cluster, and measures the CPU time of each operation in it. */
export class Survey {
  readonly #node: MeasuredNode;
  readonly #size: Size;
  readonly #inputs: Inputs;
  readonly #costs: Cost[] = [];

  constructor(node: MeasuredNode, size: Size, seed: number) {
    this.#node = node;
    this.#size = size;
    this.#inputs = new Inputs(seed);
  }

  /** Returns the cost of each operation. */
  async run(): Promise<Cost[]> {
    const sharedAddress = await this.#load();
    const requests = await listRequests();
    for (let round = 0; round < REPEATS; round++) {
      // The steps come first, so that no response is cached.
      for (const [operation, step] of this.#listSteps(sharedAddress, round))
        await this.#change(operation, "step", step);
      for (const [operation, target] of requests) await this.#request(operation, target);
      await waitForRest();
    }
    for (const command of listCommands(this.#size)) await this.#command(command);
    return Map.groupBy(this.#costs, ({ operation }) => operation)
      .values()
      .flatMap((all) =>
        all.slice(0, 1).map((first) => ({ ...first, cpuMs: Math.min(...all.map(({ cpuMs }) => cpuMs)) })),
      )
      .toArray();
  }

  /** Returns the address that the sharers have. */
  async #load(): Promise<string> {
    const [node, size, inputs] = [this.#node, this.#size, this.#inputs];
    await this.#change("Start the agent", "load", () => node.start(size));
    const sharedAddress = await node.attachContainer();
    for (let count = 1; count <= CONTAINERS; count++) await this.#addContainer(count);
    await waitForRest();
    const tasks = [
      ...inputs.serviceTasks(size.tasks),
      ...Array.from({ length: size.sharers }, () => inputs.task(undefined, sharedAddress)),
      ...Array.from({ length: size.replicas }, () => inputs.replica()),
      ...Array.from({ length: size.hostnames }, () => inputs.site()),
    ];
    await this.#change("Load a task file", "load", () => node.addTasks(tasks));
    if (size.policies > 0) {
      const policies = Array.from({ length: size.policies }, (_, n) => inputs.policy(n === 0 ? POLICY : undefined));
      await this.#change("Apply all policies", "load", () => this.#apply(policies));
    }
    return sharedAddress;
  }

  #listSteps(sharedAddress: string, round: number): Map<string, () => Promise<void>> {
    const [node, size, inputs] = [this.#node, this.#size, this.#inputs];
    const steps = new Map([
      ["One more task", () => node.addTasks(inputs.serviceTasks(1))],
      ["One more replica", () => node.addTasks([inputs.replica()], size.replicas + round + 1)],
      ["One more task at the address", () => node.addTasks([inputs.task(undefined, sharedAddress)])],
      ["One more container", () => this.#addContainer(CONTAINERS + round + 1)],
      ["One more hostname", () => node.addTasks([inputs.site()])],
    ]);
    if (size.policies > 0) steps.set("One more policy", () => this.#apply([inputs.policy()]));
    if (size.networks > 0) steps.set("One more network", () => node.run(["network", "create", inputs.name()]));
    if (size.nodes > 0) steps.set("One changed remote task", () => node.moveRemoteTask(`9.0.0.${100 + round}`));
    if (size.staticNodes > 0) steps.set("One more node", () => node.setStaticNodes(size.staticNodes + round + 1));
    return steps;
  }

  async #addContainer(count: number): Promise<void> {
    await this.#node.addTasks([this.#inputs.task(PROTECTED, await this.#node.attachContainer())], count);
  }

  #apply(policies: readonly object[]): Promise<void> {
    return this.#node.run(["policy", "apply", "--wait", "2m", "-"], JSON.stringify(policies));
  }

  /** A command that reports a problem of the simulated cluster has done its work. One without a result has not. */
  async #command(command: string): Promise<void> {
    let problem: string | undefined;
    const cpuMs = await measureCpuMs(async () => {
      const { status, output, errors } = await this.#node.attempt(command.split(" "));
      if (status !== 0 && output === "") problem = errors.trim();
    });
    if (problem === undefined)
      this.#costs.push({ operation: `\`${command.replace(/ \/.*/, "")}\``, kind: "read", cpuMs });
    else console.error(`growth: \`${command}\` is not measured: ${problem}`);
  }

  /** Ignores a refusal, whose cost says nothing about the route. Some routes serve only Mesos, DC/OS or pools. */
  async #request(operation: string, target: string): Promise<void> {
    let status = 0;
    const cpuMs = await measureCpuMs(async () => {
      ({ status } = await exchange(API, target));
    });
    if (status === 200) this.#costs.push({ operation, kind: "read", cpuMs });
  }

  async #change(operation: string, kind: Cost["kind"], change: () => Promise<void>): Promise<void> {
    this.#costs.push({ operation, kind, cpuMs: await measureCpuMs(() => change().then(waitForRest)) });
  }
}
