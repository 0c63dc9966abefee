import type { Cancel } from "../lib/clock.ts";
import { messageOf, NetError } from "../lib/error.ts";
import { ConnectionLimiter, type ConnectionSlot } from "../lib/listeners/limiter.ts";
import { onPaceChange } from "../lib/scheduling/rest.ts";
import type { Services } from "../lib/services.ts";
import { decodePacket, encodePacket, errorCause } from "./codec.ts";
import { Connection, type Wire } from "./connection.ts";
import { formatEndpoint, parseEndpoint } from "./endpoint.ts";
import { findKey, type KeyRing } from "./key.ts";
import type { Outgoing, Via } from "./message.ts";
import type { GossipNode } from "./node.ts";
import { DatagramOpener, DatagramSealer, SESSION_BYTES } from "./seal.ts";
import { type Role, STREAM_NONCE_BYTES, StreamSeal } from "./stream-seal.ts";
import type { AddressTranslation } from "./translation.ts";

export interface TransportOptions extends Pick<Services, "log" | "clock"> {
  readonly node: Pick<GossipNode, "receive" | "tick" | "nextWake" | "leave"> & Partial<Pick<GossipNode, "wake">>;
  /** UDP and TCP listen address, such as `0.0.0.0:62501`. */
  readonly listen: string;
  readonly keys: KeyRing;
  /** Must be cryptographically secure. */
  readonly randomBytes: (count: number) => Uint8Array;
  /**
   * Handles connections that start with {@link RPC_MAGIC}. If this option is unset, such connections are rejected. The
   * transport closes the connection at the handshake deadline unless the handler uses `slot` to report progress.
   */
  readonly visit?: ((from: string, wire: Wire, slot: ConnectionSlot) => RpcHandler) | undefined;
  readonly translation?: AddressTranslation | undefined;
  /** Sets socket options on the TCP listener. */
  readonly configureListener?: (fd: number) => void;
}

const FAILED_TICK_PAUSE_MS = 100;

/** Prefix of join and peer RPC connections, which no gossip stream starts with. */
export const RPC_MAGIC = Uint8Array.of(0x44, 0x4e, 0x4a);

/**
 * Prefixes for the UDP connectivity test, whose reply echoes the request's payload. The prefixes differ, so that a
 * spoofed packet cannot start an endless loop between two nodes.
 */
export const ECHO = { request: Uint8Array.of(...RPC_MAGIC, 0x3f), reply: Uint8Array.of(...RPC_MAGIC, 0x21) } as const;
const ECHO_BYTES = 32;

/** Handles one join or peer RPC connection. */
export interface RpcHandler {
  /** Receives the bytes after {@link RPC_MAGIC}. */
  receive(bytes: Uint8Array): void;
  /** Called when the socket becomes writable. */
  drain(): void;
  closed(): void;
}

/** Metric counters since startup. */
export interface TransportCounts {
  sentDatagrams: number;
  sentBytes: number;
  receivedDatagrams: number;
  receivedBytes: number;
  sentFrames: number;
  receivedFrames: number;
  /** Packets from peers with a different key, identity or format. */
  foreign: number;
  forged: number;
  replayed: number;
  malformed: number;
}

/** A node's sockets and timer. */
export interface Transport {
  /** Sends the packets returned by node methods such as `write` and `forget`. */
  send(outgoing: readonly Outgoing[]): void;
  /** Switches to new keys. If a key is dropped, all gossip streams close, because they may use that key. */
  useKeys(keys: KeyRing): void;
  /** Sends a datagram that is not gossip from the gossip port. */
  sendBytes(to: string, bytes: Uint8Array): void;
  counts(): Readonly<TransportCounts>;
  /** Lists the nodes whose packets were recently refused, because they cannot read the replies. */
  listOutdated(): readonly string[];
  /** Closes all streams. Call this method after an address change, which breaks the existing streams. */
  closeStreams(): void;
  /** Closes all sockets. If `announceLeave` is set, announces a graceful leave first. */
  stop(announceLeave: boolean): void;
}

/** Maximum number of addresses tracked to deduplicate rejection logs. */
const MAX_LOGGED_HOSTS = 4096;
/** A node contacts its dead members in turn, so a large cluster has long gaps. */
const OUTDATED_REPORT_MS = 60_000;

interface Stream {
  readonly connection: Connection;
  readonly slot: ConnectionSlot;
  /** Undefined while an outbound connection is being established. */
  socket?: TcpSocket;
  /** Initial bytes of an inbound connection, buffered until they identify the protocol. */
  first?: Uint8Array | undefined;
  rpcHandler?: RpcHandler;
}

