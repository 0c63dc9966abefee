import type { Snapshot, ViewDelta } from "../facts/view.ts";
import type { Task } from "../inventory/task.ts";
import type { Inventory } from "../inventory/workload.ts";
import { describeTask } from "../inventory/workload.ts";
import { compareText } from "../lib/text/compare.ts";

/**
 * Describes the addresses of tasks and their hosts. It covers what no node publishes: containers on networks such as
 * macvlan, and Mesos agents that do not run dcos-net.
 */
export class TaskAddresses {
  /** The number of tasks on each host address. */
  readonly #hosts = new Map<string, number>();

  constructor({ inventory }: Snapshot) {
    for (const { body } of inventory.registrations.values()) this.#count(body, 1);
  }

  /** Applies a delta. Returns the addresses whose description may have changed. */
  change({ registrations: tasks }: ViewDelta): string[] {
    const removed = [
      ...tasks.removed.map(({ value }) => value.body),
      ...tasks.changed.map(({ before }) => before.body),
    ];
    const added = [...tasks.added.map(({ value }) => value.body), ...tasks.changed.map(({ after }) => after.body)];
    for (const task of removed) this.#count(task, -1);
    for (const task of added) this.#count(task, 1);
    return [...new Set([...removed, ...added].flatMap(listAddresses))];
  }

  /** A container without a task reserves no address, and all nodes must agree on that. */
  describe(address: string, inventory: Inventory): string | undefined {
    if (this.#hosts.has(address)) return "the address of a host that runs tasks";
    const [first] = inventory
      .claimants(address)
      .flatMap(({ tasks }) => tasks)
      .filter(({ body }) => listAddresses(body).includes(address))
      .sort((a, b) => compareText(a.key, b.key));
    return first && `the address of ${describeTask(first)}`;
  }

  #count(task: Task, step: 1 | -1): void {
    if (task.state === "terminal") return;
    for (const address of task.mode === "host" ? listAddresses(task) : task.agent.addresses) {
      const count = (this.#hosts.get(address) ?? 0) + step;
      if (count > 0) this.#hosts.set(address, count);
      else this.#hosts.delete(address);
    }
  }
}

function listAddresses({ state, addresses, agent }: Task): string[] {
  return state === "terminal" ? [] : [...addresses.map(({ address }) => address), ...agent.addresses];
}
