import type { RegisteredTask } from "../inventory/task.ts";
import type { Changes } from "../lib/collections/delta.ts";
import type { Drain, DrainBody } from "./drain.ts";
import type { NodeView, Snapshot } from "./view.ts";

/** Tracks drained nodes and tasks across the cluster. */
export class DrainIndex {
  /** Drain start times by target (`node/<id>` or `task/<key>`), then by owner. */
  readonly #targets = new Map<string, Map<string, number>>();
  /** Node addresses by node ID. */
  readonly #addresses = new Map<string, readonly string[]>();

  /** Applies changes. Returns true if any task may be affected. */
  change(drains: Changes<Drain>, nodes: Changes<NodeView>): boolean {
    for (const { value } of drains.removed) this.#drop(value);
    for (const { before, after } of drains.changed) {
      this.#drop(before);
      this.put(after.owner, after.body);
    }
    for (const { value } of drains.added) this.put(value.owner, value.body);
    const changed = drains.removed.length + drains.changed.length + drains.added.length > 0;
    return this.#updateAddresses(nodes) || changed;
  }

  /** Returns when the task or its node began draining, or undefined if neither is drained. */
  since(key: string, { owner, body }: RegisteredTask): number | undefined {
    if (this.#targets.size === 0) return undefined;
    const startTimes = [this.#drainStartTime(`task/${key}`)];
    if (body.observer === "node") startTimes.push(this.#drainStartTime(`node/${owner}`));
    for (const target of this.#targets.keys()) {
      const addresses = target.startsWith("node/") ? this.#addresses.get(target.slice("node/".length)) : undefined;
      if (addresses?.some((address) => body.agent.addresses.includes(address)))
        startTimes.push(this.#drainStartTime(target));
    }
    const earliest = Math.min(...startTimes.flatMap((moment) => moment ?? []));
    return Number.isFinite(earliest) ? earliest : undefined;
  }

  #drainStartTime(target: string): number | undefined {
    const owners = this.#targets.get(target);
    return owners && Math.min(...owners.values());
  }

  put(owner: string, { target, id, since }: DrainBody): void {
    const key = `${target}/${id}`;
    const owners = this.#targets.get(key) ?? new Map<string, number>();
    this.#targets.set(key, owners.set(owner, since));
  }

  #drop({ owner, key }: Drain): void {
    const owners = this.#targets.get(key);
    owners?.delete(owner);
    if (owners?.size === 0) this.#targets.delete(key);
  }

  #updateAddresses({ added, changed, removed }: Changes<NodeView>): boolean {
    for (const { key } of removed) this.#addresses.delete(key);
    for (const { key, value } of added) this.#addresses.set(key, value.fact.body.addresses);
    for (const { key, after } of changed) this.#addresses.set(key, after.fact.body.addresses);
    return this.#targets.size > 0 && added.length + changed.length + removed.length > 0;
  }
}

export function indexDrains(drains: Iterable<readonly [string, Drain]>, nodes: Snapshot["nodes"]): DrainIndex {
  const asAdded = <T>(entries: Iterable<readonly [string, T]>) => ({
    added: Array.from(entries, ([key, value]) => ({ key, value })),
    changed: [],
    removed: [],
  });
  const index = new DrainIndex();
  index.change(asAdded(drains), asAdded(nodes));
  return index;
}
