import type { IpvsDestinationState, IpvsOperation, IpvsServiceState } from "../../kernel/ipvs/ipvs.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import type { LedgerStore } from "../../kernel/packet-path/drift/chain-ledger.ts";
import { formatIp, type Ip } from "../../lib/address.ts";
import { catchNetError, hasErrno, NetError } from "../../lib/error.ts";
import { isReleaseAtLeast } from "../../lib/host/kernel-release.ts";
import { mapSliced } from "../../lib/scheduling/time-slice.ts";
import type { Files } from "../../lib/storage/files.ts";
import type { BackendCounters, Change, Dataplane, IsExclusive, PrepareResult, ServiceCounters } from "../dataplane.ts";
import { compareBackends, type Service, type ServiceKey, serviceName } from "../service.ts";
import { checkService } from "./check-service.ts";
import { IpvsAddresses } from "./ipvs-addresses.ts";
import { createIpvsFirewall, type IpvsFirewall, NO_FIREWALL } from "./ipvs-firewall.ts";
import { MirroredIpvsDataplane } from "./ipvs-mirrored.ts";
import { IpvsNamespaces } from "./ipvs-namespaces.ts";
import { IpvsPortRules, PORT_RULES_SINCE } from "./ipvs-port-rules.ts";
import {
  FALLBACK_SCHEDULER,
  isMarked,
  MAX_BACKENDS_BY_SCHEDULER,
  planOperations,
  readService,
  toIpvsKey,
  toServiceKey,
  withOwnershipMark,
} from "./ipvs-service.ts";
import { IpvsSets } from "./ipvs-sets.ts";
import { getRequiredSysctls } from "./ipvs-settings.ts";
import { IpvsUdpCleanup } from "./ipvs-udp-cleanup.ts";

export interface IpvsOptions {
  /** The kernel release, as printed by `uname -r`. Some sysctls depend on it. */
  readonly release: string;
  /**
   * Returns a number in [0, 1) to vary the backend order. IPVS breaks ties in favor of the last backend added, so a
   * fixed order would favor the same backend on every node and for every service.
   */
  readonly random: () => number;
  /** Ignored in the DC/OS mode and before Linux 4.17, where a virtual IP takes its whole address. */
  readonly isExclusive?: IsExclusive | undefined;
  /** The directory in which the `dcos-l4lb` CNI plugin registers containers that need a copy of the virtual IPs. */
  readonly namespaces?: { readonly files: Pick<Files, "list" | "read">; readonly directory: string };
  readonly ledgers?: LedgerStore | undefined;
  /** Selects the DC/OS mode, in which iptables rules replace the nftables table. The caller maintains those rules. */
  readonly dcos?: {
    readonly hasSets: boolean;
    /** Receives the current IP set error, or undefined if the sets are in sync. */
    readonly onSetProblem: (problem: string | undefined) => void;
  };
}

/** Opens the IPVS data plane in the namespace of `kernel`, which the caller must close. See README.md. */
export function openIpvsDataplane(kernel: Kernel, options: IpvsOptions): Dataplane {
  const { namespaces } = options;
  const own = new IpvsDataplane(kernel, options, false);
  if (namespaces === undefined) return own;
  const open = (inner: Kernel) => new IpvsDataplane(inner, options, true);
  const waitsForDevice = options.dcos !== undefined;
  return new MirroredIpvsDataplane(own, new IpvsNamespaces({ kernel, ...namespaces, open, waitsForDevice }));
}

/** A change in progress. */
interface PendingChange {
  readonly change: Change;
  readonly key: ServiceKey;
  steps: readonly IpvsOperation[];
  /** The first unrecoverable error. */
  error: Error | undefined;
}

class IpvsDataplane implements Dataplane {
  readonly kind = "ipvs";
  readonly #addresses: IpvsAddresses;
  /** Undefined if every virtual IP takes its whole address. */
  readonly #portRules: IpvsPortRules | undefined;
  readonly #firewall: IpvsFirewall;
  readonly #sets: IpvsSets | undefined;
  /** The names of managed services. Undefined before the first read. */
  #managedNames: Set<string> | undefined;

