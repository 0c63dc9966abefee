import type { Kernel, Netns } from "../../kernel/kernel.ts";
import { PortRedirect } from "../../kernel/nft/port-redirect.ts";
import { SocketDiag } from "../../kernel/socket-diag.ts";
import { formatIp, type Ip, isLoopback, type Prefix, parseIp } from "../../lib/address.ts";
import { messageOf } from "../../lib/error.ts";
import type { ConnectionLimiter } from "../../lib/listeners/limiter.ts";
import { pollUntil, sleep } from "../../lib/poll.ts";
import type { Services } from "../../lib/services.ts";
import type { Endpoint } from "../endpoint.ts";
import type { Transport } from "../respond.ts";
import type { DnsClient } from "../short-names.ts";
import { type AnswerMessage, listenTcp, type TcpServer } from "../tcp.ts";
import { ContainerAnswers, type NameSources } from "./answer.ts";
import { RELAY_MARK, Relay } from "./relay.ts";
import { UdpListener } from "./udp.ts";

/** The address of Docker's resolver in every container. */
const DOCKER_RESOLVER: Endpoint = { ip: parseIp("127.0.0.11"), port: 53 };

const DRAIN_TIMEOUT_MS = 2000;
const DRAIN_POLL_MS = 10;

export interface SandboxEnvironment extends NameSources, Pick<Services, "log" | "clock"> {
  /** The name of the nftables table in each container. */
  readonly table: string;
  readonly kernel: Kernel;
}

/** The resolver in one container's network namespace: its sockets and the redirect to them. */
export class Sandbox {
  readonly netns: Netns;
  readonly #environment: SandboxEnvironment;
  readonly #client: () => DnsClient;
  readonly #inner: Kernel;
  readonly #relay: Relay;
  readonly #answers: ContainerAnswers;
  readonly #udp = new UdpListener((message) => this.#answer(message, "udp"));
  #tcp: TcpServer | undefined;
  #redirect: PortRedirect | undefined;
  #pending = 0;
  #isClosed = false;

  /** Takes ownership of `netns`. */
  constructor(environment: SandboxEnvironment, netns: Netns, client: () => DnsClient) {
    this.netns = netns;
    this.#environment = environment;
    this.#client = client;
    this.#inner = environment.kernel.within(netns);
    const enter = <T>(action: () => T): T => this.#inner.enter(action);
    this.#relay = new Relay({ target: DOCKER_RESOLVER, enter, clock: environment.clock });
    this.#answers = new ContainerAnswers({
      ...environment,
      client,
      relay: (message, transport) => this.#relay.exchange(message, transport),
      listOtherSubnets: () => this.#listOtherSubnets(),
      listAwaitedServers: () => this.#listAwaitedServers(),
    });
  }

  /** Starts answering the container's queries. If this method throws, the caller must call `close`. */
  async open(limiter: ConnectionLimiter): Promise<void> {
    const { table, clock } = this.#environment;
    const hostname = formatIp(DOCKER_RESOLVER.ip);
    // Docker may not have reached this step yet. While the link is down, the kernel treats the address as a broadcast
    // address, and a socket bound to it would reply from another address.
    this.#configure((kernel) => kernel.apply([{ do: "link.set", dev: "lo", set: { up: true } }]));
    const udp = await this.#inner.enter(() => this.#udp.listen(hostname));
    this.#inner.enter(() => {
      const admit: ConnectionLimiter["admit"] = (_address, close) =>
        limiter.admit(this.#client().addresses[0] ?? this.netns.path, close);
      this.#tcp = listenTcp(hostname, 0, (message) => this.#answer(message, "tcp"), clock, { admit });
      const to = { udp, tcp: this.#tcp.port };
      this.#redirect = new PortRedirect({ table, ...DOCKER_RESOLVER, to, bypassMark: RELAY_MARK });
    });
  }

  /** Passes new queries to the next resolver in the container, and waits for the pending queries. */
  async drain(): Promise<void> {
    const { clock } = this.#environment;
    this.#redirect?.retire();
    // The first pause lets the event loop read the queries that are still in the socket.
    await sleep(clock, DRAIN_POLL_MS);
    await pollUntil(clock, DRAIN_TIMEOUT_MS, () => this.#pending + this.#udp.queued === 0, DRAIN_POLL_MS);
  }

  /** Removes the redirect and releases every reference to the namespace. */
  async close(): Promise<void> {
    this.#isClosed = true;
    const removed = this.#redirect?.close();
    this.#redirect = undefined;
    this.#udp.close();
    this.#tcp?.stop();
    this.#relay.close();
    this.netns.close();
    await removed;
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
    this.#environment.log.error("answering failed", { error: messageOf(error) });
  }

  #listOtherSubnets(): Prefix[] {
    if (this.#isClosed) return [];
    const { addresses } = this.#client();
    return this.#configure((kernel) => kernel.addresses())
      .filter(({ scope, address: { ip } }) => scope === "global" && ip.family === 4)
      .map(({ address }) => address)
      .filter(({ ip }) => !addresses.includes(formatIp(ip)));
  }

  /** Docker's resolver connects a socket for each external query. */
  #listAwaitedServers(): Ip[] {
    if (this.#isClosed) return [];
    using sockets = this.#inner.enter(() => SocketDiag.open());
    const peers = sockets.established(["udp"]).map(({ peer }) => peer);
    return peers.flatMap(({ ip, port }) => (port === DOCKER_RESOLVER.port && !isLoopback(ip) ? ip : []));
  }

  /** Runs an action with a temporary netlink socket, which saves a descriptor for each container. */
  #configure<T>(action: (kernel: Kernel) => T): T {
    using kernel = this.#environment.kernel.within(this.netns);
    return action(kernel);
  }
}
