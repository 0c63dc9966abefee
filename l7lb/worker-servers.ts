import { ConnectErrors } from "./connect-errors.ts";
import { buildSlotCommands, type Control, slotReference } from "./control.ts";
import { endpointOf, type Server } from "./pool.ts";
import type { BackendState, GroupState, SlotState } from "./server-state.ts";
import { groupName, type Layout, planSlots, type SlotStep } from "./slots.ts";

/** The number of backends whose check results are read in one drift check. */
const MAX_EXPLAINED_BACKENDS = 200;

/** A server's state in HAProxy. */
export interface ObservedServer {
  readonly weight: number;
  /** `starting` means that the server has not passed a check since it was added. */
  readonly health: "up" | "down" | "starting" | "unchecked";
  /** The result of the last check of a server that is down or starting. */
  readonly lastCheck?: string;
  /** An errno name or `no answer` if connections to a server without a health check fail. */
  readonly connectError?: string;
}

/** The desired servers. */
export interface ServerSource {
  /** Returns undefined if the backend no longer exists. */
  readonly serversOf: (backend: string) => readonly Server[] | undefined;
  /** Returns true if an endpoint of a removed backend must keep serving until another backend takes over. */
  readonly isMoving: (backend: string, endpoint: string) => boolean;
}

export interface SyncResult {
  readonly changes: number;
  /** False if a server needs a slot that the worker does not have. */
  readonly isComplete: boolean;
}

/** Reconciles the servers of one HAProxy worker. All state comes from the worker, except for `waiting`. */
export class WorkerServers {
  readonly #control: Control;
  readonly #checkPorts: ReadonlyMap<string, number>;
  #backends = new Map<string, BackendState>();
  /** The servers that were marked down until their first passed check, keyed by `backend endpoint`. */
  readonly #waiting = new Set<string>();
  #checkResults = new Map<string, string>();
  /** The local address from which each other node's address is reached. */
  readonly #sources = new Map<string, string>();
  readonly #connectErrors = new ConnectErrors(() => this.#observed.clear());
  /** The results of `observe`, which every check of the findings needs for all backends. */
  readonly #observed = new Map<string, ReadonlyMap<string, ObservedServer>>();

  /** `checkPorts` has the default health check port of each group that has one. */
  constructor(control: Control, checkPorts: ReadonlyMap<string, number>) {
    this.#control = control;
    this.#checkPorts = checkPorts;
  }

  get backends(): ReadonlyMap<string, BackendState> {
    return this.#backends;
  }

  get layout(): Layout {
    const groups = [...this.#backends.values()].flatMap((backend) => [...backend]);
    return new Map(groups.map(([name, { slots }]) => [name, slots]));
  }

  /** Returns a backend's servers by endpoint, or undefined if the worker has no such backend. */
  observe(backend: string): ReadonlyMap<string, ObservedServer> | undefined {
    const groups = this.#backends.get(backend);
    return groups && this.#observed.getOrInsertComputed(backend, () => this.#describe(backend, groups));
  }

  #describe(backend: string, groups: BackendState): Map<string, ObservedServer> {
    const servers = new Map<string, ObservedServer>();
    for (const [name, { slots, isChecked }] of groups) {
      for (const [index, slot] of slots.entries()) {
        // A disabled slot can still have the address of a server that moved to another slot.
        if (slot === undefined || (servers.get(endpointOf(slot))?.weight ?? 0) > 0) continue;
        const health = slot.isDown ? this.#describeFailure(backend, slot, slotReference(name, index)) : undefined;
        const passing = isChecked && slot.weight > 0 ? "up" : "unchecked";
        servers.set(endpointOf(slot), {
          weight: slot.weight,
          health: passing,
          ...health,
          ...this.#describeConnectError(slot),
        });
      }
    }
    return servers;
  }

