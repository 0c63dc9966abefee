import type { Kernel, Netns } from "../../kernel/kernel.ts";
import { MARKS } from "../../kernel/packet-path/identifiers.ts";
import { PortRedirect, removeRedirect } from "../../kernel/packet-path/port-redirect.ts";
import { readLocalPort } from "../../kernel/sockets/datagram.ts";
import { SocketDiag } from "../../kernel/sockets/diag.ts";
import { bindSocket, connectMarked, duplicateSocket, openSocket, setDiscarding } from "../../kernel/sockets/options.ts";
import { AF_INET, SOCK } from "../../kernel/sockets/socket.ts";
import { openTcpListener } from "../../kernel/sockets/tcp-listener.ts";
import { trySystemCall } from "../../kernel/system/ffi.ts";
import { formatIp, formatPrefix, isLoopback } from "../../lib/address.ts";
import type { Transport } from "../respond.ts";
import type { DnsClient } from "../short-names.ts";
import { DOCKER_RESOLVER, type SandboxAccess } from "./access.ts";
import type { SandboxControl } from "./servers.ts";

/** A container controls the number of its addresses and sockets. */
const MAX_LISTED = 256;

export interface SandboxEnvironment {
  /** The name of the nftables table in each container. */
  readonly table: string;
  readonly kernel: Kernel;
  readonly servers: SandboxControl;
}

/** The privileged half of the resolver in one container: it opens the sockets and the redirect, and reads no packet. */
export class Sandbox implements SandboxAccess {
  static #lastId = 0;
  readonly id: number = ++Sandbox.#lastId;
  readonly netns: Netns;
  readonly #environment: SandboxEnvironment;
  readonly #client: () => DnsClient;
  readonly #inner: Kernel;
  /** These sockets stay open here, so that they queue the container's queries while the server restarts. */
  readonly #listeners = new Map<Transport, number>();
  #redirect: PortRedirect | undefined;

  /** Takes ownership of `netns`. */
  constructor(environment: SandboxEnvironment, netns: Netns, client: () => DnsClient) {
    this.netns = netns;
    this.#environment = environment;
    this.#client = client;
    this.#inner = environment.kernel.within(netns);
  }

  /** Starts answering the container's queries. If this method throws, the caller must call `close`. */
  async open(): Promise<void> {
    const { table } = this.#environment;
    // Docker may not have reached this step yet. While the link is down, the kernel treats the address as a broadcast
    // address, and a socket bound to it would reply from another address.
    this.#configure((kernel) => kernel.apply([{ do: "link.set", dev: "lo", set: { up: true } }]));
    // The redirect does not wait for the server, because the sockets queue a starting container's first queries.
    this.#inner.enter(() => {
      const to = { udp: this.#listen("udp"), tcp: this.#listen("tcp") };
      this.#redirect = new PortRedirect({ table, ...DOCKER_RESOLVER, to, bypassMark: MARKS.dnsRelay });
    });
    await this.#environment.servers.openSandbox({ id: this.id, client: this.#client() });
  }

  /** Passes the sockets to a restarted server. If this method throws, the caller must call `close`. */
  async resume(): Promise<void> {
    // The previous server may have crashed while its queue was full.
    const udp = this.#listeners.get("udp");
    if (udp !== undefined) setDiscarding(udp, false);
    await this.#environment.servers.openSandbox({ id: this.id, client: this.#client() });
  }

  /** Sends the container's current networks to the server. Never rejects. */
  async syncClient(): Promise<void> {
    await Promise.allSettled([this.#environment.servers.updateSandbox({ id: this.id, client: this.#client() })]);
  }

  /** Removes the redirect of a process that has ended. */
  removeLeftover(table: string): void {
    this.#configure((kernel) => removeRedirect(kernel, table));
  }

  /** Passes new queries to the next resolver in the container, and waits for the pending queries. */
  async drain(): Promise<void> {
    this.#redirect?.retire();
    await this.#environment.servers.drainSandbox(this.id);
  }

  /** Removes the redirect and releases every reference to the namespace. */
  async close(): Promise<void> {
    const removed = this.#redirect?.close();
    this.#redirect = undefined;
    for (const fd of this.#listeners.values()) trySystemCall("close", fd);
    this.#listeners.clear();
    this.netns.close();
    await Promise.all([removed, this.#environment.servers.closeSandbox(this.id)]);
  }

  takeListener(transport: Transport): number {
    const fd = this.#listeners.get(transport);
    if (fd === undefined) throw new Error(`the container's ${transport} socket is closed`);
    return duplicateSocket("share the container's socket", fd);
  }

  connectRelay(transport: Transport): number {
    return this.#inner.enter(() => connectMarked(transport, DOCKER_RESOLVER.ip, DOCKER_RESOLVER.port, MARKS.dnsRelay));
  }

  listOtherSubnets(): string[] {
    const { addresses } = this.#client();
    return this.#configure((kernel) => kernel.addresses())
      .filter(
        ({ scope, address: { ip } }) => scope === "global" && ip.family === 4 && !addresses.includes(formatIp(ip)),
      )
      .slice(0, MAX_LISTED)
      .map(({ address }) => formatPrefix(address));
  }

  /** Docker's resolver connects a socket for each external query. */
  listAwaitedServers(): string[] {
    using sockets = this.#inner.enter(() => SocketDiag.open());
    const peers = sockets.established(["udp"]).map(({ peer }) => peer);
    const servers = peers.filter(({ ip, port }) => port === DOCKER_RESOLVER.port && !isLoopback(ip));
    return [...new Set(servers.map(({ ip }) => formatIp(ip)))].slice(0, MAX_LISTED);
  }

  /** Binds a free port in the current namespace, and returns the port. */
  #listen(transport: Transport): number {
    const { ip } = DOCKER_RESOLVER;
    const tried = `listen on UDP ${formatIp(ip)}`;
    const fd =
      transport === "tcp"
        ? openTcpListener(ip, 0)
        : openSocket(tried, AF_INET, SOCK.DGRAM | SOCK.NONBLOCK, 0, (opened) => bindSocket(tried, opened, ip));
    this.#listeners.set(transport, fd);
    return readLocalPort(fd);
  }

  /** Runs an action with a temporary netlink socket, which saves a descriptor for each container. */
  #configure<T>(action: (kernel: Kernel) => T): T {
    using kernel = this.#environment.kernel.within(this.netns);
    return action(kernel);
  }
}
