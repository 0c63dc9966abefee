import { createSocket, type Socket } from "node:dgram";
import { MESOS_DNS_PORT } from "../dns/agent-dns.ts";
import { type Endpoint, formatEndpoint } from "../dns/endpoint.ts";
import type { Forwarder } from "../dns/forward/forwarder.ts";
import { startForwarder } from "../dns/forwarding.ts";
import { decodeQuery } from "../dns/message.ts";
import { isUnder, type Name } from "../dns/name.ts";
import { encodeReply } from "../dns/reply.ts";
import { maxResponseBytes, type Transport } from "../dns/respond.ts";
import type { DnsSettings } from "../dns/settings.ts";
import { listenTcp, type TcpServer } from "../dns/tcp.ts";
import { formatIp, type Ip } from "../lib/address.ts";
import { createJsonLog } from "../lib/log.ts";
import { answerFromSnapshot, type DnsSnapshot } from "./dns-snapshot.ts";

/** Upstream servers do not know these zones. */
const CLUSTER_ZONES = ["thisdcos.directory", "thisdcos.global", "dcos.directory", "spartan", "zk"];
const CACHE_BYTES = 1 << 20;

/**
 * A temporary DNS server for the time between two permanent servers. It answers cluster names from a snapshot and
 * forwards other names. It drops any query that it cannot answer, so that the client retries instead of failing.
 */
export class DnsBridge {
  readonly #snapshot: () => DnsSnapshot;
  readonly #forwarder: Forwarder;
  readonly #localZones: readonly Name[];
  readonly #udp = new Map<string, Socket>();
  readonly #tcp = new Map<string, TcpServer>();

  constructor(snapshot: () => DnsSnapshot, settings: DnsSettings, masters: readonly Ip[]) {
    const { listen, upstreams = [], forwardZones, custom } = settings;
    const mesos = { zone: "mesos", upstreams: masters.map((ip) => ({ ip, port: MESOS_DNS_PORT })) };
    const zones = [{ ...mesos, assumed: true }, { zone: "", upstreams }, ...forwardZones];
    const log = createJsonLog(
      "migrate",
      "error",
      () => new Date(),
      () => {},
    );
    this.#snapshot = snapshot;
    this.#localZones = [...CLUSTER_ZONES, ...custom.map(({ name }) => name)];
    this.#forwarder = startForwarder({ zones, listen, cacheBytes: CACHE_BYTES, log });
  }

  isBound(endpoint: Endpoint): boolean {
    return this.#udp.has(formatEndpoint(endpoint));
  }

  /**
   * Binds a UDP socket, and closes the previous one. Does nothing if another server has the address exclusively. Both
   * the DC/OS daemon and the agent set SO_REUSEADDR, and Linux then delivers queries to the newest socket.
   */
  async bind(endpoint: Endpoint): Promise<void> {
    const socket = createSocket({ type: endpoint.ip.family === 4 ? "udp4" : "udp6", reuseAddr: true });
    socket.on("message", async (message, { address, port }) => {
      const reply = await this.#answer(message, "udp");
      // The socket may have been replaced while the query was forwarded.
      if (reply !== undefined) this.#udp.get(formatEndpoint(endpoint))?.send(reply, port, address, () => {});
    });
    const isBound = await new Promise<boolean>((resolve) => {
      socket.on("error", () => resolve(false));
      socket.bind(endpoint.port, formatIp(endpoint.ip), () => resolve(true));
    });
    (isBound ? this.#udp.get(formatEndpoint(endpoint)) : socket)?.close();
    if (isBound) this.#udp.set(formatEndpoint(endpoint), socket);
  }

  /** Listens on TCP if the port is free. The agent can share the port with this listener; the DC/OS daemon cannot. */
  listenTcp(endpoint: Endpoint): void {
    const key = formatEndpoint(endpoint);
    if (this.#tcp.has(key)) return;
    try {
      this.#tcp.set(
        key,
        listenTcp(formatIp(endpoint.ip), endpoint.port, (message) => this.#answer(message, "tcp")),
      );
    } catch {
      // The previous server is still listening.
    }
  }

  stop(): void {
    for (const socket of this.#udp.values()) socket.close();
    this.#udp.clear();
    for (const server of this.#tcp.values()) server.stop();
    this.#forwarder.stop();
  }

  async #answer(message: Uint8Array, transport: Transport): Promise<Uint8Array | undefined> {
    const decoded = decodeQuery(message);
    if (decoded.outcome !== "query") return undefined;
    const { query } = decoded;
    const reply = answerFromSnapshot(this.#snapshot(), query);
    if (reply !== undefined)
      return encodeReply(query, reply, { limit: maxResponseBytes(query, transport), recursion: true });
    if (this.#localZones.some((zone) => isUnder(query.name, zone))) return undefined;
    const forwarded = await this.#forwarder.forward(query, transport);
    // Anything but an upstream's message is the forwarder's own error.
    return forwarded instanceof Uint8Array ? forwarded : undefined;
  }
}
