import type { Overlay } from "../../../cluster/networks/cluster.ts";
import type { FactView, ViewDelta } from "../../../facts/view.ts";
import { isSharedPort, type RegisteredTask } from "../../../inventory/task.ts";
import type { Nftables } from "../../../kernel/nft/nftables.ts";
import type { Change, Dataplane } from "../../../l4lb/dataplane.ts";
import { type Service, serviceName } from "../../../l4lb/service.ts";
import { contains, type Prefix, parseIp } from "../../../lib/address.ts";
import type { Cancel } from "../../../lib/clock.ts";
import { BACKEND_CHAIN } from "../../../overlay/encryption/backend-rules.ts";
import { ISOLATION_TABLE } from "../../../overlay/filter-commands.ts";
import { type ServiceEntry, ServiceSets } from "../../../overlay/service-sets.ts";
import { InternalAccess, type InternalAccessOptions } from "./internal.ts";

export interface IsolationServicesOptions extends Pick<InternalAccessOptions, "self" | "onChange"> {
  readonly nftables: Nftables;
  readonly view: Pick<FactView, "snapshot" | "subscribe">;
  /** Returns true once the view has the tasks of all nodes. */
  readonly isComplete: () => boolean;
  /** False if virtual IPs are disabled on this node. */
  readonly hasVips: boolean;
  /** Returns true if the table must send the connections of virtual IPs through the tunnel. */
  readonly requiresEncryption?: () => boolean;
}

/** Fills the service sets of the isolation table from the tasks and the data plane. Idle while there is no table. */
export class IsolationServices {
  readonly sets: ServiceSets;
  readonly internal: InternalAccess;
  readonly #options: IsolationServicesOptions;
  #dataplane: Dataplane | undefined;
  /** The ranges of the isolated overlays. Undefined while there is no table. */
  #ranges: readonly Prefix[] | undefined;
  #unsubscribe: Cancel | undefined;
  /** Set after a read outside a reconciliation pass, which can hide drift from the data plane's own check. */
  #needsPass = false;

  constructor(options: IsolationServicesOptions) {
    this.#options = options;
    this.sets = new ServiceSets(options.nftables, { start: (each) => this.#start(each), stop: () => this.stop() });
    this.internal = new InternalAccess({ ...options, sets: this.sets });
  }

  /**
   * Wraps a data plane so that the table lists each service for as long as the kernel has it. The rules take any other
   * translation for a published port, which is open to all networks.
   */
  follow(dataplane: Dataplane): Dataplane {
    this.#dataplane = dataplane;
    const { isQuiet } = dataplane;
    return {
      kind: dataplane.kind,
      prepare: () => dataplane.prepare(),
      read: (expected) => {
        this.#needsPass = false;
        return this.#readServices(dataplane, expected);
      },
      ...(isQuiet && { isQuiet: () => !this.#needsPass && isQuiet.call(dataplane) }),
      workAhead: () => dataplane.workAhead?.(),
      apply: (changes) => (this.#ranges !== undefined ? this.#apply(dataplane, changes) : dataplane.apply(changes)),
      counters: () => dataplane.counters(),
      remove: () => dataplane.remove(),
      close: () => {
        this.#dataplane = undefined;
        dataplane.close();
      },
    };
  }

  admitsServices(): boolean {
    const { requiresEncryption, nftables } = this.#options;
    return !requiresEncryption?.() || nftables.chains("inet", ISOLATION_TABLE)?.includes(BACKEND_CHAIN) === true;
  }

  /** Stops sharing the services of the previous run that the complete view does not confirm. */
  settle(): void {
    if (this.#ranges === undefined || !this.#options.isComplete()) return;
    for (const kind of ["shared", "offered", "related", "routed", "confined"] as const)
      this.sets.releaseInherited(kind);
    this.sets.commit();
  }

  stop(): void {
    this.internal.stop();
    this.#stopSharing();
  }

  #stopSharing(): void {
    this.#unsubscribe?.();
    this.#unsubscribe = undefined;
    this.#ranges = undefined;
  }

  #start(overlays: readonly Overlay[]): void {
    const { view, hasVips } = this.#options;
    this.internal.follow(overlays);
    const ranges = overlays
      .flatMap(({ isolated, v4, v6 }) => (isolated ? [v4, v6] : []))
      .flatMap((range) => range?.subnet ?? []);
    if (Bun.deepEquals(ranges, this.#ranges)) return;
    this.#stopSharing();
    this.#ranges = ranges;
    this.sets.removeOwners("task ");
    if (ranges.length > 0) {
      for (const [key, fact] of view.snapshot().inventory.registrations) this.#putTask(key, fact);
      this.#unsubscribe = view.subscribe((delta) => this.#changeTasks(delta));
    }
    this.settle();
    if (!hasVips) this.#putServices([]);
    else if (this.#dataplane !== undefined) this.#loadServices(this.#dataplane);
  }

  #loadServices(dataplane: Dataplane): void {
    this.#needsPass = true;
    try {
      this.#readServices(dataplane);
    } catch {
      // Isolation must not wait for a broken data plane. The virtual IP reconciler reports the error.
    }
  }

  #readServices(dataplane: Dataplane, expected?: Iterable<Service>): Service[] {
    const services = dataplane.read(expected);
    if (this.#ranges !== undefined) this.#putServices(services);
    return services;
  }

  #putServices(services: readonly Service[]): void {
    this.sets.releaseInherited("vips");
    this.sets.releaseInherited("direct");
    this.sets.removeOwners("service ");
    for (const service of services) this.#putService(service);
    this.sets.commit();
  }

  #putService(service: Service): void {
    const { ip, protocol, port, backends } = service;
    const direct = this.#dataplane?.kind === "socket" ? backends : [];
    this.sets.put(`service ${serviceName(service)}`, [
      { kind: "vips", ip, protocol, port },
      ...direct.map((backend): ServiceEntry => ({ kind: "direct", ip: backend.ip, protocol, port: backend.port })),
    ]);
  }

  #apply(dataplane: Dataplane, changes: readonly Change[]): (Error | undefined)[] {
    for (const change of changes) if (change.do === "put") this.#putService(change.service);
    this.sets.commit();
    const errors = dataplane.apply(changes);
    for (const [index, change] of changes.entries()) {
      if (change.do === "put") this.#putService(change.service);
      else if (errors[index] === undefined) this.sets.put(`service ${serviceName(change.key)}`, []);
    }
    this.sets.commit();
    return errors;
  }

  #changeTasks({ registrations: tasks }: ViewDelta): void {
    for (const { key } of tasks.removed) this.sets.put(`task ${key}`, []);
    for (const { key, value } of tasks.added) this.#putTask(key, value);
    for (const { key, after } of tasks.changed) this.#putTask(key, after);
    this.sets.commit();
  }

  #putTask(key: string, { body: { ports, addresses, state } }: RegisteredTask): void {
    const shared = state === "terminal" ? [] : ports.filter(isSharedPort);
    const entries = shared.flatMap(({ protocol, container: port }) =>
      addresses.flatMap(({ address }): ServiceEntry[] => {
        const ip = parseIp(address);
        const isIsolated = this.#ranges?.some((range) => contains(range, ip)) === true;
        return isIsolated && port !== undefined ? [{ kind: "shared", ip, protocol, port }] : [];
      }),
    );
    this.sets.put(`task ${key}`, entries);
  }
}
