import type { Kernel, Watch } from "../../kernel/kernel.ts";
import type { NftElementsChange, NftRawElement } from "../../kernel/nft/nftables.ts";
import type { LedgerStore } from "../../kernel/packet-path/drift/chain-ledger.ts";
import { ManagedTable } from "../../kernel/packet-path/drift/managed-table.ts";
import { applyCommands, deleteChain, flushChain } from "../../kernel/packet-path/rules/commands.ts";
import { formatIp, type Ip } from "../../lib/address.ts";
import type { Clock } from "../../lib/clock.ts";
import { CANARY_VIP, VIP_DEVICE } from "../../lib/dcos/names.ts";
import { NetError } from "../../lib/error.ts";
import { runSteps, type Steps } from "../../lib/scheduling/steps.ts";
import type { Change, Dataplane, IsExclusive, PrepareResult, ServiceCounters } from "../dataplane.ts";
import type { Service, ServiceKey } from "../service.ts";
import { checkService } from "./check-service.ts";
import { PendingCleanups } from "./nftables-cleanups.ts";
import { readCounters } from "./nftables-counters.ts";
import { type Difference, diffElements, diffServices } from "./nftables-difference.ts";
import {
  addressKey,
  buildAddressElement,
  buildElements,
  encodeServiceKey,
  type ServiceEntry,
  type SetElement,
} from "./nftables-elements.ts";
import { assignSlots } from "./nftables-large.ts";
import { SharedAddresses } from "./nftables-shared.ts";
import { type NftablesState, readState } from "./nftables-state.ts";
import {
  findForeignChains,
  type MapSpec,
  parseMapName,
  planTableRepair,
  type SlotType,
  VIP_TABLE,
} from "./nftables-table.ts";
import { L4LB_TABLE } from "./table-names.ts";
import {
  changeVipRoutes,
  LINGER_MS,
  prepareVipDevice,
  readVipRoutes,
  removeVipDevice,
  removeVipRoutes,
} from "./vip-device.ts";
import { deleteFlows } from "./vip-flows.ts";

/**
 * Maximum elements per transaction, unless one service needs more. Larger transactions are no faster, and their
 * temporary objects enlarge the heap.
 */
const TRANSACTION_ELEMENTS = 4000;
/**
 * The search for rejected changes in a batch stops after this many rejections. Each rejection costs about 15 ms,
 * because the kernel waits for all readers before it rolls back.
 */
const MAX_REJECTIONS = 64;

/**
 * A minimal map that is created during setup. If libnftables is too old (before 1.0.2), setup fails early enough for
 * the agent to select another data plane.
 */
const PROBE_MAP: MapSpec = { kind: "random", family: 4, number: 1 };

/**
 * Opens the DNAT data plane. nftables selects a backend for a connection's first packet, and conntrack translates the
 * later packets. Serves both local processes and forwarded traffic.
 */
export function openNftablesDataplane(
  kernel: Kernel,
  clock: Pick<Clock, "monotonic" | "schedule">,
  isExclusive: IsExclusive = () => true,
  ledgers?: LedgerStore,
): Dataplane {
  return new NftablesDataplane(kernel, clock, new SharedAddresses(kernel, clock, isExclusive), ledgers);
}

/** A change and its index in the batch. */
interface Step {
  readonly index: number;
  readonly change: Change;
  /** The current state of the service, if intact. */
  readonly before: Service | undefined;
  /** The service exists in the kernel but is incomplete or inconsistent. */
  readonly damaged: boolean;
}

/** A step and the elements that it removes and adds. */
interface PlannedStep extends Difference {
  readonly step: Step;
  readonly serviceKey: string;
  /** The desired state. */
  readonly after: ServiceEntry | undefined;
}

interface RejectedChange {
  readonly index: number;
  readonly error: Error;
}

class NftablesDataplane implements Dataplane {
  readonly kind = "nftables";
  /** The kernel state as last read, plus the changes applied since. Undefined before the first read. */
  #state: NftablesState | undefined;
  /** The table's epoch in which `#state` was read. */
  #stateEpoch: number | undefined;
  /** The last epoch in which the table was intact. */
  #intactEpoch: number | undefined;
  /** Unused addresses, oldest first, each with the monotonic time at which its last service was removed. */
  readonly #unusedAddresses = new Map<string, { readonly ip: Ip; readonly since: number }>();
  /** Reports changes to the device and its routes. */
  #routeWatch: Watch | undefined;
  /** Counts the reports of the watch. The routes in `#state` may be stale unless the current count is verified. */
  #routeChanges = 0;
  #verifiedRouteChanges: number | undefined;
  /** Set once there has been a virtual IP with clients. */
  #refuses = false;
  readonly #cleanups: PendingCleanups;
  readonly #table: ManagedTable;

