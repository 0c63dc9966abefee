import type { Conntrack, Flow, FlowDestination } from "../../kernel/conntrack.ts";
import { type Family, formatIp } from "../../lib/address.ts";
import { backendName, type Service, type ServiceKey } from "../service.ts";

const PROTOCOL = { tcp: 6, udp: 17 } as const;

/**
 * Maximum number of services for which conntrack is queried individually. Above this limit, one unfiltered dump is
 * used. A filtered query takes a few milliseconds, whereas a dump takes a few milliseconds per thousand flows.
 */
const MAX_FILTERED_QUERIES = 4;

/** The backends (`backendName`) whose flows are kept, by service (`keyOfService`). */
type AllowedBackends = Map<string, ReadonlySet<string>>;

/** Deletes all conntrack entries for removed services. */
export function deleteFlows(conntrack: Conntrack, services: readonly ServiceKey[]): void {
  const isStale = staleFlowFilter(new Map(services.map((service) => [keyOfService(service), new Set()])));
  for (const { family, only } of planScans(services)) conntrack.delete(family, isStale, only);
}

/**
 * Deletes stale conntrack entries in the background. An entry is stale if it points to a removed backend or was created
 * before its service. The flow's next packet is then load balanced again: UDP moves to a current backend, and TCP gets
 * a reset from the new backend.
 */
export class FlowCleanup {
  readonly #allowed: AllowedBackends = new Map();
  /** Services whose flows still need a scan. */
  readonly #pending = new Map<string, ServiceKey>();
  #isRunning = false;
  #problem: Error | undefined;

  /** The last attempt's error. The affected services stay queued. */
  get problem(): Error | undefined {
    return this.#problem;
  }

  /** Records a service's current backends. If `endsFlows` is set, queues a scan. */
  add(key: ServiceKey, backends: Service["backends"], endsFlows: boolean): void {
    const name = keyOfService(key);
    // A scan in progress must use the latest backends.
    if (endsFlows || this.#pending.has(name)) this.#allowed.set(name, new Set(backends.map(backendName)));
    if (endsFlows) this.#pending.set(name, { protocol: key.protocol, ip: key.ip, port: key.port });
  }

  /** Starts or retries the queued scans. */
  async run(conntrack: Conntrack): Promise<void> {
    if (this.#isRunning) return;
    this.#isRunning = true;
    try {
      while (this.#pending.size > 0) await this.#deleteStaleFlows(conntrack, new Map(this.#pending));
      this.#problem = undefined;
    } catch (error) {
      this.#problem = error instanceof Error ? error : new Error(String(error));
    } finally {
      this.#isRunning = false;
    }
  }

  async #deleteStaleFlows(conntrack: Conntrack, services: ReadonlyMap<string, ServiceKey>): Promise<void> {
    for (const { family, only } of planScans([...services.values()])) {
      await conntrack.deleteAsync(family, staleFlowFilter(this.#allowed), only);
    }
    for (const [name, key] of services) {
      if (this.#pending.get(name) !== key) continue;
      this.#pending.delete(name);
      this.#allowed.delete(name);
    }
  }
}

function planScans(services: readonly ServiceKey[]): { readonly family: Family; readonly only?: FlowDestination }[] {
  return ([4, 6] as const).flatMap((family) => {
    const familyServices = services.filter(({ ip }) => ip.family === family);
    return familyServices.length > MAX_FILTERED_QUERIES
      ? [{ family }]
      : familyServices.map((service) => ({ family, only: toFlowDestination(service) }));
  });
}

function staleFlowFilter(allowed: AllowedBackends): (flow: Flow) => boolean {
  return (flow) => {
    const backends = allowed.get(keyOfFlow(flow));
    return backends?.has(backendName({ ip: flow.replySource, port: flow.replySourcePort })) === false;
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
