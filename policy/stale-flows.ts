import type { Conntrack } from "../kernel/conntrack/conntrack.ts";
import { endFlowsAsync } from "../kernel/packet-path/conntrack/end-flows.ts";
import { parseIp } from "../lib/address.ts";
import type { SubjectDelta } from "./subject-index.ts";
import { PROTOCOL_NUMBER } from "./table/keys.ts";

/**
 * Deletes the tracked flows of addresses whose workload has ended. The next holder of such an address would otherwise
 * receive the packets of those flows as replies. TCP needs no deletion: the next holder resets the old connection.
 */
export class StaleFlows {
  readonly #addresses = new Set<string>();

  constructor(private readonly conntrack: Conntrack) {}

  /** Returns the nodes of the workloads that ended. */
  note({ addresses }: SubjectDelta): string[] {
    return addresses.flatMap(({ address, before, after }) => {
      // An attachment without an identity becomes a task without a change of container.
      const isSameContainer = after !== undefined && (after.id === before?.id || before?.kind === "attachment");
      if (before === undefined || isSameContainer) return [];
      this.#addresses.add(address);
      return before.node;
    });
  }

  /** `track` gives conntrack the flows of the addresses that it does not have yet. */
  async delete(track?: (addresses: ReadonlySet<string>) => Promise<void> | undefined): Promise<void> {
    const addresses = [...this.#addresses];
    this.#addresses.clear();
    try {
      if (addresses.length > 0) await track?.(new Set(addresses));
      const scope = { addresses: addresses.map(parseIp) };
      await endFlowsAsync(this.conntrack, scope, ({ protocol }) => protocol !== PROTOCOL_NUMBER.tcp);
    } catch (error) {
      for (const address of addresses) this.#addresses.add(address);
      throw error;
    }
  }
}