  #describeConnectError(slot: SlotState): Pick<ObservedServer, "connectError"> {
    const connectError = this.#connectErrors.errorOf(endpointOf(slot));
    return connectError === undefined ? {} : { connectError };
  }

  async #checkConnections(): Promise<void> {
    const unchecked = [...this.#backends.values()].flatMap((groups) =>
      [...groups].flatMap(([name, { slots, isChecked }]) => {
        const active = isChecked ? [] : slots.flatMap((slot) => (slot !== undefined && slot.weight > 0 ? slot : []));
        const servers = active.map(({ ip, port }) => ({ ip, port, source: this.#sources.get(ip) }));
        return servers.length === 0 ? [] : [[name, servers] as const];
      }),
    );
    const counts = unchecked.length === 0 ? new Map<string, number>() : await this.#control.readConnectErrors();
    // The probes must not delay server updates.
    void this.#connectErrors.update(counts, new Map(unchecked));
  }

  #describeFailure(backend: string, slot: SlotState, reference: string): Omit<ObservedServer, "weight"> {
    const lastCheck = this.#checkResults.get(reference);
    const health = this.#waiting.has(`${backend} ${endpointOf(slot)}`) ? "starting" : "down";
    return { health, ...(lastCheck !== undefined && { lastCheck }) };
  }

  /** Reads the worker's state. Returns the backends that another program has changed. */
  async read(): Promise<string[]> {
    const before = this.#backends;
    this.#backends = await this.#control.readServers();
    this.#observed.clear();
    const withDownServers: string[] = [];
    const waiting = new Set<string>();
    for (const [backend, groups] of this.#backends) {
      const down = [...groups.values()].flatMap(({ slots }) => slots.flatMap((slot) => (slot?.isDown ? [slot] : [])));
      for (const slot of down) waiting.add(`${backend} ${endpointOf(slot)}`);
      if (down.length > 0) withDownServers.push(backend);
    }
    for (const key of this.#waiting) if (!waiting.has(key)) this.#waiting.delete(key);
    this.#checkResults = await this.#control.readCheckResults(withDownServers.slice(0, MAX_EXPLAINED_BACKENDS));
    this.#observed.clear();
    await this.#checkConnections();
    return [...this.#backends].flatMap(([name, now]) => (summarize(now) === summarize(before.get(name)) ? [] : name));
  }

  /** Updates one backend. `mustRecover` lists endpoints that were down in the previous worker. */
  async sync(backend: string, source: ServerSource, mustRecover?: ReadonlySet<string>): Promise<SyncResult> {
    const groups = this.#backends.get(backend);
    if (groups === undefined) return { changes: 0, isComplete: true };
    const servers = source.serversOf(backend);
    for (const server of servers ?? []) {
      if (server.source === undefined) this.#sources.delete(server.ip);
      else this.#sources.set(server.ip, server.source);
    }
    const byGroup = Map.groupBy(servers ?? [], ({ options }) => groupName(backend, options));
    const unplaced = [...byGroup].flatMap(([name, members]) => (groups.has(name) ? [] : members));
    const moving = new Set(unplaced.filter(({ weight }) => weight > 0).map(endpointOf));
    const isMoving = (endpoint: string) =>
      servers === undefined ? source.isMoving(backend, endpoint) : moving.has(endpoint);
    const [enabling, disabling]: [string[], string[]] = [[], []];
    let [changes, left] = [0, unplaced.length];
    for (const [name, group] of groups) {
      const checkPort = this.#checkPorts.get(name);
      const members = (byGroup.get(name) ?? []).map((each) => ({ ...(checkPort && { checkPort }), ...each }));
      const recovering = members.map((each) =>
        mustRecover?.has(endpointOf(each)) ? { ...each, mustProve: true } : each,
      );
      // A server that moves to a group or backend that needs a reload keeps its slot until then.
      const staying = group.slots.flatMap((slot) => (slot !== undefined && isMoving(endpointOf(slot)) ? slot : []));
      const plan = planSlots(group.slots, [...recovering, ...staying.map((slot) => ({ ...slot, task: "" }))]);
      enabling.push(...this.#buildHealthCommands(backend, name, group, members));
      for (const step of plan.steps) {
        const endpoint = endpointOf(plan.after[step.index] ?? { ip: "", port: 0 });
        const mustProve = needsProof(step, group);
        if (mustProve && mustRecover?.has(endpoint) !== true) this.#waiting.add(`${backend} ${endpoint}`);
        this.#checkResults.delete(slotReference(name, step.index));
        (step.weight > 0 ? enabling : disabling).push(...buildSlotCommands(name, { ...step, mustProve }));
      }
      changes += plan.steps.length;
      left += plan.left;
    }
    const commands = [...enabling, ...disabling];
    if (commands.length > 0) this.#backends.set(backend, await this.#control.changeServers(backend, commands));
    this.#observed.delete(backend);
    return { changes, isComplete: left === 0 };
  }

  /** Repairs disabled checks, and admits servers that no longer need to wait for a check. */
  #buildHealthCommands(backend: string, name: string, group: GroupState, servers: readonly Server[]): string[] {
    const commands = group.suspended.map((index) => `enable health ${slotReference(name, index)}`);
    const healthy = new Set(servers.filter(({ weight, mustProve }) => weight > 0 && !mustProve).map(endpointOf));
    for (const [index, slot] of group.slots.entries()) {
      if (slot?.isDown !== true) continue;
      // The scheduler stops an old task as soon as the new task is healthy, so HAProxy's next check may be too late.
      const isReleased = healthy.has(endpointOf(slot)) && this.#waiting.delete(`${backend} ${endpointOf(slot)}`);
      if (isReleased || !group.isChecked) commands.push(`set server ${slotReference(name, index)} health up`);
    }
    return commands;
  }
}

/** An unchecked server would never come up, and a held server may have passed its first check already. */
function needsProof({ mustProve, index, to }: SlotStep, { isChecked, slots }: GroupState): boolean {
  return mustProve === true && isChecked && (to !== undefined || slots[index]?.hasPassed !== true);
}

/** Returns the state that only the reconciler should change. A disabled slot is equivalent to a free slot. */
function summarize(groups: BackendState | undefined): string {
  const describe = (slot: SlotState | undefined, isChecked: boolean): string =>
    slot === undefined || slot.weight === 0 ? "" : `${endpointOf(slot)} ${slot.weight} ${!isChecked && slot.isDown}`;
  return [...(groups?.values() ?? [])]
    .map(({ slots, isChecked, suspended }) => `${Array.from(slots, (slot) => describe(slot, isChecked))} ${suspended}`)
    .join("\n");
}