/** Undefined until an inbound connection has been admitted. */
type SocketState = Stream | undefined;
type TcpSocket = Bun.Socket<SocketState>;

/** Runs a node on one UDP and TCP port. Throws a NetError `io` if the port is in use. */
export async function startTransport(options: TransportOptions): Promise<Transport> {
  const running = new SocketTransport(options);
  try {
    await running.listen();
  } catch (error) {
    running.stop(false);
    throw new NetError("io", {
      tried: `listen on ${options.listen}, UDP and TCP`,
      reason: messageOf(error),
      remedy: "find the process that uses the port: ss -lntup",
      cause: error,
    });
  }
  return running;
}

class SocketTransport implements Transport {
  readonly #options: TransportOptions;
  readonly #sealer: DatagramSealer;
  readonly #opener: DatagramOpener;
  readonly #streams = new Map<string, Stream>();
  readonly #inbound: ConnectionLimiter;
  readonly #outbound: ConnectionLimiter;
  readonly #loggedHosts = new Set<string>();
  /** The time of the last packet, by node. */
  readonly #outdated = new Map<string, number>();
  readonly #counts: TransportCounts = {
    sentDatagrams: 0,
    sentBytes: 0,
    receivedDatagrams: 0,
    receivedBytes: 0,
    sentFrames: 0,
    receivedFrames: 0,
    foreign: 0,
    forged: 0,
    replayed: 0,
    malformed: 0,
  };
  #keys: KeyRing;
  #udp: Bun.udp.Socket<"uint8array"> | undefined;
  #tcp: Bun.TCPSocketListener<SocketState> | undefined;
  #cancel: Cancel | undefined;
  #wakeAt = Number.POSITIVE_INFINITY;
  #isStopped = false;
  #unsubscribe: Cancel | undefined;

  constructor(options: TransportOptions) {
    this.#options = options;
    this.#keys = options.keys;
    this.#inbound = new ConnectionLimiter("gossip", options.clock);
    this.#outbound = new ConnectionLimiter("gossip-outbound", options.clock);
    this.#sealer = new DatagramSealer(options.keys, options.randomBytes(SESSION_BYTES));
    this.#opener = new DatagramOpener(options.keys);
  }

  async listen(): Promise<void> {
    const { host: hostname, port } = parseEndpoint(this.#options.listen);
    this.#udp = await Bun.udpSocket({
      hostname,
      port,
      binaryType: "uint8array",
      socket: {
        data: (_socket, bytes, fromPort, fromHost) => this.#onDatagram(bytes, formatEndpoint(fromHost, fromPort)),
        // The failure detector handles unreachable peers.
        error: () => {},
      },
    });
    this.#tcp = Bun.listen<SocketState>({ hostname, port, socket: this.#createSocketHandlers() });
    // Bun's type declarations omit the listener's descriptor.
    this.#options.configureListener?.(Reflect.get(this.#tcp, "fd"));
    this.#scheduleTick();
    const { clock, node } = this.#options;
    this.#unsubscribe = onPaceChange(clock, (hasResumed) => {
      if (hasResumed) node.wake?.();
      this.#scheduleTick();
    });
  }

  send(outgoing: readonly Outgoing[]): void {
    this.#sendAll(outgoing);
    this.#scheduleTick();
  }

  useKeys(keys: KeyRing): void {
    const { primary, others } = this.#keys;
    if ([primary, ...others].some(({ fingerprint }) => findKey(keys, fingerprint) === undefined)) {
      for (const stream of this.#streams.values()) if (stream.rpcHandler === undefined) this.#closeStream(stream);
    }
    this.#keys = keys;
    this.#sealer.use(keys);
    this.#opener.use(keys);
  }

  counts(): Readonly<TransportCounts> {
    return { ...this.#counts };
  }

  listOutdated(): readonly string[] {
    const since = this.#options.clock.monotonic() - OUTDATED_REPORT_MS;
    return [...this.#outdated].flatMap(([name, at]) => (at > since ? name : []));
  }

  closeStreams(): void {
    this.#inbound.closeAll();
    this.#outbound.closeAll();
  }

  stop(announceLeave: boolean): void {
    if (announceLeave && !this.#isStopped) this.#sendAll(this.#options.node.leave());
    this.#isStopped = true;
    this.#unsubscribe?.();
    this.#cancel?.();
    this.closeStreams();
    this.#tcp?.stop(true);
    this.#udp?.close();
  }

  #onDatagram(bytes: Uint8Array, from: string): void {
    this.#counts.receivedDatagrams++;
    this.#counts.receivedBytes += bytes.length;
    if (this.#options.visit !== undefined && bytes.length <= ECHO_BYTES && startsWith(bytes, ECHO.request)) {
      this.sendBytes(from, Buffer.concat([ECHO.reply, bytes.subarray(ECHO.request.length)]));
      return;
    }
    const opened = this.#opener.open(bytes);
    switch (opened.kind) {
      case "content":
        this.#onContent("datagram", from, opened.content);
        return;
      case "foreign":
        this.#counts.foreign++;
        this.#logRejection(from, `key ${opened.fingerprint}`);
        return;
      case "format":
        this.#counts.foreign++;
        this.#logRejection(from, `format ${opened.format}`);
        return;
      case "replayed":
        this.#counts.replayed++;
        return;
      default:
        this.#counts.forged++;
        this.#logRejection(from, opened.kind);
    }
  }

  #onContent(via: Via, from: string, content: Uint8Array): void {
    try {
      const packet = decodePacket(content);
      this.#outdated.delete(packet.sender.name);
      if (packet.isOutdated) {
        this.#outdated.set(packet.sender.name, this.#options.clock.monotonic());
        this.#counts.malformed++;
        this.#logRejection(from, "the sender cannot read this node's packets");
        return;
      }
      if (via === "datagram") this.#options.translation?.observe(packet.sender.name, from);
      this.#sendAll(this.#options.node.receive(via, from, packet));
    } catch (error) {
      if (!(error instanceof NetError)) throw error;
      this.#counts.malformed++;
      this.#logRejection(from, errorCause(error));
    }
    this.#scheduleTick();
  }

  /** Logs a rejection once per host. An operator can then notice a wrong secret, but a sender cannot flood the log. */
  #logRejection(from: string, reason: string): void {
    const { host } = parseEndpoint(from);
    if (this.#loggedHosts.has(host) || this.#loggedHosts.size >= MAX_LOGGED_HOSTS) return;
    this.#loggedHosts.add(host);
    const remedy = "use the same cluster secret, identity and release on all nodes";
    this.#options.log.warn("gossip from a stranger was refused", { address: from, reason, remedy });
  }

  #sendAll(outgoing: readonly Outgoing[]): void {
    for (const { via, to, packet } of outgoing) {
      const content = encodePacket(packet);
      if (via === "datagram") this.#sendDatagram(to, content);
      else this.#sendFrame(to, content);
    }
  }

  #sendDatagram(to: string, content: Uint8Array): void {
    for (const destination of this.#options.translation?.routeDatagram(to) ?? [to])
      this.sendBytes(destination, this.#sealer.seal(content));
  }

  sendBytes(to: string, bytes: Uint8Array): void {
    const { host, port } = parseEndpoint(to);
    this.#counts.sentDatagrams++;
    this.#counts.sentBytes += bytes.length;
    // After an ICMP error, the next send fails with that error, even if it goes to another peer. So try twice.
    for (let attempt = 0; attempt < 2; attempt++) {
      try {
        this.#udp?.send(bytes, port, host);
        return;
      } catch {
        // Treat a repeated error as packet loss.
      }
    }
  }

  #sendFrame(to: string, content: Uint8Array): void {
    const stream = this.#streams.get(to) ?? this.#connect(to);
    if (stream === undefined) return;
    this.#counts.sentFrames++;
    this.#counts.sentBytes += content.length;
    stream.connection.send(content);
    if (stream.connection.isFlushed) stream.slot.touch();
  }

  #connect(to: string): Stream | undefined {
    const { translation } = this.#options;
    const endpoint = translation === undefined ? to : translation.routeConnection(to);
    if (this.#isStopped || endpoint === undefined) return undefined;
    const slot = this.#outbound.admit(to, () => this.#closeStream(this.#streams.get(to)));
    if (slot === undefined) return undefined;
    const stream = this.#addStream(to, "initiator", slot);
    const { host: hostname, port } = parseEndpoint(endpoint);
    Bun.connect<SocketState>({ hostname, port, data: stream, socket: this.#createSocketHandlers() }).catch(() =>
      this.#removeStream(stream),
    );
    return stream;
  }

  #accept(socket: TcpSocket): Stream | undefined {
    const { remoteAddress, remotePort } = socket;
    // A connection that was reset before it was accepted has no address.
    if (!remoteAddress) return undefined;
    const slot = this.#inbound.admit(remoteAddress, () => this.#closeStream(socket.data));
    if (slot === undefined) return undefined;
    const stream = this.#addStream(formatEndpoint(remoteAddress, remotePort), "acceptor", slot);
    stream.first = new Uint8Array(0);
    return stream;
  }

  #addStream(id: string, role: Role, slot: ConnectionSlot): Stream {
    const seal = new StreamSeal(role, this.#keys, this.#options.randomBytes(STREAM_NONCE_BYTES));
    const stream = { connection: new Connection(id, role, seal), slot };
    this.#closeStream(this.#streams.get(id));
    this.#streams.set(id, stream);
    return stream;
  }

  #closeStream(stream: Stream | undefined): void {
    if (stream === undefined) return;
    this.#removeStream(stream);
    stream.socket?.close();
  }

  #removeStream(stream: Stream): void {
    stream.slot.release();
    if (this.#streams.get(stream.connection.id) === stream) this.#streams.delete(stream.connection.id);
  }

  #createSocketHandlers(): Bun.SocketHandler<SocketState> {
    return {
      open: (socket) => this.#onOpen(socket),
      data: (socket, bytes) => this.#onBytes(socket, bytes),
      drain: ({ data }) => (data?.rpcHandler ?? data?.connection)?.drain(),
      close: (socket) => this.#onClose(socket),
      error: ({ data }) => this.#closeStream(data),
      connectError: (socket) => this.#onClose(socket),
    };
  }

  #onOpen(socket: TcpSocket): void {
    const stream = socket.data ?? this.#accept(socket);
    // An outbound connection may complete after its deadline.
    if (stream === undefined || this.#streams.get(stream.connection.id) !== stream) {
      socket.terminate();
      return;
    }
    socket.data = stream;
    stream.socket = socket;
    stream.connection.open(socket);
  }

  #onBytes(socket: TcpSocket, bytes: Uint8Array): void {
    if (socket.data === undefined) return;
    const { connection, slot } = socket.data;
    this.#counts.receivedBytes += bytes.length;
    const wasFlushed = connection.isFlushed;
    let contents: Uint8Array[] = [];
    try {
      const gossip = this.#dispatch(socket, socket.data, new Uint8Array(bytes));
      if (gossip !== undefined) contents = connection.receive(gossip);
    } catch (error) {
      if (!(error instanceof NetError)) throw error;
      this.#counts[error.code === "invalid" ? "forged" : "foreign"]++;
      this.#logRejection(connection.id, errorCause(error));
      socket.terminate();
      return;
    }
    // An inbound hello does not prove that the client has the key. Only an authenticated frame does.
    const isAnswered = connection.role === "initiator" && !wasFlushed && connection.isFlushed;
    if (contents.length > 0 || isAnswered) slot.touch();
    for (const content of contents) {
      this.#counts.receivedFrames++;
      this.#onContent("stream", connection.id, content);
    }
  }

  /** Dispatches received bytes by protocol. Returns gossip bytes, or undefined for RPC or an incomplete prefix. */
  #dispatch(socket: TcpSocket, data: Stream, bytes: Uint8Array): Uint8Array | undefined {
    if (data.rpcHandler !== undefined) {
      data.rpcHandler.receive(bytes);
      return undefined;
    }
    if (data.first === undefined) return bytes;
    const first = Buffer.concat([data.first, bytes]);
    data.first = first.length < RPC_MAGIC.length ? first : undefined;
    if (data.first !== undefined) return undefined;
    const { visit: acceptRpc } = this.#options;
    if (acceptRpc === undefined || !startsWith(first, RPC_MAGIC)) return first;
    data.rpcHandler = acceptRpc(data.connection.id, socket, data.slot);
    data.rpcHandler.receive(first.subarray(RPC_MAGIC.length));
    return undefined;
  }

  #onClose({ data: stream }: TcpSocket): void {
    stream?.rpcHandler?.closed();
    if (stream !== undefined) this.#removeStream(stream);
  }

  /** Schedules the timer for the node's next tick. */
  #scheduleTick(): void {
    if (this.#isStopped) return;
    const { clock, node } = this.#options;
    const at = node.nextWake();
    if (this.#cancel !== undefined && at === this.#wakeAt) return;
    this.#cancel?.();
    this.#cancel = undefined;
    this.#wakeAt = at;
    if (at === Number.POSITIVE_INFINITY) return;
    // Round up: timers truncate fractions, and an early timer would have to be rescheduled.
    this.#cancel = clock.schedule(Math.max(0, Math.ceil(at - clock.monotonic())), () => this.#tick());
  }

  #tick(): void {
    this.#cancel = undefined;
    this.#wakeAt = Number.POSITIVE_INFINITY;
    try {
      this.#sendAll(this.#options.node.tick());
    } catch (error) {
      // The work that failed is still due, so an immediate tick could fail in a tight loop.
      if (!this.#isStopped) this.#cancel ??= this.#options.clock.schedule(FAILED_TICK_PAUSE_MS, () => this.#tick());
      throw error;
    }
    this.#scheduleTick();
  }
}

function startsWith(bytes: Uint8Array, start: Uint8Array): boolean {
  return start.every((byte, index) => byte === bytes[index]);
}
