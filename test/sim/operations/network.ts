import { type PeerCheck, RpcDispatcher } from "../../../cluster/rpc/dispatcher.ts";
import { DEFAULT_RPC_TIMEOUT_MS, MAX_RPC_BYTES } from "../../../cluster/rpc/rpc.ts";
import { findKey, type KeyRing } from "../../../gossip/key.ts";
import type { Outgoing } from "../../../gossip/message.ts";
import type { Transport, TransportOptions } from "../../../gossip/transport.ts";
import type { Cancel, Clock } from "../../../lib/clock.ts";
import { NetError } from "../../../lib/error.ts";
import { FakeDisk } from "../../fake-kernel/files.ts";
import { seededRandom } from "../../support/random.ts";
import { Timeline } from "./timeline.ts";

const LATENCY_MS = 1;
const START_TIME = 1_800_000_000_000;

/** A machine. Its disk outlives its processes. */
export interface Host {
  readonly id: string;
  /** Defaults to the ID. */
  readonly hostname?: string;
  readonly ip: string;
  readonly endpoint: string;
  readonly clockSkewMs: number;
  disk: FakeDisk;
  /** Hosts can communicate only if they are on the same side of a partition. */
  side: number;
  /** Drops peer RPC but not gossip, like a firewall that blocks TCP. */
  blocksRpc: boolean;
  process: HostProcess | undefined;
}

/** Replaces sockets, encryption, timers and disks. Everything above them is product code. */
export class Network {
  readonly time = new Timeline();
  readonly hosts: Host[] = [];
  readonly random: () => number;
  rpcCalls = 0;
  /** Decides the outcome of the peer RPC handshake. */
  authenticate: (client: Host, server: Host) => boolean = () => true;

  constructor(seed: number) {
    this.random = seededRandom(seed);
  }

  addHost(): Host {
    const number = this.hosts.length + 1;
    const ip = `10.0.${number >> 8}.${number & 255}`;
    const host: Host = {
      id: `n${number}`,
      ip,
      endpoint: `${ip}:62501`,
      clockSkewMs: Math.round((this.random() - 0.5) * 3_600_000),
      disk: new FakeDisk(),
      side: 0,
      blocksRpc: false,
      process: undefined,
    };
    this.hosts.push(host);
    return host;
  }

  /** Ends the host's process without warning and loses unflushed writes. */
  cutPower(host: Host): void {
    host.process = undefined;
    host.disk = host.disk.powerCut(this.random);
  }
}

/** The environment of one run of an agent. Its timers and messages stop when the host loses power. */
export class HostProcess {
  readonly clock: Clock;
  readonly rpc: RpcDispatcher;
  /** Number of gossip packets that were sealed with an unknown key. */
  foreignPackets = 0;
  checkPeer: PeerCheck = () => {};
  readonly #network: Network;
  readonly #host: Host;
  #gossip: { readonly node: TransportOptions["node"]; keys: KeyRing } | undefined;
  #cancelTick: Cancel | undefined;

  constructor(network: Network, host: Host) {
    const { time } = network;
    this.#network = network;
    this.#host = host;
    host.process = this;
    this.clock = {
      now: () => START_TIME + host.clockSkewMs + time.now,
      monotonic: () => time.now,
      schedule: (delayMs, action) => time.schedule(delayMs, () => host.process === this && action()),
    };
    this.rpc = new RpcDispatcher(
      host.id,
      (node, { name, timeoutMs }, request) => this.#call(node, name, request, timeoutMs),
      (node, tried) => this.checkPeer(node, tried),
    );
  }

  async startTransport({ node, keys }: TransportOptions): Promise<Transport> {
    const gossip = { node, keys };
    this.#gossip = gossip;
    this.#sendGossip([]);
    return {
      send: (outgoing) => this.#sendGossip(outgoing),
      useKeys: (newKeys) => {
        gossip.keys = newKeys;
      },
      counts: () => {
        throw new Error("the simulation does not count packets");
      },
      sendBytes: () => {
        throw new Error("the simulation carries only gossip");
      },
      listOutdated: () => [],
      closeStreams: () => {},
      stop: (announceLeave) => {
        if (announceLeave) this.#sendGossip(node.leave());
        this.#host.process = undefined;
      },
    };
  }

  #sendGossip(outgoing: readonly Outgoing[]): void {
    if (this.#gossip === undefined) return;
    const { node, keys } = this.#gossip;
    for (const { via, to, packet } of outgoing) {
      const target = this.#network.hosts.find(({ endpoint }) => endpoint === to);
      this.#deliver(target, (peer) => {
        if (peer.#gossip === undefined) return;
        if (findKey(peer.#gossip.keys, keys.primary.fingerprint) === undefined) peer.foreignPackets += 1;
        else peer.#sendGossip(peer.#gossip.node.receive(via, this.#host.endpoint, packet));
      });
    }
    this.#cancelTick?.();
    this.#cancelTick = this.clock.schedule(node.nextWake() - this.clock.monotonic(), () =>
      this.#sendGossip(node.tick()),
    );
  }

  #call(node: string, method: string, request: unknown, timeoutMs = DEFAULT_RPC_TIMEOUT_MS): Promise<unknown> {
    const { promise, resolve, reject } = Promise.withResolvers<unknown>();
    const cancel = this.clock.schedule(timeoutMs, () => {
      reject(new NetError("timeout", { tried: `call ${method} on node ${node}`, reason: "the request timed out" }));
    });
    const target = this.#network.hosts.find(({ id, blocksRpc }) => id === node && !blocksRpc && !this.#host.blocksRpc);
    const body = copyMessage(request);
    this.#network.rpcCalls += 1;
    this.#deliver(target, (peer) => {
      const response = this.#network.authenticate(this.#host, peer.#host)
        ? peer.rpc.dispatch(method, body, this.#host.id).then(copyMessage)
        : Promise.reject(new NetError("permission", { tried: `call ${method} on node ${node}` }));
      const respond = (): void => peer.#deliver(this.#host, (caller) => caller === this && resolve(response));
      response.then(respond, respond);
    });
    return promise.finally(cancel);
  }

  #deliver(target: Host | undefined, receive: (peer: HostProcess) => void): void {
    const peer = target?.process;
    if (peer === undefined || this.#host.process !== this || target?.side !== this.#host.side) return;
    peer.clock.schedule(LATENCY_MS, () => receive(peer));
  }
}

function copyMessage(message: unknown): unknown {
  const json = JSON.stringify(message ?? null);
  if (Buffer.byteLength(json) > MAX_RPC_BYTES) throw new Error("the message exceeds the peer RPC limit");
  return JSON.parse(json);
}
