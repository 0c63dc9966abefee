import { release } from "node:os";
import type { Host } from "../../agent/cleanup/host.ts";
import type { ManagedResource } from "../../agent/cleanup/resource.ts";
import type { FeatureContext } from "../../agent/feature.ts";
import { vipRanges } from "../../cluster/networks/vip-pools.ts";
import type { Kernel, Route } from "../../kernel/kernel.ts";
import { formatIp, type Ip } from "../../lib/address.ts";
import type { Cancel } from "../../lib/clock.ts";
import { Deferred } from "../../lib/deferred.ts";
import { messageOf } from "../../lib/error.ts";
import { every } from "../../lib/every.ts";
import { isReleaseAtLeast } from "../../lib/kernel-release.ts";
import { memoLast, memoUntilChange } from "../../lib/memo.ts";
import { REST_MS } from "../../lib/rest.ts";
import { runSteps } from "../../lib/steps.ts";
import { PORT_RULES_SINCE } from "../dataplanes/ipvs-port-rules.ts";
import { FENCE_TABLE, LINGER_MS, readVipRoutes, removeVipDevice } from "../dataplanes/vip-device.ts";
import { applyFence, type FenceScope, isLiteralRoute, NO_FENCE, planFence, readFence } from "../fence.ts";
import { NamedAddresses } from "../named-addresses.ts";
import type { VipRow } from "../row.ts";
import { UsedDataplanes } from "../used-dataplanes.ts";
import type { Vips } from "../vips.ts";
import { NamedAddressesFile } from "./named-addresses-file.ts";

const OPERATION = "route untranslated packets to virtual IPs away from the underlay";
const DRIFT_CHECK_MS = 2000;
/** Each pass reads all services, so it covers a burst of new ones. */
const BATCH_DELAY_MS = 200;
/** Without a fence, no packet depends on the pass. */
const UNFENCED_BATCH_DELAY_MS = 5000;

type FenceHost = Pick<Host, "config" | "kernel" | "files">;

export interface FenceOptions extends FenceHost, Pick<FeatureContext, "clock" | "retries"> {
  readonly isEncryptionRequired: () => boolean;
  /** Returns undefined while no data plane is available. */
  readonly vips: () => Pick<Vips, "servedTables" | "dataplane" | "isSettled"> | undefined;
}

/** Keeps the fence of ../fence.ts in sync with the services while encryption is required. */
export class FenceReconciler {
  readonly #options: FenceOptions;
  readonly #pending = new Deferred(() => (this.#isRequired ? this.reconcile() : this.#trackAddresses()));
  readonly #applyAfterChange: (changes: number, isRequired: boolean, isSettled: boolean) => void;
  /** Counts the reasons for a pass that the kernel does not announce. */
  #changes = 0;
  /** When to remove each object that no service needs, in monotonic time. */
  #expiries = new Map<string, number>();
  readonly #named = new NamedAddresses();
  /** Undefined until the services are settled. Before that, every saved address would count as unused. */
  #file: NamedAddressesFile | undefined;
  /** Undefined at first, because the previous run may have left a fence. */
  #isRequired: boolean | undefined;
  #cancelChecks: Cancel | undefined;

