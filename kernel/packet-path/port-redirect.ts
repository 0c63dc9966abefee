import { type Ip, ipBytes } from "../../lib/address.ts";
import { hasErrno } from "../../lib/error.ts";
import { NESTED } from "../netlink/attribute.ts";
import { NETLINK_NETFILTER, Netlink, type Request } from "../netlink/netlink.ts";
import { encodeBatchFrame, encodeCommands, encodeRule, encodeTable, TABLE_IS_OWNED } from "../nft/batch.ts";
import { expression, integerExpression, REG_1, u32, type Write } from "../nft/expression.ts";
import { compare } from "../nft/rule.ts";

// Constants are from linux/netfilter/nf_tables.h.
const BASE_NETWORK = 1;
const BASE_TRANSPORT = 2;
const META_MARK = 3;
const META_L4PROTO = 16;
const CMP_EQ = 0;
const CMP_NEQ = 1;
const CSUM_INET = 1;

/** Header offsets. */
const ADDRESS_AT = { source: 12, destination: 16 } as const;
const PORT_AT = { source: 0, destination: 2 } as const;
const PROTOCOLS = { udp: { number: 17, checksumAt: 6 }, tcp: { number: 6, checksumAt: 16 } } as const;

/** Runs before connection tracking (-200), and therefore before any NAT rule. */
const RAW_PRIORITY = -300;

export interface PortRedirectSpec {
  /** The name of a table in the `ip` family. */
  readonly table: string;
  /** A local IPv4 address. */
  readonly ip: Ip;
  /** The port that clients use. */
  readonly port: number;
  /** The ports on which the server listens. */
  readonly to: Readonly<Record<keyof typeof PROTOCOLS, number>>;
  /** Packets with this mark are not redirected. */
  readonly bypassMark: number;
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
  readonly #table: string;

  /** Adds the redirect to the current namespace. Throws EPERM if another process owns a table with the same name. */
  constructor(spec: PortRedirectSpec) {
    this.#table = spec.table;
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
    this.#commit(encode(`flush chain ip ${this.#table} requests`));
  }

  /** Removes the table. */
  async close(): Promise<void> {
    try {
      this.#commit(encode(`delete table ip ${this.#table}`));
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

function encodeRedirect({ table, ip, port, to, bypassMark }: PortRedirectSpec, isOwned: boolean): Request[] {
  const isUnmarked = [loadMeta(META_MARK), compare(CMP_NEQ, new Uint8Array(Uint32Array.of(bypassMark).buffer))];
  const addChain = (name: string) =>
    `add chain ip ${table} ${name} { type filter hook output priority ${RAW_PRIORITY}; }`;
  return [
    // Replace a table that a dead process left behind.
    ...encode(`add table ip ${table}`, `delete table ip ${table}`),
    ...(isOwned ? [encodeTable("ip", table, TABLE_IS_OWNED)] : encode(`add table ip ${table}`)),
    ...encode(addChain("requests"), addChain("replies")),
    ...(["udp", "tcp"] as const).flatMap((protocol) => [
      encodeRule("ip", table, "requests", [
        ...matchEndpoint("destination", protocol, ip, port),
        ...isUnmarked,
        ...setPort("destination", protocol, to[protocol]),
      ]),
      encodeRule("ip", table, "replies", [
        ...matchEndpoint("source", protocol, ip, to[protocol]),
        ...setPort("source", protocol, port),
      ]),
    ]),
  ];
}

function encode(...commands: string[]): Request[] {
  const requests = encodeCommands(commands, () => undefined);
  if (requests === undefined) throw new Error(`cannot encode ${commands.join("; ")}`);
  return requests;
}

type Side = keyof typeof PORT_AT;
type Protocol = keyof typeof PROTOCOLS;

function matchEndpoint(side: Side, protocol: Protocol, ip: Ip, port: number): Write[] {
  return [
    integerExpression("payload", [REG_1, BASE_NETWORK, ADDRESS_AT[side], 4]),
    compare(CMP_EQ, ipBytes(ip)),
    loadMeta(META_L4PROTO),
    compare(CMP_EQ, Uint8Array.of(PROTOCOLS[protocol].number)),
    integerExpression("payload", [REG_1, BASE_TRANSPORT, PORT_AT[side], 2]),
    compare(CMP_EQ, encodePort(port)),
  ];
}

function setPort(side: Side, protocol: Protocol, port: number): Write[] {
  return [
    expression("immediate", (data) => {
      u32(1, REG_1)(data);
      data.nest(2 | NESTED, (each) => each.attribute(1, encodePort(port)));
    }),
    expression("payload", (data) => {
      u32(5, REG_1)(data);
      u32(2, BASE_TRANSPORT)(data);
      u32(3, PORT_AT[side])(data);
      u32(4, 2)(data);
      u32(6, CSUM_INET)(data);
      u32(7, PROTOCOLS[protocol].checksumAt)(data);
    }),
    expression("notrack", () => undefined),
  ];
}

function loadMeta(key: number): Write {
  return integerExpression("meta", [REG_1, key]);
}

function encodePort(port: number): Uint8Array {
  return Uint8Array.of(port >> 8, port & 0xff);
}
