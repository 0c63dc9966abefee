import type { Conntrack } from "../kernel/conntrack/conntrack.ts";
import { FAMILIES, type Ip, parseIp } from "../lib/address.ts";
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

  async delete(): Promise<void> {
    const addresses = [...this.#addresses];
    this.#addresses.clear();
    try {
      const ips = addresses.map(parseIp);
      for (const family of FAMILIES) await this.#deleteFamily(ips.filter((ip) => ip.family === family));
    } catch (error) {
      for (const address of addresses) this.#addresses.add(address);
      throw error;
    }
  }

  async #deleteFamily(ips: readonly Ip[]): Promise<void> {
    const [first] = ips;
    if (first === undefined) return;
    const values = new Set(ips.map(({ value }) => value));
    await this.conntrack.deleteAsync(
      first.family,
      ({ protocol, source, replySource }) =>
        protocol !== PROTOCOL_NUMBER.tcp && (values.has(source.value) || values.has(replySource.value)),
    );
  }
}