  constructor(
    private readonly kernel: Kernel,
    private readonly clock: Pick<Clock, "monotonic" | "schedule">,
    private readonly shared: SharedAddresses,
    ledgers: LedgerStore | undefined,
  ) {
    this.#cleanups = new PendingCleanups(clock);
    this.#table = new ManagedTable(kernel.nftables, L4LB_TABLE, { isLarge: true, ledgers });
  }

  prepare(): PrepareResult {
    const epoch = this.#table.epoch();
    const table =
      this.#intactEpoch === epoch ? [] : [...this.#ensureTable([PROBE_MAP]), ...this.#removeForeignChains()];
    this.#intactEpoch = table.length === 0 ? epoch : undefined;
    const device = prepareVipDevice(this.kernel);
    this.#removeExpiredAddresses();
    this.#cleanups.retry(this.kernel);
    return { created: [...table, ...device] };
  }

  read(expected?: Iterable<Service>): Service[] {
    const isKnown = this.#state !== undefined && this.#stateEpoch === this.#table.epoch();
    this.#pollRouteWatch();
    const state = isKnown && runSteps(this.#verifyRoutes()) ? this.#state : undefined;
    const current = state ?? this.#readAll(expected);
    this.#releaseSharedRoutes(current);
    return current.services((key) => this.shared.staysUnrouted(key));
  }

  workAhead(): Steps<unknown> | undefined {
    if (this.#state === undefined) return undefined;
    // After an error, the addresses stay expired, so a full pass follows and reports it.
    attempt(() => this.#removeExpiredAddresses());
    this.#pollRouteWatch();
    return this.#routeChanges === this.#verifiedRouteChanges ? this.shared.readAhead() : this.#readAllRoutesAhead();
  }

  isQuiet(): boolean {
    const epoch = this.#table.epoch();
    this.#pollRouteWatch();
    const isSame = this.#stateEpoch === epoch && this.#intactEpoch === epoch;
    return (
      isSame &&
      this.#state !== undefined &&
      !this.#cleanups.isStuck &&
      this.#findExpiredAddresses().length === 0 &&
      this.kernel.link(VIP_DEVICE)?.up === true &&
      // The agent's own route changes also trigger the watch. Reading the routes costs a tenth of a full pass.
      runSteps(this.#verifyRoutes()) &&
      this.shared.isCurrent()
    );
  }

  apply(changes: readonly Change[]): (Error | undefined)[] {
    const outcome = changes.map((change) => attempt(() => checkChange(change)));
    const valid = [...changes.keys()].filter((index) => outcome[index] === undefined);
    if (valid.length === 0) return outcome;
    const done: Step[] = [];
    const fail = (indexes: readonly number[], error: Error | undefined): void => {
      for (const index of indexes) outcome[index] ??= error;
    };
    const error = attempt(() => {
      for (const refused of this.#applyChanges(changes, valid, done)) fail([refused.index], refused.error);
    });
    const finished = new Set(done.map(({ index }) => index));
    fail(
      valid.filter((index) => !finished.has(index)),
      error,
    );
    this.#finishChanges(done, fail);
    return outcome;
  }

  async counters(): Promise<ServiceCounters[]> {
    const state = this.#state ?? this.#readAll();
    return readCounters(this.kernel, [...state.intactServices.values()]);
  }

  remove(): void {
    const services = this.read();
    this.#table.remove();
    removeVipRoutes(this.kernel);
    removeVipDevice(this.kernel);
    deleteFlows(this.kernel.conntrack, services);
    this.#cleanups.close();
    this.#state = undefined;
  }

  /** Leaves `kernel` open, because the caller owns it. */
  close(): void {
    this.#cleanups.close();
    this.#table.close();
    this.#routeWatch?.close();
    this.#routeWatch = undefined;
    this.#state = undefined;
  }

  #readAll(expected: Iterable<Service> = []): NftablesState {
    const epoch = this.#table.epoch();
    this.#pollRouteWatch();
    const state = readState(this.kernel, this.#state, expected);
    this.#state = state;
    this.#stateEpoch = epoch;
    this.#verifiedRouteChanges = this.#routeChanges;
    if (this.#startsRefusing(state.addresses.list())) this.#intactEpoch = undefined;
    const since = this.clock.monotonic();
    const idle = new Map(state.addresses.listUnused().map((ip) => [addressKey(ip), ip]));
    for (const key of this.#unusedAddresses.keys()) if (!idle.has(key)) this.#unusedAddresses.delete(key);
    for (const [key, ip] of idle) if (!this.#unusedAddresses.has(key)) this.#unusedAddresses.set(key, { ip, since });
    return state;
  }

  /** Deletes the routes that would capture the other traffic of a shared address. */
  #releaseSharedRoutes(state: NftablesState): void {
    const addresses = state.addresses.list();
    this.shared.reset(addresses);
    this.#dropRoutes(
      state,
      addresses.filter((ip) => this.shared.staysUnrouted(addressKey(ip))),
    );
  }

  /** Call before reading the routes, so that no change is missed. */
  #pollRouteWatch(): void {
    if (this.#routeWatch?.changed() !== false) this.#routeChanges++;
    this.#routeWatch ??= this.kernel.watchHostRoutes(VIP_DEVICE);
  }

  /** Returns true if the routes in `#state` are those of the kernel. */
  *#verifyRoutes(): Steps<boolean> {
    const changes = this.#routeChanges;
    if (changes === this.#verifiedRouteChanges) return true;
    const routes = yield* readVipRoutes(this.kernel);
    if (this.#state === undefined || !routesMatchState(routes, this.#state)) return false;
    this.#verifiedRouteChanges = changes;
    return true;
  }

  *#readAllRoutesAhead(): Steps<void> {
    yield* this.shared.readAhead() ?? [];
    this.#pollRouteWatch();
    yield* this.#verifyRoutes();
  }

  /** Returns the rejected changes and appends the successful steps to `done`. */
  #applyChanges(changes: readonly Change[], indexes: readonly number[], done: Step[]): RejectedChange[] {
    const state = this.#state ?? this.#readAll();
    const retryIndexes: number[] = [];
    for (const batch of splitIntoBatches(this.#planSteps(state, changes, indexes))) {
      if (attempt(() => this.#transact(batch)) === undefined) done.push(...batch.map(({ step }) => step));
      else retryIndexes.push(...batch.map(({ step }) => step.index));
    }
    if (retryIndexes.length === 0) return [];
    // Another program may have changed the table, so read it again and replan.
    const refused: RejectedChange[] = [];
    for (const batch of splitIntoBatches(this.#planSteps(this.#readAll(), changes, retryIndexes)))
      this.#bisect(batch, done, refused);
    return refused;
  }

  /** Splits a failing batch recursively to isolate the rejected steps. */
  #bisect(steps: readonly PlannedStep[], done: Step[], refused: RejectedChange[]): void {
    const error = attempt(() => this.#transact(steps));
    if (error === undefined) done.push(...steps.map(({ step }) => step));
    else if (steps.length === 1 || refused.length >= MAX_REJECTIONS) {
      refused.push(...steps.map(({ step }) => ({ index: step.index, error })));
    } else {
      const middle = steps.length >> 1;
      this.#bisect(steps.slice(0, middle), done, refused);
      this.#bisect(steps.slice(middle), done, refused);
    }
  }

  /** Plans on demand, so that only one transaction's elements exist at a time. */
  *#planSteps(state: NftablesState, changes: readonly Change[], indexes: readonly number[]): Generator<PlannedStep> {
    for (const index of indexes) {
      const change = changes[index];
      if (change === undefined) continue;
      const serviceKey = encodeServiceKey(changedServiceKey(change));
      const before = state.held(serviceKey);
      const after = change.do === "put" ? assignSlots(change.service, before) : undefined;
      const step = { index, change, before: before?.service, damaged: state.damaged.has(serviceKey) };
      const { remove, add } = planElements(state.damaged.get(serviceKey), before, after);
      yield { step, serviceKey, after, remove, add };
    }
  }

  /** Applies the steps in one transaction and updates the cached state. */
  #transact(steps: readonly PlannedStep[]): void {
    const state = this.#state ?? this.#readAll();
    const newAddresses = new Map<string, SetElement>();
    for (const { after } of steps) {
      const address = after && buildAddressElement(after.service.ip);
      if (address && !state.addresses.has(address.element.key, "element"))
        newAddresses.set(address.element.key, address);
    }
    const add = groupBySet("create", [[...newAddresses.values()], ...steps.map((step) => step.add)]);
    if (this.#startsRefusing(steps.flatMap(({ after }) => after?.service.ip ?? []))) {
      // If the change fails, the next pass must repeat it.
      const intactEpoch = this.#intactEpoch;
      this.#intactEpoch = undefined;
      this.#ensureTable([]);
      this.#intactEpoch = intactEpoch;
    }
    this.#ensureMaps(state, add);
    this.#changeElements([
      ...groupBySet(
        "delete",
        steps.map((step) => step.remove),
      ),
      ...add,
    ]);
    for (const { step, serviceKey, after } of steps) {
      const { ip } = changedServiceKey(step.change);
      if (after !== undefined) state.put(serviceKey, after);
      else state.delete(serviceKey, ip);
      this.#trackUnused(state, ip);
    }
  }

  #startsRefusing(addresses: readonly Ip[]): boolean {
    if (this.#refuses) return false;
    this.#refuses = addresses.some((ip) => formatIp(ip) !== CANARY_VIP);
    return this.#refuses;
  }

  /** Creates any missing maps that the elements need. */
  #ensureMaps(state: NftablesState, add: readonly NftElementsChange[]): void {
    const missing = new Set(add.map(({ set }) => set).filter((set) => !state.sets.has(set)));
    if (missing.size === 0) return;
    this.#ensureTable([...missing].flatMap((set) => parseMapName(set) ?? []));
    for (const set of missing) state.sets.add(set);
  }

  /** Returns descriptions of the created objects. */
  #ensureTable(requiredMaps: readonly MapSpec[], slots: SlotType = "integer"): string[] {
    const { nftables } = this.kernel;
    const { created, transactions } = planTableRepair(this.#table.inspect(), requiredMaps, this.#refuses, slots);
    try {
      for (const commands of transactions) this.#table.change(0, () => applyCommands(nftables, commands));
    } catch (error) {
      // An error without an errno comes from libnftables, not the kernel.
      if (slots === "mark" || !(error instanceof NetError) || error.errno !== undefined) throw error;
      return this.#ensureTable(requiredMaps, "mark");
    }
    if (transactions.length > 0) this.#table.acceptChains();
    return [...created];
  }

  /**
   * Removes chains that another program added to the table, because they can drop or redirect traffic. Returns a
   * description of each removed chain.
   */
  #removeForeignChains(): string[] {
    const { nftables } = this.kernel;
    const names = findForeignChains(nftables.outline("inet", L4LB_TABLE));
    if (names.length === 0) return [];
    const commands = [flushChain, deleteChain].flatMap((build) => names.map((name) => build(VIP_TABLE, name)));
    const areNamesSafe = names.every((name) => /^[\w.-]+$/.test(name));
    if (!areNamesSafe || attempt(() => applyCommands(nftables, commands)) !== undefined) {
      // Deletion fails if a foreign map refers to the chain. Rebuild the table; the same pass restores the services.
      this.#table.remove();
      this.#state = undefined;
      this.#ensureTable([PROBE_MAP]);
    }
    return names.map((name) => `foreign chain ${name}`);
  }

  #changeElements(changes: readonly NftElementsChange[]): void {
    if (changes.length === 0) return;
    const { nftables } = this.kernel;
    const count = changes.reduce((sum, { elements }) => sum + elements.length, 0);
    this.#table.change(count, () => nftables.changeElements("inet", L4LB_TABLE, changes));
  }

  /** Adds routes for new services, and deletes the affinity and conntrack entries of removed backends. */
  #finishChanges(done: readonly Step[], fail: (indexes: readonly number[], error: Error | undefined) => void): void {
    if (done.length === 0) return;
    const indexes = done.map(({ index }) => index);
    fail(
      indexes,
      attempt(() => this.#addMissingRoutes(done, fail)),
    );
    for (const { change, before, damaged } of done) {
      const key = changedServiceKey(change);
      const after = change.do === "put" ? change.service : undefined;
      this.#cleanups.add(encodeServiceKey(key), { key, before, after, damaged });
    }
    fail(
      indexes,
      attempt(() => this.#cleanups.run(this.kernel)),
    );
  }

  #addMissingRoutes(done: readonly Step[], fail: (indexes: readonly number[], error: Error | undefined) => void): void {
    const state = this.#state;
    if (state === undefined) return;
    this.shared.add(done.map(({ change }) => changedServiceKey(change).ip));
    const byAddress = new Map<string, { readonly key: string; readonly ip: Ip; readonly indexes: number[] }>();
    for (const { change, index } of done) {
      const { ip } = changedServiceKey(change);
      const key = addressKey(ip);
      if (state.addresses.has(key, "route") || !state.addresses.isUsed(key) || this.shared.staysUnrouted(key)) continue;
      byAddress.getOrInsert(key, { key, ip, indexes: [] }).indexes.push(index);
    }
    const unrouted = [...byAddress.values()];
    const outcome = changeVipRoutes(
      this.kernel,
      "add",
      unrouted.map(({ ip }) => ip),
    );
    for (const [number, { key, indexes }] of unrouted.entries()) {
      if (outcome[number] === undefined) state.addresses.set(key, "route", true);
      fail(indexes, outcome[number]);
    }
  }

  #dropRoutes(state: NftablesState, addresses: readonly Ip[]): void {
    const routed = addresses.filter((ip) => state.addresses.has(addressKey(ip), "route"));
    if (routed.length === 0) return;
    for (const error of changeVipRoutes(this.kernel, "delete", routed)) if (error !== undefined) throw error;
    for (const ip of routed) state.addresses.set(addressKey(ip), "route", false);
  }

  #dropAddresses(state: NftablesState, addresses: readonly Ip[]): void {
    this.#dropRoutes(state, addresses);
    const known = addresses.filter((ip) => state.addresses.has(addressKey(ip), "element"));
    this.#changeElements(groupBySet("delete", [known.map(buildAddressElement)]));
    for (const ip of known) state.addresses.set(addressKey(ip), "element", false);
  }

  #trackUnused(state: NftablesState, ip: Ip): void {
    const key = addressKey(ip);
    if (state.addresses.isUsed(key)) this.#unusedAddresses.delete(key);
    else if (!this.#unusedAddresses.has(key)) this.#unusedAddresses.set(key, { ip, since: this.clock.monotonic() });
  }

  /** Removes addresses that have been unused for `LINGER_MS`. */
  #removeExpiredAddresses(): void {
    const state = this.#state;
    const overdue = this.#findExpiredAddresses();
    if (state === undefined || overdue.length === 0) return;
    this.#dropAddresses(state, overdue);
    for (const ip of overdue) this.#unusedAddresses.delete(addressKey(ip));
  }

