import { parseIp, parsePrefix } from "../../lib/address.ts";
import { messageOf, stackOf, tryOr } from "../../lib/error.ts";
import { ConnectionLimiter } from "../../lib/listeners/limiter.ts";
import { pollUntil, sleep } from "../../lib/scheduling/poll.ts";
import type { Services } from "../../lib/services.ts";
import type { Transport } from "../respond.ts";
import type { DnsServer } from "../server.ts";
import type { DnsClient } from "../short-names.ts";
import { type AnswerMessage, listenTcp, type TcpServer } from "../tcp.ts";
import type { SandboxAccess } from "./access.ts";
import { ContainerAnswers, type NameSources } from "./answer.ts";
import { Relay } from "./relay.ts";
import { TurnQueue } from "./turn-queue.ts";
import { UdpListener } from "./udp.ts";

const DRAIN_TIMEOUT_MS = 2000;
const DRAIN_POLL_MS = 10;

export interface SandboxServerOptions extends NameSources, Pick<Services, "log" | "clock"> {
  readonly cluster: Pick<DnsServer, "serves" | "answer" | "confinement" | "serveContainer" | "restrictContainer">;
  readonly accessSandbox: (id: number) => SandboxAccess;
}

interface SandboxClient {
  readonly id: number;
  readonly client: DnsClient;
}

/** The calls from the privileged half of the containers' resolvers to the unprivileged half. */
export interface SandboxControl {
  /** Ignores an open sandbox. If this method throws, the caller must call `closeSandbox`. */
  openSandbox(sandbox: SandboxClient): Promise<void>;
  updateSandbox(sandbox: SandboxClient): Promise<void>;
  /** Waits for the pending queries. */
  drainSandbox(id: number): Promise<void>;
  closeSandbox(id: number): Promise<void>;
}

export interface SandboxServers extends SandboxControl {
  /** Makes the workers forget the short names of the selected containers. Call whenever those names may change. */
  withdrawShortNames(isAffected: (client: DnsClient) => boolean): void;
  applySettings(): void;
}

/** Answers the queries of containers on sockets that a privileged process has opened. */
export function createSandboxServers(options: SandboxServerOptions): SandboxServers {
  const limiter = new ConnectionLimiter("container-dns", options.clock);
  const servers = new Map<number, SandboxServer>();
  // Docker's resolver sends a container's external queries to the node's server, through the internal network.
  options.cluster.confinement.hasWayOut = (address) => servers.values().some((server) => server.hasWayOut(address));
  return {
    applySettings() {
      for (const server of servers.values()) server.applySettings();
    },
    async openSandbox(sandbox) {
      if (servers.has(sandbox.id)) return;
      servers.getOrInsertComputed(sandbox.id, () => new SandboxServer(options, sandbox)).open(limiter);
    },
    updateSandbox: async ({ id, client }) => servers.get(id)?.setClient(client),
    drainSandbox: async (id) => servers.get(id)?.drain(),
    async closeSandbox(id) {
      servers.get(id)?.close();
      servers.delete(id);
    },
    withdrawShortNames(isAffected) {
      for (const server of servers.values()) server.withdrawShortNames(isAffected);
    },
  };
}

class SandboxServer {
  #client: DnsClient;
  readonly #id: number;
  readonly #options: SandboxServerOptions;
  readonly #access: SandboxAccess;
  readonly #relay: Relay;
  readonly #answers: ContainerAnswers;
  readonly #tcpTurns = new TurnQueue<() => void>((answer) => answer());
  #udp: UdpListener | undefined;
  #tcp: TcpServer | undefined;
  #udpSocket: number | undefined;
  #pending = 0;

  constructor(options: SandboxServerOptions, { id, client }: SandboxClient) {
    const access = options.accessSandbox(id);
    this.#client = client;
    this.#id = id;
    this.#options = options;
    this.#access = access;
    this.#relay = new Relay({ connect: (transport) => access.connectRelay(transport), clock: options.clock });
    this.#answers = new ContainerAnswers({
      ...options,
      client: () => this.#client,
      fastPath: () => this.#udp?.socket,
      relay: (message, transport) => this.#relay.exchange(message, transport),
      // The privileged half releases a container first, and may do so while a query is pending.
      listOtherSubnets: () => tryOr(() => access.listOtherSubnets(), []).map((text) => parsePrefix(text)),
      listAwaitedServers: () => tryOr(() => access.listAwaitedServers(), []).map((text) => parseIp(text)),
    });
  }

  open(limiter: ConnectionLimiter): void {
    const admit: ConnectionLimiter["admit"] = (_address, close) =>
      limiter.admit(this.#client.addresses[0] ?? `container ${this.#id}`, close);
    const answer: AnswerMessage = (message) => this.#answerInTurn(message);
    this.#tcp = listenTcp(this.#access.takeListener("tcp"), 0, answer, this.#options.clock, { admit });
    const fd = this.#access.takeListener("udp");
    this.#udpSocket = fd;
    this.applySettings();
    this.#udp = new UdpListener(this.#options.cluster, fd, (message) => this.#answer(message, "udp"));
  }

  setClient(client: DnsClient): void {
    this.#client = client;
    this.applySettings();
  }

  applySettings(): void {
    const { cluster } = this.#options;
    this.#udp?.socket.withdrawShortNames();
    if (this.#udpSocket !== undefined)
      cluster.restrictContainer(this.#udpSocket, cluster.confinement.isCandidate(this.#client));
  }

  /** Returns true if the container has the address, and is not confined. */
  hasWayOut(address: string): boolean {
    return this.#client.addresses.includes(address) && this.#answers.findConfinement() === undefined;
  }

  withdrawShortNames(isAffected: (client: DnsClient) => boolean): void {
    if (this.#udp?.socket.hasShortNames === true && isAffected(this.#client)) this.#udp.socket.withdrawShortNames();
  }

  async drain(): Promise<void> {
    const { clock } = this.#options;
    const deadline = clock.monotonic() + DRAIN_TIMEOUT_MS;
    // The pause lets the event loop read the queries that are still in the TCP sockets.
    await Promise.all([sleep(clock, DRAIN_POLL_MS), this.#udp?.socket.flush(DRAIN_TIMEOUT_MS)]);
    const isIdle = (): boolean => this.#pending + (this.#udp?.queued ?? 0) + this.#tcpTurns.length === 0;
    await pollUntil(clock, deadline - clock.monotonic(), isIdle, DRAIN_POLL_MS);
  }

  close(): void {
    this.#udp?.close();
    this.#tcp?.stop();
    this.#relay.close();
  }

  /** One read from a TCP connection can hold thousands of queries. If the queue is full, the connection closes. */
  #answerInTurn(message: Uint8Array): ReturnType<AnswerMessage> {
    if (this.#tcpTurns.trySpend()) return this.#answer(message, "tcp");
    return new Promise((resolve) => {
      if (!this.#tcpTurns.add(() => resolve(this.#answer(message, "tcp")))) resolve(undefined);
    });
  }

  #answer(message: Uint8Array, transport: Transport): ReturnType<AnswerMessage> {
    try {
      const reply = this.#answers.answer(message, transport);
      if (!(reply instanceof Promise)) return reply;
      this.#pending++;
      return reply.catch((error: unknown) => this.#handleFailure(error)).finally(() => this.#pending--);
    } catch (error) {
      return this.#handleFailure(error);
    }
  }

  #handleFailure(error: unknown): undefined {
    this.#options.log.error("answering failed", { error: messageOf(error), stack: stackOf(error) });
  }
}
