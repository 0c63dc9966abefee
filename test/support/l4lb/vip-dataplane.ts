import type { BackendCounters, Change, Dataplane, PrepareResult, ServiceCounters } from "../../../l4lb/dataplane.ts";
import { backendName, type Service, serviceName } from "../../../l4lb/service.ts";
import { NetError } from "../../../lib/error.ts";

/** An in-memory data plane with test controls. */
export class MemoryDataplane implements Dataplane {
  readonly kind = "nftables";
  readonly services = new Map<string, Service>();
  /** A description of each requested change. */
  readonly log: string[] = [];
  /** Number of full reads. */
  reads = 0;
  hasTable = false;
  isRemoved = false;
  /** Whether the data plane reports that its state is unchanged. */
  quiet = false;
  /** Services whose changes are rejected. */
  readonly refuses = new Set<string>();

  onChange: (what: string) => void = () => {};
  onRead: () => void = () => {};

  /** Inserts a service as if a previous agent or another program had created it. */
  hold(service: Service): void {
    this.services.set(serviceName(service), service);
  }

  prepare(): PrepareResult {
    if (this.hasTable) return { created: [] };
    this.hasTable = true;
    return { created: ["table"] };
  }

  read(): Service[] {
    this.reads += 1;
    this.onRead();
    return [...this.services.values()];
  }

  isQuiet(): boolean {
    return this.quiet;
  }

  apply(changes: readonly Change[]): (Error | undefined)[] {
    return changes.map((change) => {
      const name = serviceName(change.do === "put" ? change.service : change.key);
      this.log.push(`${change.do} ${name}`);
      this.onChange(`${change.do} ${name}`);
      if (this.refuses.has(name))
        return new NetError("kernel", { tried: `${change.do} ${name}`, reason: "no", errno: "EBUSY" });
      if (change.do === "put") this.services.set(name, change.service);
      else this.services.delete(name);
      return undefined;
    });
  }

  async counters(): Promise<ServiceCounters[]> {
    return [...this.services.values()].map((service) => ({
      key: service,
      backends: service.backends.map(({ ip, port }): BackendCounters => ({ ip, port, active: 1, total: 2 })),
    }));
  }

  remove(): void {
    this.services.clear();
    this.hasTable = false;
    this.isRemoved = true;
  }

  close(): void {}

  /** Services with their backends and weights, sorted. */
  content(): string[] {
    return [...this.services.values()]
      .map(
        (service) =>
          `${serviceName(service)} → ${service.backends.map((each) => `${backendName(each)}*${each.weight}`).join(" ")}`,
      )
      .sort();
  }
}
