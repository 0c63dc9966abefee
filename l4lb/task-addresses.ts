import type { Snapshot, ViewDelta } from "../facts/view.ts";
import type { RegisteredTask, Task } from "../inventory/task.ts";
import { IndexedKeys } from "../lib/collections/indexed-keys.ts";

/**
 * Indexes tasks by the addresses of their containers and hosts. It covers what no node publishes: containers on
 * networks such as macvlan, and Mesos agents that do not run dcos-net.
 */
export class TaskAddresses {
  readonly #containers = new IndexedKeys<RegisteredTask>();
  /** The number of tasks on each host address. */
  readonly #hosts = new Map<string, number>();

  constructor({ tasks }: Snapshot) {
    for (const fact of tasks.values()) this.#update(fact, 1);
  }

  /** Applies a delta. Returns the addresses whose description may have changed. */
  change({ tasks }: ViewDelta): string[] {
    const removed = [...tasks.removed.map(({ value }) => value), ...tasks.changed.map(({ before }) => before)];
    const added = [...tasks.added.map(({ value }) => value), ...tasks.changed.map(({ after }) => after)];
    return [...removed.flatMap((fact) => this.#update(fact, -1)), ...added.flatMap((fact) => this.#update(fact, 1))];
  }

  describe(address: string): string | undefined {
    if (this.#hosts.has(address)) return "the address of a host that runs tasks";
    const [first] = [...this.#containers.at(address)].sort((a, b) => (a.key < b.key ? -1 : 1));
    return first && `the address of task ${first.body.id} of ${first.body.framework.name}`;
  }

  #update(fact: RegisteredTask, step: 1 | -1): string[] {
    if (fact.body.state === "terminal") return [];
    const containers = listContainerAddresses(fact.body);
    for (const address of containers) {
      if (step > 0) this.#containers.add(address, fact);
      else this.#containers.delete(address, fact);
    }
    for (const address of fact.body.agent.addresses) {
      const count = (this.#hosts.get(address) ?? 0) + step;
      if (count > 0) this.#hosts.set(address, count);
      else this.#hosts.delete(address);
    }
    return [...containers, ...fact.body.agent.addresses];
  }
}

function listContainerAddresses({ addresses, agent }: Task): string[] {
  return [...new Set(addresses.map(({ address }) => address))].filter((each) => !agent.addresses.includes(each));
}
