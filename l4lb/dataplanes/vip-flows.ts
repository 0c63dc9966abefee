import type { Conntrack, Flow, FlowDestination } from "../../kernel/conntrack/conntrack.ts";
import { endFlows, endFlowsAsync } from "../../kernel/packet-path/conntrack/end-flows.ts";
import { formatIp } from "../../lib/address.ts";
import { memoWeak } from "../../lib/collections/memo.ts";
import { backendName, type Service, type ServiceKey } from "../service.ts";

const PROTOCOL = { tcp: 6, udp: 17 } as const;

/** A service whose flows need a scan. */
interface ScannedService {
  readonly key: ServiceKey;
  backends: Service["backends"];
}

/** Only services that have flows need the names. */
const listBackendNames = memoWeak((backends: Service["backends"]) => new Set(backends.map(backendName)));

/** Decides whether to delete a flow of a scanned service. `isListed` is true if it leads to one of `backends`. */
type IsStale = (flow: Flow, isListed: boolean) => boolean;

const isUnlisted: IsStale = (_, isListed) => !isListed;

/** Deletes all conntrack entries for removed services. */
export function deleteFlows(conntrack: Conntrack, services: readonly ServiceKey[]): void {
  endFlows(conntrack, { destinations: services.map(toFlowDestination) });
}

/**
 * Deletes stale conntrack entries in the background. An entry is stale if it points to a removed backend or was created
 * before its service. The flow's next packet is then load balanced again: UDP moves to a current backend, and TCP gets
 * a reset from the new backend.
 */
export class FlowCleanup {
  /** Indexed by `keyOfService`. */
  readonly #pending = new Map<string, ScannedService>();
  #isRequested = false;
  #isRunning = false;
  #problem: Error | undefined;

  constructor(private readonly isStale: IsStale = isUnlisted) {}

  /** The last attempt's error. The affected services stay queued. */
  get problem(): Error | undefined {
    return this.#problem;
  }

  /** Records a service's current backends. If `endsFlows` is set, queues a scan. */
  add(key: ServiceKey, backends: Service["backends"], endsFlows: boolean): void {
    const name = keyOfService(key);
    const pending = this.#pending.get(name);
    if (endsFlows) this.#pending.set(name, { key, backends });
    // A scan in progress must use the latest backends.
    else if (pending !== undefined) pending.backends = backends;
  }

  /** Starts or retries the queued scans. */
  async run(conntrack: Conntrack): Promise<void> {
    this.#isRequested = true;
    if (this.#isRunning) return;
    this.#isRunning = true;
    try {
      while (this.#isRequested) {
        this.#isRequested = false;
        await this.#deleteStaleFlows(conntrack, new Map(this.#pending));
      }
      this.#problem = undefined;
    } catch (error) {
      this.#problem = error instanceof Error ? error : new Error(String(error));
    } finally {
      this.#isRunning = false;
    }
  }

  async #deleteStaleFlows(conntrack: Conntrack, services: ReadonlyMap<string, ScannedService>): Promise<void> {
    const destinations = Array.from(services.values(), ({ key }) => toFlowDestination(key));
    await endFlowsAsync(conntrack, { destinations }, staleFlowFilter(this.#pending, this.isStale));
    for (const [name, service] of services) if (this.#pending.get(name) === service) this.#pending.delete(name);
  }
}

function staleFlowFilter(services: ReadonlyMap<string, ScannedService>, isStale: IsStale): (flow: Flow) => boolean {
  return (flow) => {
    const backends = services.get(keyOfFlow(flow))?.backends;
    if (backends === undefined) return false;
    const backend = backendName({ ip: flow.replySource, port: flow.replySourcePort });
    return isStale(flow, listBackendNames(backends).has(backend));
  };
}

function toFlowDestination({ protocol, ip, port }: ServiceKey): FlowDestination {
  return { protocol: PROTOCOL[protocol], destination: ip, destinationPort: port };
}

/** Returns a key for a flow's original destination address, protocol and port. */
export function keyOfFlow({ protocol, destination, destinationPort }: FlowDestination): string {
  return flowKey(protocol, destination, destinationPort);
}

/** Returns a service's key in the format of `keyOfFlow`. */
export function keyOfService({ protocol, ip, port }: ServiceKey): string {
  return flowKey(PROTOCOL[protocol], ip, port);
}

function flowKey(protocol: number, ip: Flow["destination"], port: number): string {
  return `${protocol} ${formatIp(ip)} ${port}`;
}
