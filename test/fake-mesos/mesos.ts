import { FakeAgent } from "./agent.ts";
import { type AgentSpec, containerStatus, type Json } from "./json.ts";
import { FakeMaster, type MasterOptions } from "./master.ts";

const FRAMEWORK = { id: "F", name: "marathon" };

/** A fake cluster with one leading master and one agent that report the same tasks. Timestamps use the real clock. */
export class FakeMesos {
  readonly agent: FakeAgent;
  readonly spec: AgentSpec;
  master: FakeMaster;
  readonly #options: MasterOptions;
  readonly #former: FakeMaster[] = [];

  constructor(spec: AgentSpec, options: MasterOptions = {}) {
    this.spec = spec;
    this.#options = options;
    this.master = new FakeMaster(options);
    this.master.state.addAgent(spec);
    this.master.state.addFramework(FRAMEWORK);
    this.agent = new FakeAgent(spec, options);
    this.agent.frameworks = [FRAMEWORK];
  }

  /** Launches a task that is running immediately. */
  launch(id: string, address: string, more: Json = {}): void {
    const { state } = this.master;
    const launched = state.launch({ id, framework: FRAMEWORK.id, agent: this.spec.id, more });
    this.#broadcast([
      ...launched,
      ...this.#update(id, "TASK_RUNNING", { container_status: containerStatus([address], "dcos") }),
    ]);
  }

  /** Adds running tasks on other agents, 100 per agent. Only the master reports them. */
  fill(
    count: number,
    taskOf: (number: number) => { readonly id: string; readonly address: string; readonly more: Json },
  ): void {
    const { state } = this.master;
    for (let number = 0; number < count; number++) {
      const groupIndex = Math.floor(number / 100);
      const agent = `elsewhere-${groupIndex}`;
      if (number % 100 === 0) state.addAgent({ id: agent, hostname: `10.200.${groupIndex >> 8}.${groupIndex & 255}` });
      const { id, address, more } = taskOf(number);
      state.launch({ id, framework: FRAMEWORK.id, agent, more });
      this.#update(id, "TASK_RUNNING", { container_status: containerStatus([address], "dcos") });
    }
  }

  end(id: string): void {
    this.#broadcast(this.#update(id, "TASK_KILLED"));
  }

  /** Fails over to a new master. The agent stays unregistered until `reregister` is called. */
  async failOver(): Promise<void> {
    const before = this.master;
    this.master = new FakeMaster({ ...this.#options, state: before.state.successor() });
    before.role = { follows: this.master.url };
    before.endStreams();
    this.#former.push(before);
  }

  /** Registers the agent and its tasks with the current master. */
  reregister(): void {
    this.master.emit(this.master.state.reregister(this.spec, this.agent.launched));
  }

  async stop(): Promise<void> {
    for (const each of [...this.#former, this.master, this.agent]) await each.stop();
  }

  #update(task: string, state: string, more: Json = {}): Json[] {
    const timestamp = Date.now() / 1000;
    return this.master.state.update({ task, framework: FRAMEWORK.id, state, more: { timestamp, ...more } });
  }

  #broadcast(events: readonly Json[]): void {
    this.agent.launched = this.master.state.tasksOf(this.spec.id);
    this.agent.completed = this.master.state.completedOn(this.spec.id);
    this.master.emit(events);
  }
}
