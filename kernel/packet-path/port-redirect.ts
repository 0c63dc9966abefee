import type { Ip } from "../../lib/address.ts";
import { hasErrno } from "../../lib/error.ts";
import { NETLINK_NETFILTER, Netlink, type Request } from "../netlink/netlink.ts";
import { encodeBatchFrame, encodeTable, TABLE_IS_OWNED } from "../nft/batch.ts";
import { OTHER_HOOKS } from "./hooks.ts";
import { MARK, type Mark, PORTS } from "./rules/agent-fields.ts";
import { notrack, setField } from "./rules/agent-statements.ts";
import { addChain, addRule, addTable, deleteTable, flushChain } from "./rules/commands.ts";
import { DESTINATION, SOURCE } from "./rules/fields.ts";
import { is, isNot } from "./rules/statements.ts";
import type { Table } from "./rules/syntax.ts";

export interface PortRedirectSpec {
  /** The name of a table in the `ip` family. */
  readonly table: string;
  /** A local IPv4 address. */
  readonly ip: Ip;
  /** The port that clients use. */
  readonly port: number;
  /** The ports on which the server listens. */
  readonly to: Readonly<Record<"tcp" | "udp", number>>;
  /** Packets with this mark are not redirected. */
  readonly bypassMark: Mark;
}

/**
 * Redirects a local port to other ports of the same address, within one network namespace. The rules rewrite each
 * packet and bypass connection tracking. With NAT, a client that keeps its UDP socket would stay bound to the previous
 * server after the redirect is added or removed.
 *
 * Since Linux 5.12, the table belongs to this object's netlink socket: no other process can change the table, and the
 * kernel removes it when this process dies. On older kernels the table remains until it is removed or replaced.
 */
export class PortRedirect {
  static #hasOwnedTables = true;
  readonly #socket: Netlink;
  readonly #table: Table;

  /** Adds the redirect to the current namespace. Throws EPERM if another process owns a table with the same name. */
  constructor(spec: PortRedirectSpec) {
    this.#table = { family: "ip", name: spec.table };
    this.#socket = Netlink.open(NETLINK_NETFILTER);
    try {
      this.#install(spec);
    } catch (error) {
      void this.#socket.closeAsync();
      throw error;
    }
  }

  /** Stops redirecting requests. Replies to earlier requests still reach their clients. */
  retire(): void {
    this.#commit([flushChain(this.#table, "requests").toRequest()]);
  }

  /** Removes the table. */
  async close(): Promise<void> {
    try {
      this.#commit([deleteTable(this.#table).toRequest()]);
    } finally {
      await this.#socket.closeAsync();
    }
  }

  #install(spec: PortRedirectSpec): void {
    try {
      this.#commit(encodeRedirect(spec, PortRedirect.#hasOwnedTables));
    } catch (error) {
      const isUnknownFlag = hasErrno(error, "EINVAL") || hasErrno(error, "EOPNOTSUPP");
      if (!PortRedirect.#hasOwnedTables || !isUnknownFlag) throw error;
      this.#commit(encodeRedirect(spec, false));
      PortRedirect.#hasOwnedTables = false;
    }
  }

  #commit(requests: readonly Request[]): void {
    this.#socket.transaction(requests, encodeBatchFrame());
  }
}

function encodeRedirect({ table: name, ip, port, to, bypassMark }: PortRedirectSpec, isOwned: boolean): Request[] {
  const table = { family: "ip", name } as const;
  const contents = [
    ...["requests", "replies"].map((chain) => addChain(table, chain, OTHER_HOOKS.portRedirect)),
    ...(["udp", "tcp"] as const).flatMap((protocol) => {
      const { source, destination } = PORTS[protocol];
      const isRequest = [is(DESTINATION[4], ip), is(destination, port), isNot(MARK, bypassMark)];
      const isReply = [is(SOURCE[4], ip), is(source, to[protocol])];
      return [
        addRule(table, "requests", [...isRequest, setField(destination, to[protocol]), notrack]),
        addRule(table, "replies", [...isReply, setField(source, port), notrack]),
      ];
    }),
  ];
  return [
    // Replace a table that a dead process left behind.
    addTable(table).toRequest(),
    deleteTable(table).toRequest(),
    encodeTable(table.family, name, isOwned ? TABLE_IS_OWNED : 0),
    ...contents.map((command) => command.toRequest()),
  ];
}
