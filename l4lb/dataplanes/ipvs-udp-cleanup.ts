import type { FlowDestination } from "../../kernel/conntrack/conntrack.ts";
import type { IpvsDestination, IpvsOperation } from "../../kernel/ipvs/ipvs.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { endFlowsAsync } from "../../kernel/packet-path/conntrack/end-flows.ts";
import { formatIp, type Ip } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import type { AddressKey } from "./ipvs-service.ts";

const UDP = 17;

/**
 * Moves UDP flows off removed backends. IPVS expires these flows after a short delay and drops their packets until
 * then. Deleting the conntrack entries reschedules them immediately.
 */
export class IpvsUdpCleanup {
  /** Keys of the removed service and backend pairs. */
  readonly #removed = new Set<string>();
  readonly #destinations: FlowDestination[] = [];

  /**
   * Create the instance before applying `steps`. It records only backends with flows, to avoid needless conntrack
   * scans.
   */
  constructor(
    private readonly kernel: Kernel,
    steps: readonly IpvsOperation[],
  ) {
    for (const step of steps) {
      if (step.do !== "destination.delete" || "mark" in step.service || step.service.protocol !== UDP) continue;
      this.#recordBackend(step.service, step.destination);
    }
  }

  /** Call after applying the steps. Deletes the flows in the background; on failure, the kernel expires them. */
  async deleteFlows(): Promise<void> {
    if (this.#destinations.length === 0) return;
    try {
      await endFlowsAsync(this.kernel.conntrack, { destinations: this.#destinations }, (flow) =>
        this.#removed.has(
          formatFlowKey(flow.destination, flow.destinationPort, flow.replySource, flow.replySourcePort),
        ),
      );
    } catch (error) {
      if (!(error instanceof NetError)) throw error;
    }
  }

  #recordBackend(service: AddressKey, { ip, port }: Pick<IpvsDestination, "ip" | "port">): void {
    const present = this.kernel.ipvs.destinations(service);
    const destinationState = present.find((each) => each.port === port && each.ip.value === ip.value);
    if (destinationState === undefined || destinationState.active + destinationState.inactive === 0) return;
    this.#removed.add(formatFlowKey(service.ip, service.port, ip, port));
    this.#destinations.push({ protocol: UDP, destination: service.ip, destinationPort: service.port });
  }
}

function formatFlowKey(vip: Ip, vipPort: number, backend: Ip, backendPort: number): string {
  return `${formatIp(vip)} ${vipPort} ${formatIp(backend)} ${backendPort}`;
}
