import { isPresent, type MemberRecord } from "./member.ts";
import type { Members } from "./members.ts";

/** The addresses through which a node joins, and the member that was last seen at each address. */
export class Seeds {
  readonly addresses: readonly string[];
  readonly #members: Members;
  readonly #names = new Map<string, string>();

  constructor(addresses: readonly string[], members: Members) {
    this.addresses = addresses;
    this.#members = members;
    for (const record of members.all()) if (isPresent(record)) this.observe(record);
  }

  /** Call this method whenever a member's status changes. */
  observe({ address, name }: MemberRecord): void {
    if (this.addresses.includes(address)) this.#names.set(address, name);
  }

  /**
   * Lists the addresses to reconnect to: dead members, members known only from the snapshot, seeds without a live
   * member, and stored contacts that gossip has forgotten.
   */
  listReconnectTargets(ownAddress: string, contacts: ReadonlyMap<string, string> = new Map()): string[] {
    const dead = [...this.#members.absent()].flatMap(([record]) => (record.state === "dead" ? record : []));
    const known = [...dead, ...this.#members.remembered().values()].map(({ address }) => address);
    const unknown = this.#listMissing();
    for (const [name, address] of contacts) if (this.#members.get(name) === undefined) unknown.push(address);
    return [...known, ...unknown.filter((address) => address !== ownAddress)];
  }

  #listMissing(): string[] {
    return this.addresses.filter((address) => {
      const record = this.#members.get(this.#names.get(address) ?? "");
      return record === undefined || !isPresent(record) || record.address !== address;
    });
  }
}