  constructor(options: FenceOptions) {
    this.#options = options;
    this.#applyAfterChange = memoUntilChange(options.kernel, (_: number, isRequired: boolean, isSettled: boolean) =>
      isRequired ? this.#raise(isSettled) : removeFence(options),
    );
  }

  followMode(): void {
    if (this.#options.isEncryptionRequired() !== this.#isRequired) this.reconcile();
  }

  /** Call this after a service was added or removed. */
  noteServices(added: readonly VipRow[] = []): void {
    for (const row of added) this.#named.add(row);
    this.#changes++;
    this.#pending.request(this.#options.clock, this.#isRequired ? BATCH_DELAY_MS : UNFENCED_BATCH_DELAY_MS);
  }

  /** Does not throw. A failure is reported and retried. */
  reconcile(): void {
    const { clock, retries, vips, isEncryptionRequired } = this.#options;
    const isRequired = isEncryptionRequired();
    this.#isRequired = isRequired;
    this.#pending.cancel();
    const isSettled = vips()?.isSettled === true;
    const now = clock.monotonic();
    if (this.#expiries.values().some((expiry) => expiry <= now)) this.#changes++;
    try {
      this.#applyAfterChange(this.#changes, isRequired, isSettled);
      retries.note(OPERATION, undefined);
      if (!isRequired) {
        this.#cancelTimers();
        this.#trackAddresses();
        return;
      }
    } catch (error) {
      retries.note(OPERATION, messageOf(error), isRequired ? "a firewall reload can expose their contents" : undefined);
    }
    this.#cancelChecks ??= every(clock, [DRIFT_CHECK_MS, REST_MS], () => this.reconcile());
  }

  /** Leaves the fence in the kernel. */
  stop(): void {
    this.#cancelTimers();
    this.#saveAddresses();
  }

  #cancelTimers(): void {
    this.#expiries.clear();
    this.#pending.cancel();
    this.#cancelChecks?.();
    this.#cancelChecks = undefined;
  }

  /** Runs in every mode, because a name can lose its last task before encryption becomes required. */
  #trackAddresses(): { readonly rows: readonly VipRow[] } & Pick<FenceScope, "pools" | "unused"> {
    const vips = this.#options.vips();
    const tables = vips?.servedTables() ?? [];
    const rows = tables.flatMap((table) => [...table.rows]);
    const pools = tables.flatMap(vipRanges);
    if (vips?.isSettled && this.#file === undefined) this.#restoreAddresses();
    const unused = this.#named.update(rows, pools);
    this.#saveAddresses();
    return { rows, pools, unused };
  }

  #restoreAddresses(): void {
    // Without a fence, nothing marks the literal addresses among the data plane's routes.
    const routed = this.#isRequired ? readNamedAddresses(this.#options.kernel) : [];
    this.#file = new NamedAddressesFile(this.#options);
    this.#named.restore([...this.#file.read(), ...routed]);
  }

  #saveAddresses(): void {
    void this.#options.retries.attempt("save the addresses of virtual IP names", () =>
      this.#file?.write(this.#named.list()),
    );
  }

  /** Until the services are settled, the previous run's fence may cover some that this run does not know yet. */
  #raise(isSettled: boolean): void {
    const { kernel, clock } = this.#options;
    const vips = this.#options.vips();
    if (vips === undefined) return;
    const { rows, pools, unused } = this.#trackAddresses();
    const fence = planFence(rows, {
      pools,
      unused,
      // IPVS deletes an address with its last service, before the next pass of the fence.
      coversNames: vips.dataplane.kind !== "nftables",
      coversPorts: isReleaseAtLeast(release(), PORT_RULES_SINCE),
    });
    const now = clock.monotonic();
    const expiries = new Map<string, number>();
    const readRouted = memoLast(() => new Set(runSteps(readVipRoutes(kernel)).map(formatIp)));
    // The mark must outlast the data plane's route, or the next run would mistake the address for a name's.
    const isNeededMark = (route: Route): boolean =>
      isLiteralRoute(route) && !this.#named.has(route.dst.ip) && readRouted().has(formatIp(route.dst.ip));
    const hasChanged = applyFence(kernel, fence, (id, route) => {
      if (!isSettled) return false;
      let expiry = this.#expiries.get(id) ?? now + LINGER_MS;
      if (expiry <= now && route !== undefined && isNeededMark(route)) expiry = now + DRIFT_CHECK_MS;
      if (expiry > now) expiries.set(id, expiry);
      return expiry <= now;
    });
    this.#expiries = expiries;
    if (hasChanged && fence.routes.length === 0) releaseDevice(this.#options);
  }
}

/** Finds the addresses that the previous run did not save, because it was an older release or its disk was full. */
function readNamedAddresses(kernel: Kernel): Ip[] {
  const { routes } = readFence(kernel);
  const literal = new Set(routes.filter(isLiteralRoute).map(({ dst }) => formatIp(dst.ip)));
  const routed = [...routes.map(({ dst }) => dst.ip), ...runSteps(readVipRoutes(kernel))];
  return routed.filter((ip) => !literal.has(formatIp(ip)));
}

export function fenceResources(host: FenceHost): ManagedResource[] {
  const { routes, rules } = readFence(host.kernel);
  if (routes.length + rules.length === 0) return [];
  return [{ since: "0.4.0", what: `routing table ${FENCE_TABLE} and its rules`, remove: () => removeFence(host) }];
}

export function removeFence(host: FenceHost): void {
  if (applyFence(host.kernel, NO_FENCE, () => true)) releaseDevice(host);
}

/** The data planes other than `socket` need the device too, and remove it themselves. */
function releaseDevice({ config, kernel, files }: FenceHost): void {
  if (new UsedDataplanes(files, config.state_dir).others("socket").length === 0) removeVipDevice(kernel);
}
