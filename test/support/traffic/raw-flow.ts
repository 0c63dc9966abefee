import { readFileSync } from "node:fs";
import { expect } from "chai";
import type { Kernel } from "../../../kernel/kernel.ts";
import { parseIp } from "../../../lib/address.ts";
import { seededRandom } from "../random.ts";
import { SEED } from "../seed.ts";
import { until } from "../wait.ts";
import { encodeEndpoint, type Family, type Protocol, RawSocket } from "./raw-socket.ts";

/** The two ends of a flow. */
export interface FlowPath {
  readonly client: Kernel;
  readonly server: Kernel;
  /** The client's destination, which may be a virtual IP or a published port. */
  readonly address: string;
  readonly port: number;
  /** The port on which the server listens, if it differs from `port`. */
  readonly serverPort?: number;
}

export type End = "client" | "server";

export const REQUEST = Uint8Array.of(0x3f);
export const RESPONSE = Uint8Array.of(0x21);
export const MIB = 2 ** 20;

const BLOCK_BYTES = 2 ** 17;
const random = seededRandom(SEED);
const BLOCK = Buffer.from(Uint8Array.from({ length: BLOCK_BYTES }, () => random() * 256));
/** Contains every rotation of the block. */
export const PATTERN = Buffer.concat([BLOCK, BLOCK]);
const BUFFER = Buffer.alloc(BLOCK_BYTES);

/** Both sockets of a TCP connection or of a UDP flow. */
export class RawFlow {
  readonly clientPort: number;

  constructor(
    readonly protocol: Protocol,
    readonly family: Family,
    readonly client: RawSocket,
    readonly server: RawSocket,
  ) {
    this.clientPort = client.port;
  }

  /** Connects, and exchanges one request and response. `limitMs` applies to the TCP handshake. */
  static open(protocol: Protocol, path: FlowPath, limitMs?: number): RawFlow {
    const { family } = parseIp(path.address);
    const listener = RawSocket.serve(path.server, protocol, family, path.serverPort ?? path.port);
    const client = RawSocket.open(path.client, protocol, family);
    try {
      client.connect(encodeEndpoint(path.address, path.port), limitMs);
      if (protocol === "udp") {
        client.send(REQUEST);
        listener.connect(listener.receiveMessage().sender);
      }
      const flow = new RawFlow(protocol, family, client, protocol === "tcp" ? listener.accept() : listener);
      flow.exchange(1);
      if (protocol === "tcp") listener.close();
      return flow;
    } catch (error) {
      client.close();
      listener.close();
      throw error;
    }
  }

  /** Sends one-byte requests, and waits for the response to each. */
  exchange(count: number, from: End = "client"): void {
    const [sender, receiver] = this.#order(from);
    for (let round = 0; round < count; round++) {
      sender.send(REQUEST);
      if (receiver.receive(BUFFER) !== 1) throw new Error("the request did not arrive intact");
      receiver.send(RESPONSE);
      if (sender.receive(BUFFER) !== 1) throw new Error("the response did not arrive intact");
    }
  }

  /** Sends bytes over TCP. With `verifies`, compares them on arrival. */
  transfer(bytes: number, from: End = "client", verifies = true): void {
    const [sender, receiver] = this.#order(from);
    for (let sent = 0, received = 0; received < bytes;) {
      const start = sent % BLOCK_BYTES;
      if (sent < bytes) sent += sender.send(PATTERN.subarray(start, start + Math.min(BLOCK_BYTES, bytes - sent)));
      if (sent === received) continue;
      const length = receiver.receive(BUFFER);
      if (length === 0) throw new Error(`the connection ended after ${received} of ${bytes} bytes`);
      const offset = received % BLOCK_BYTES;
      if (verifies && BUFFER.compare(PATTERN, offset, offset + length, 0, length) !== 0)
        throw new Error(`wrong data after ${received} bytes`);
      received += length;
    }
  }

  /** Returns the share of this flow's next 200 packets that each host routes. The flow cache forwards the others. */
  measureRoutedShares(hosts: readonly Kernel[]): number[] {
    const before = hosts.map((host) => countRouted(host, this.family));
    this.exchange(100);
    return hosts.map((host, index) => (countRouted(host, this.family) - (before[index] ?? 0)) / 200);
  }

  /** Sends traffic until the flow cache of every host forwards at least nine packets in ten. */
  async waitUntilCached(hosts: readonly Kernel[]): Promise<this> {
    let shares: number[] = [];
    await until(
      () => {
        shares = this.measureRoutedShares(hosts);
        return shares.every((share) => share < 0.1);
      },
      () => `the flow is not cached; the hosts route these shares of its packets: ${shares.join(", ")}`,
    );
    return this;
  }

  /** Ends a TCP connection with a FIN from each end. */
  finish(): void {
    this.client.finish();
    expect(this.server.receive(BUFFER), "the client's FIN").to.equal(0);
    this.server.close();
    expect(this.client.receive(BUFFER), "the server's FIN").to.equal(0);
    this.client.close();
  }

  /** Ends a TCP connection with an RST, and waits until the other end has it. */
  reset(from: End): void {
    const [sender, receiver] = this.#order(from);
    sender.reset();
    expect(() => receiver.receive(BUFFER)).to.throw(/reset/i);
    receiver.close();
  }

  close(): void {
    this.client.close();
    this.server.close();
  }

  #order(from: End): readonly [sender: RawSocket, receiver: RawSocket] {
    return from === "client" ? [this.client, this.server] : [this.server, this.client];
  }
}

/** Returns the number of packets that a host's IP stack has forwarded. */
export function countRouted(host: Kernel, family: Family): number {
  return readCounter(host, family === 4 ? "IpForwDatagrams" : "Ip6OutForwDatagrams");
}

/** Reads one of a namespace's protocol counters, by the name that nstat uses. */
export function readCounter(kernel: Kernel, name: string): number {
  const read = (file: string) => kernel.enter(() => readFileSync(`/proc/thread-self/net/${file}`, "utf8"));
  if (/^[A-Za-z]+6/.test(name)) {
    const value = new RegExp(`^${name}\\s+(\\d+)`, "m").exec(read("snmp6"))?.[1];
    if (value !== undefined) return Number(value);
  }
  // A line of names precedes each line of values. Both start with the protocol.
  const lines = read(/^[A-Za-z]+Ext/.test(name) ? "netstat" : "snmp").split("\n");
  for (const [index, line] of lines.entries()) {
    const [protocol = "", ...names] = line.split(/:? /);
    const column = names.findIndex((each) => protocol + each === name);
    if (column >= 0) return Number(lines[index + 1]?.split(" ")[column + 1]);
  }
  throw new Error(`the kernel has no counter ${name}`);
}