  constructor(
    private readonly kernel: Kernel,
    private readonly options: IpvsOptions,
    isContainer: boolean,
  ) {
    this.#addresses = new IpvsAddresses(kernel);
    const { dcos } = options;
    const hasPortRules = dcos === undefined && isReleaseAtLeast(options.release, PORT_RULES_SINCE);
    this.#portRules = hasPortRules
      ? new IpvsPortRules(kernel, (family) => this.#addresses.sourceOf(family))
      : undefined;
    this.#firewall = isContainer || dcos !== undefined ? NO_FIREWALL : createIpvsFirewall(kernel, options.ledgers);
    this.#sets = !isContainer && dcos?.hasSets === true ? new IpvsSets(kernel, dcos.onSetProblem) : undefined;
  }

  prepare(): PrepareResult {
    this.#addresses.load();
    const inherited = this.#adoptDcosServices();
    const own = this.#readManagedServices();
    // The sysctls exist only after the IPVS module is loaded. Listing the services above has loaded the module.
    const created = [...this.#applySysctls(), ...inherited];
    created.push(...(this.#sets?.prepare(own.map(({ key }) => key)) ?? []));
    const shared = own.map(({ key }) => key).filter((key) => this.#isShared(key));
    created.push(...this.#addresses.prepare(unique(own.flatMap(({ key }) => (this.#isShared(key) ? [] : key.ip)))));
    created.push(...this.#firewall.prepare(unique([...this.#addresses.all(), ...shared.map(({ ip }) => ip)])));
    const idle = shared.filter(
      (key) => this.#needsRefusal(key) && isIdle(this.kernel.ipvs.destinations(toIpvsKey(key))),
    );
    created.push(...this.#firewall.reconcileRefusals(idle));
    created.push(...(this.#portRules?.reconcile(shared) ?? []));
    const { unavailableReason } = this.#firewall;
    return unavailableReason === undefined
      ? { created }
      : { created, missingFeatures: [`masquerading: ${unavailableReason}`] };
  }

  read(): Service[] {
    return this.#readManagedServices().map(({ key, state }) => this.#readService(key, state));
  }

  apply(changes: readonly Change[]): (Error | undefined)[] {
    const own = this.#loadManagedNames();
    const pendingChanges = changes.map((change): PendingChange => {
      const key = change.do === "put" ? change.service : change.key;
      const error = validateChange(change);
      if (error !== undefined) return { change, key, steps: [], error };
      return { change, key, steps: this.#planSteps(change, own), error: checkSchedulerLimit(change) };
    });
    const udpCleanup = new IpvsUdpCleanup(
      this.kernel,
      pendingChanges.flatMap(({ steps }) => steps),
    );
    const toReplan = this.#attempt(pendingChanges, needsReplan);
    if (toReplan.length > 0) {
      this.#replan(toReplan);
      this.#attempt(toReplan, () => false);
    }
    void udpCleanup.deleteFlows();
    for (const { change, key, error } of pendingChanges) {
      if (change.do === "delete" && error === undefined) own.delete(serviceName(key));
      if (change.do === "put" && !isConflict(error)) own.add(serviceName(key));
    }
    const keys = pendingChanges.map(({ key }) => key);
    this.#sets?.add(keys.filter((key) => own.has(serviceName(key))));
    this.#sets?.delete(keys.filter((key) => !own.has(serviceName(key))));
    this.#addLocalAddresses(pendingChanges.filter(({ key }) => !this.#isShared(key)));
    this.#changePortRules(pendingChanges.filter(({ key }) => this.#isShared(key)));
    this.#changeRefusals(pendingChanges.filter(({ key }) => this.#needsRefusal(key)));
    return pendingChanges.map(({ error }) => error);
  }

  async counters(): Promise<ServiceCounters[]> {
    return mapSliced(this.#readManagedServices(), ({ key }) => {
      const destinations = this.kernel.ipvs.destinations(toIpvsKey(key)).sort(compareBackends);
      return { key, backends: destinations.map((each) => toBackendCounters(key, each)) };
    });
  }

  remove(): void {
    const deletions = this.#readManagedServices().map(
      ({ key }) => ({ do: "service.delete", service: toIpvsKey(key) }) as const,
    );
    const outcome = this.kernel.ipvs.attempt(deletions);
    this.#portRules?.reconcile([]);
    this.#addresses.remove();
    this.#firewall.remove();
    this.#sets?.prepare([]);
    this.#managedNames = undefined;
    for (const error of outcome) if (error !== undefined && !hasErrno(error, "ESRCH")) throw error;
  }

  close(): void {
    this.#sets?.close();
    this.#managedNames = undefined;
  }

  /** Returns true if the service must leave the other ports of its address alone. */
  #isShared({ ip }: ServiceKey): boolean {
    return this.#portRules !== undefined && this.options.isExclusive?.(ip) === false;
  }

  /** Returns true if IPVS cannot send the error for a service without active backends. */
  #needsRefusal(key: ServiceKey): boolean {
    return key.ip.family === 4 && this.#isShared(key);
  }

  #changeRefusals(pendingChanges: readonly PendingChange[]): void {
    const add: ServiceKey[] = [];
    const remove: ServiceKey[] = [];
    for (const { change, key, error } of pendingChanges) {
      if (isConflict(error)) continue;
      if (change.do === "put" && isIdle(change.service.backends)) add.push(key);
      else if (change.do === "delete" || change.before === undefined || isIdle(change.before.backends))
        remove.push(key);
    }
    const failure = catchNetError(() => this.#firewall.changeRefusals(add, remove));
    if (failure instanceof NetError) for (const pending of pendingChanges) pending.error ??= failure;
  }

  /** Call after creating the services, for the same reason as `#addLocalAddresses`. */
  #changePortRules(pendingChanges: readonly PendingChange[]): void {
    const isNew = ({ change, error }: PendingChange) =>
      change.do === "put" && change.before === undefined && !isConflict(error);
    const added = pendingChanges.filter(isNew);
    const deleted = pendingChanges.filter(({ change, error }) => change.do === "delete" && error === undefined);
    const failure = catchNetError(() => this.#firewall.change(unique(added.map(({ key }) => key.ip))));
    if (failure instanceof NetError) for (const pending of added) pending.error ??= failure;
    for (const [verb, group] of [["add", added] as const, ["delete", deleted] as const]) {
      const outcome = this.#portRules?.[verb](group.map(({ key }) => key));
      for (const [index, pending] of group.entries()) pending.error ??= outcome?.[index];
    }
  }

  #loadManagedNames(): Set<string> {
    if (this.#managedNames === undefined) {
      this.#addresses.load();
      this.#readManagedServices();
    }
    return this.#managedNames ?? new Set();
  }

  /** Reads the services that have the ownership mark, plus managed services whose mark another program cleared. */
  #readManagedServices(): KernelService[] {
    const found = this.kernel.ipvs.services().flatMap((state) => {
      const key = toServiceKey(state);
      if (key === undefined) return [];
      return isMarked(state) || this.#managedNames?.has(serviceName(key)) === true ? [{ key, state }] : [];
    });
    this.#managedNames = new Set(found.map(({ key }) => serviceName(key)));
    return found;
  }

  #readService(key: ServiceKey, state: IpvsServiceState): Service {
    return readService(key, state, this.kernel.ipvs.destinations(toIpvsKey(key)));
  }

  /**
   * Adopts the services that DC/OS left in the kernel by adding the ownership mark. Their routes identify these
   * services.
   */
  #adoptDcosServices(): string[] {
    if (!this.#addresses.hasInherited()) return [];
    const inherited = this.kernel.ipvs.services().flatMap((state) => {
      const key = toServiceKey(state);
      return key !== undefined && !isMarked(state) && this.#addresses.isInherited(key.ip) ? [{ key, state }] : [];
    });
    throwFirst(
      this.kernel.ipvs.attempt(
        inherited.map(({ state }) => ({ do: "service.set", service: withOwnershipMark(state) })),
      ),
    );
    return inherited.map(({ key }) => `mark of virtual service ${serviceName(key)}`);
  }

  #applySysctls(): string[] {
    const { release, dcos } = this.options;
    return getRequiredSysctls(release, dcos !== undefined).flatMap(({ path, value }) => {
      const present = this.kernel.sysctl(path);
      if (present === undefined || present === value) return [];
      this.kernel.setSysctl(path, value);
      return [`setting ${path.replaceAll("/", ".")} = ${value}`];
    });
  }

  /** Returns the IPVS operations for one change. Never deletes an unmanaged service. */
  #planSteps(change: Change, own: ReadonlySet<string>): IpvsOperation[] {
    if (change.do === "put") {
      const { service } = change;
      const wanted =
        checkSchedulerLimit(change) === undefined ? service : { ...service, scheduler: FALLBACK_SCHEDULER };
      return planOperations(wanted, change.before, this.options.random);
    }
    return own.has(serviceName(change.key)) ? [{ do: "service.delete", service: toIpvsKey(change.key) }] : [];
  }

  /** Sends all steps and records errors. Returns the changes that failed with a retryable error. */
  #attempt(pendingChanges: readonly PendingChange[], isRetryable: (error: Error) => boolean): PendingChange[] {
    const steps = pendingChanges.flatMap((pending) => pending.steps.map((step) => ({ task: pending, step })));
    const outcome = this.kernel.ipvs.attempt(steps.map(({ step }) => step));
    const retries = new Set<PendingChange>();
    for (const [index, { task: pending, step }] of steps.entries()) {
      const error = outcome[index];
      if (error === undefined || (step.do === "service.delete" && hasErrno(error, "ESRCH"))) continue;
      if (step.do.startsWith("service.") && hasErrno(error, "ENOENT"))
        pending.error ??= missingSchedulerError(pending, error);
      if (isRetryable(error)) retries.add(pending);
      else pending.error ??= error;
    }
    return [...retries];
  }

  /** Replans changes from the actual kernel state after the cached state proved stale. */
  #replan(pendingChanges: readonly PendingChange[]): void {
    const states = new Map(
      this.kernel.ipvs.services().flatMap((state) => {
        const key = toServiceKey(state);
        return key === undefined ? [] : [[serviceName(key), { key, state }] as const];
      }),
    );
    for (const pending of pendingChanges) {
      const { change } = pending;
      if (change.do === "delete") continue;
      const found = states.get(serviceName(pending.key));
      const foreign =
        found !== undefined && !isMarked(found.state) && !this.#managedNames?.has(serviceName(pending.key));
      if (foreign) pending.error = conflictError(pending.key);
      const wanted =
        pending.error === undefined ? change.service : { ...change.service, scheduler: FALLBACK_SCHEDULER };
      pending.steps = foreign
        ? []
        : planOperations(wanted, found && this.#readService(found.key, found.state), this.options.random);
    }
  }

  /**
   * Makes new service addresses local. Call this after creating the services. Otherwise, a host process could accept
   * connections to the new address.
   */
  #addLocalAddresses(pendingChanges: readonly PendingChange[]): void {
    const put = pendingChanges.filter(({ change, error }) => change.do === "put" && !isConflict(error));
    const added = unique(put.map(({ key }) => key.ip)).filter((ip) => !this.#addresses.has(ip));
    if (added.length === 0) return;
    const refusals = new Map<string, Error>();
    const failure = catchNetError(() => this.#firewall.change(added));
    if (failure instanceof NetError) for (const ip of added) refusals.set(formatIp(ip), failure);
    for (const [index, error] of this.#addresses.add(added).entries()) {
      const ip = added[index];
      if (error !== undefined && ip !== undefined) refusals.set(formatIp(ip), error);
    }
    for (const pending of put) pending.error ??= refusals.get(formatIp(pending.key.ip));
  }
}

function isIdle(backends: readonly { readonly weight: number }[]): boolean {
  return backends.every(({ weight }) => weight === 0);
}

function validateChange(change: Change): Error | undefined {
  const failure = change.do === "put" && catchNetError(() => checkService(change.service));
  return failure instanceof NetError ? failure : undefined;
}

/** Returns an error if the service exceeds its scheduler's backend limit. */
function checkSchedulerLimit(change: Change): Error | undefined {
  if (change.do === "delete") return undefined;
  const { scheduler, backends } = change.service;
  const max = MAX_BACKENDS_BY_SCHEDULER[scheduler] ?? backends.length;
  if (backends.length <= max) return undefined;
  return new NetError("unsupported", {
    tried: `use scheduler ${scheduler} for ${serviceName(change.service)}`,
    reason: `${backends.length} backends exceed the IPVS scheduler's limit of ${max}, so ${FALLBACK_SCHEDULER} is used`,
    remedy: "choose another scheduler",
  });
}

/** IPVS counts closing TCP connections and all UDP flows as inactive. */
function toBackendCounters({ protocol }: ServiceKey, destination: IpvsDestinationState): BackendCounters {
  const { ip, port, active, inactive, counters } = destination;
  const { connections, bytesIn, bytesOut } = counters;
  return { ip, port, active: protocol === "tcp" ? active : active + inactive, total: connections, bytesIn, bytesOut };
}

interface KernelService {
  readonly key: ServiceKey;
  readonly state: IpvsServiceState;
}

/** Returns true if the error indicates stale cached state or a missing scheduler. */
function needsReplan(error: Error): boolean {
  return ["EEXIST", "ESRCH", "ENOENT"].some((errno) => hasErrno(error, errno));
}

function missingSchedulerError({ change, key }: PendingChange, cause: Error): NetError {
  const wanted = change.do === "put" ? change.service.scheduler : FALLBACK_SCHEDULER;
  return new NetError("unsupported", {
    tried: `use scheduler ${wanted} for ${serviceName(key)}`,
    reason: `the kernel has no such scheduler, so ${FALLBACK_SCHEDULER} is used`,
    remedy: `load the scheduler's kernel module (modprobe ip_vs_${wanted === "rr" ? "wrr" : wanted})`,
    errno: "ENOENT",
    cause,
  });
}

function conflictError(key: ServiceKey): NetError {
  return new NetError("conflict", {
    tried: `add virtual service ${serviceName(key)}`,
    reason: "another program owns an IPVS service with this address and port",
    remedy: "remove that service (ipvsadm --delete-service), or give the virtual IP another address or port",
  });
}

function isConflict(error: Error | undefined): boolean {
  return error instanceof NetError && error.code === "conflict";
}

function unique(addresses: readonly Ip[]): Ip[] {
  return [...new Map(addresses.map((ip) => [formatIp(ip), ip])).values()];
}

function throwFirst(outcome: readonly (Error | undefined)[]): void {
  for (const error of outcome) if (error !== undefined) throw error;
}