  #findExpiredAddresses(): Ip[] {
    const last = this.clock.monotonic() - LINGER_MS;
    return [...this.#unusedAddresses.values()].filter(({ since }) => since <= last).map(({ ip }) => ip);
  }
}

function routesMatchState(routes: readonly Ip[], state: NftablesState): boolean {
  return (
    routes.length === state.addresses.countRoutes() &&
    routes.every((ip) => state.addresses.has(addressKey(ip), "route"))
  );
}

function checkChange(change: Change): void {
  if (change.do === "put") checkService(change.service);
}

function changedServiceKey(change: Change): ServiceKey {
  return change.do === "put" ? change.service : change.key;
}

/** Computes a service's element changes. `damagedElements` is set if the service is inconsistent in the kernel. */
function planElements(
  damagedElements: readonly SetElement[] | undefined,
  before: ServiceEntry | undefined,
  after: ServiceEntry | undefined,
): Difference {
  if (before !== undefined && after !== undefined) return diffServices(before, after);
  const elements = (entry: ServiceEntry | undefined): SetElement[] => (entry === undefined ? [] : buildElements(entry));
  return diffElements(damagedElements ?? elements(before), elements(after));
}

/** Splits steps into batches that each fit in one transaction. */
function* splitIntoBatches(steps: Iterable<PlannedStep>): Generator<PlannedStep[]> {
  let batch: PlannedStep[] = [];
  let size = 0;
  for (const step of steps) {
    const stepSize = step.add.length + step.remove.length;
    if (batch.length > 0 && size + stepSize > TRANSACTION_ELEMENTS) {
      yield batch;
      batch = [];
      size = 0;
    }
    batch.push(step);
    size += stepSize;
  }
  if (batch.length > 0) yield batch;
}

function groupBySet(verb: NftElementsChange["do"], lists: readonly (readonly SetElement[])[]): NftElementsChange[] {
  const sets = new Map<string, NftRawElement[]>();
  for (const setElements of lists) {
    for (const { set, element } of setElements) {
      sets.getOrInsert(set, []).push(element);
    }
  }
  return [...sets].map(([set, elements]) => ({ do: verb, set, elements }));
}

function attempt(action: () => void): Error | undefined {
  try {
    action();
    return undefined;
  } catch (error) {
    return error instanceof Error ? error : new Error(String(error));
  }
}
