import type { Ip } from "../../lib/address.ts";
import { hasErrno } from "../../lib/error.ts";
import type { Kernel } from "../kernel.ts";
import { NETLINK_NETFILTER, Netlink, type Request } from "../netlink/netlink.ts";
import { encodeBatchFrame } from "../nft/batch.ts";
import { OTHER_HOOKS } from "./hooks.ts";
import { MARK, type Mark, PORTS } from "./rules/agent-fields.ts";
import { notrack, setField } from "./rules/agent-statements.ts";
import { addChain, addRule, addTable, applyCommands, deleteTable, flushChain } from "./rules/commands.ts";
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
 * The table outlives this process. After a crash, requests therefore fail, and do not reach the server at the original
 * port.
 */
export class PortRedirect {
  readonly #socket: Netlink;
  readonly #table: Table;

  /** Adds the redirect to the current namespace, and atomically replaces a table with the same name. */
  constructor(spec: PortRedirectSpec) {
    this.#table = { family: "ip", name: spec.table };
    this.#socket = Netlink.open(NETLINK_NETFILTER);
    try {
      this.#commit(encodeRedirect(spec));
    } catch (error) {
      void this.#socket.closeAsync();
      throw error;
    }
  }

  /** Stops redirecting requests. Replies to earlier requests still reach their clients. */
  retire(): void {
    this.#remove(flushChain(this.#table, "requests").toRequest());
  }

  /** Removes the table. */
  async close(): Promise<void> {
    try {
      this.#remove(deleteTable(this.#table).toRequest());
    } finally {
      await this.#socket.closeAsync();
    }
  }

  /** A cleanup may already have removed the table. */
  #remove(request: Request): void {
    try {
      this.#commit([request]);
    } catch (error) {
      if (!hasErrno(error, "ENOENT")) throw error;
    }
  }

  #commit(requests: readonly Request[]): void {
    this.#socket.transaction(requests, encodeBatchFrame());
  }
}

function encodeRedirect({ table: name, ip, port, to, bypassMark }: PortRedirectSpec): Request[] {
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
    addTable(table).toRequest(),
    ...contents.map((command) => command.toRequest()),
  ];
}

/** Removes a redirect that another process has left behind, if there is one. */
export function removeRedirect({ nftables }: Pick<Kernel, "nftables">, name: string): void {
  if (nftables.chains("ip", name) === undefined) return;
  try {
    applyCommands(nftables, [deleteTable({ family: "ip", name })]);
  } catch (error) {
    // An exiting process removes its own table. A table that a netlink socket owns disappears with that socket.
    if (!hasErrno(error, "ENOENT") && !hasErrno(error, "EPERM")) throw error;
  }
}
