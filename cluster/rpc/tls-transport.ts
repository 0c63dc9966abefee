import type { SecureContext } from "node:tls";
import type { GenericSchema } from "valibot";
import type { Wire } from "../../gossip/connection.ts";
import { parseEndpoint } from "../../gossip/endpoint.ts";
import type { ClusterKey } from "../../gossip/key.ts";
import { RPC_MAGIC, type RpcHandler } from "../../gossip/transport.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import { validateJson } from "../../lib/formats/schema.ts";
import type { ConnectionSlot } from "../../lib/listeners/limiter.ts";
import { withTimeLimit } from "../../lib/scheduling/time-limit.ts";
import type { Services } from "../../lib/services.ts";
import type { Identities, Verdict } from "../trust/identities.ts";
import type { IdentityKey } from "../trust/identity-key.ts";
import type { Keyring } from "../trust/keyring.ts";
import { type PeerCheck, RpcDispatcher } from "./dispatcher.ts";
import {
  clientHelloSchema,
  createProofs,
  encodeFailure,
  encodeMessage,
  MAX_HELLO_BYTES,
  MAX_MESSAGE_BYTES,
  replySchema,
  requestSchema,
  serverHelloSchema,
  TLS_MARKER,
  verifyProofs,
} from "./protocol.ts";
import { DEFAULT_RPC_TIMEOUT_MS, NoResponseError, type RpcMethod } from "./rpc.ts";
import { createTlsContext, type Side, TlsChannel, type TlsSession } from "./tls-channel.ts";

const MAX_CONCURRENT_CALLS = 32;
const MAX_HANDLER_MS = 120_000;

const REJECTIONS: Readonly<Record<Exclude<Verdict, "trusted">, string>> = {
  removed: "was removed from the cluster",
  mismatch: "does not have its pinned identity key",
  unknown: "has neither a trusted identity key nor the current cluster secret",
};

export interface TlsTransportOptions extends Pick<Services, "log" | "clock"> {
  readonly self: string;
  readonly key: IdentityKey;
  readonly keyring: Pick<Keyring, "keys" | "rotation">;
  readonly identities: () => Pick<Identities, "admit" | "recordVerdict">;
  /** Throws a NetError if the node cannot be called. */
  readonly endpointOf: (node: string) => string;
  readonly checkPeer?: PeerCheck;
}

/** Carries peer RPC over TLS. Each call has its own connection, so a revocation takes effect immediately. */
export class TlsTransport {
  readonly rpc: RpcDispatcher;
  readonly #options: TlsTransportOptions;
  /** All outgoing calls, including the queued ones. */
  readonly #calls = new Set<AbortController>();
  readonly #queued = new Set<() => void>();
  #context: SecureContext | undefined;
  #isStopped = false;

  constructor(options: TlsTransportOptions) {
    this.#options = options;
    this.rpc = new RpcDispatcher(
      options.self,
      (node, method, body) => this.#call(node, method, body),
      options.checkPeer,
    );
  }

  /** Serves a connection that started with {@link TLS_MARKER}. The slot enforces the handshake and idle deadlines. */
  accept(from: string, wire: Wire, slot: ConnectionSlot): RpcHandler {
    const channel = this.#openChannel("server", wire);
    this.#serve(channel, slot, from).catch((error: unknown) => {
      this.#options.log.debug("peer RPC connection failed", { address: from, problem: messageOf(error) });
      channel.close();
    });
    return channel;
  }

  /** Rejects all current and future outgoing calls. */
  stop(): void {
    this.#isStopped = true;
    for (const call of this.#calls) call.abort(new Error("the agent is stopping"));
  }

  async #serve(channel: TlsChannel, slot: ConnectionSlot, from: string): Promise<void> {
    const { self, keyring, clock } = this.#options;
    const session = await channel.handshake();
    const hello = await readMessage(channel, clientHelloSchema, MAX_HELLO_BYTES);
    const { verdict, sharedKeys } = this.#authenticate("client", session, hello, from);
    // Send proofs only for the keys that the client has proved to know. Proofs for other keys would let any client test
    // guesses of the secret offline.
    const proofs = createProofs(sharedKeys, "server", session.binding);
    channel.send(JSON.stringify({ node: self, proofs, verdict, generation: keyring.rotation.generation }));
    if (verdict !== "trusted") return;
    slot.touch();
    const { method, body } = await readMessage(channel, requestSchema, MAX_MESSAGE_BYTES);
    if (this.#authenticate("client", session, hello, from).verdict !== "trusted")
      throw new Error("the caller is no longer trusted");
    const tried = `serve ${method} on node ${self}`;
    const result = withTimeLimit(MAX_HANDLER_MS, this.rpc.dispatch(method, body, hello.node), clock, () =>
      Promise.reject(timeoutError(tried)),
    );
    try {
      channel.send(encodeMessage({ body: await slot.hold(result) }, tried));
    } catch (error) {
      channel.send(encodeFailure(error, tried));
    }
  }

  async #call(node: string, method: RpcMethod<unknown, unknown>, body: unknown): Promise<unknown> {
    const { clock, endpointOf } = this.#options;
    const tried = `call ${method.name} on node ${node}`;
    if (this.#isStopped) throw new NetError("unavailable", { tried, reason: "the agent is stopping" });
    const request = encodeMessage({ method: method.name, body }, tried);
    const endpoint = endpointOf(node);
    const call = new AbortController();
    const cancel = clock.schedule(method.timeoutMs ?? DEFAULT_RPC_TIMEOUT_MS, () => call.abort(timeoutError(tried)));
    this.#calls.add(call);
    try {
      const channel = await this.#connect(endpoint, call.signal);
      await this.#greet(channel, node, endpoint, tried);
      channel.send(request);
      const reply = await readMessage(channel, replySchema, MAX_MESSAGE_BYTES);
      if (reply.error !== undefined) {
        const { code, said: reason, ...details } = reply.error;
        throw new NetError(code, { ...details, ...(reason !== undefined && { reason }) });
      }
      return reply.body;
    } catch (error) {
      if (error instanceof NetError) throw error;
      throw new NoResponseError("unavailable", tried, `${endpoint}: ${messageOf(error)}`, error);
    } finally {
      cancel();
      call.abort();
      this.#calls.delete(call);
      this.#dialQueued();
    }
  }

  /** Connects when a call slot is free. The signal closes the connection. */
  #connect(endpoint: string, signal: AbortSignal): Promise<TlsChannel> {
    const { promise, resolve, reject } = Promise.withResolvers<TlsChannel>();
    const { host: hostname, port } = parseEndpoint(endpoint);
    let channel: TlsChannel | undefined;
    const socket: Bun.SocketHandler = {
      open: (opened) => {
        if (signal.aborted) return opened.terminate();
        opened.write(Buffer.concat([RPC_MAGIC, TLS_MARKER]));
        channel = this.#openChannel("client", { write: (bytes) => opened.write(bytes), end: () => opened.close() });
        resolve(channel);
      },
      data: (_, bytes) => channel?.receive(bytes),
      drain: () => channel?.drain(),
      close: () => channel?.close(),
      error: (_, error) => channel?.close(error),
    };
    const dial = (): void => void Bun.connect({ hostname, port, socket }).catch(reject);
    signal.addEventListener("abort", () => {
      this.#queued.delete(dial);
      channel?.close(signal.reason);
      reject(signal.reason);
    });
    this.#queued.add(dial);
    this.#dialQueued();
    return promise;
  }

  #dialQueued(): void {
    for (const dial of this.#queued) {
      if (this.#calls.size - this.#queued.size >= MAX_CONCURRENT_CALLS) return;
      this.#queued.delete(dial);
      dial();
    }
  }

  /** Exchanges hellos. Throws unless the server is the expected node and both sides trust each other. */
  async #greet(channel: TlsChannel, node: string, endpoint: string, tried: string): Promise<void> {
    const { self, identities } = this.#options;
    const session = await channel.handshake();
    channel.send(JSON.stringify({ node: self, proofs: createProofs(this.#clusterKeys(), "client", session.binding) }));
    const hello = await readMessage(channel, serverHelloSchema, MAX_HELLO_BYTES);
    if (hello.node !== node) throw new Error(`the address now belongs to node ${hello.node}`);
    const { verdict } = this.#authenticate("server", session, hello, endpoint);
    if (verdict !== "trusted")
      throw new NetError("permission", {
        tried,
        reason: `that node ${REJECTIONS[verdict]}`,
        remedy: "run `dcos-net status` on that node",
      });
    identities().recordVerdict(hello.verdict, hello.generation);
    if (hello.verdict !== "trusted")
      throw new NetError("permission", {
        tried,
        reason: `this node ${REJECTIONS[hello.verdict]}`,
        remedy: "run `dcos-net status` on this node",
      });
  }

  #authenticate(
    peer: Side,
    { peerKey, binding }: TlsSession,
    { node, proofs }: { node: string; proofs: string[] },
    endpoint: string,
  ) {
    const sharedKeys = verifyProofs(this.#clusterKeys(), peer, binding, proofs);
    const secrets = sharedKeys.map(({ fingerprint }) => fingerprint.toHex());
    const host = parseEndpoint(endpoint).host.replace(/^::ffff:/, "");
    return { sharedKeys, verdict: this.#options.identities().admit({ node, publicKey: peerKey, secrets, host }) };
  }

  #clusterKeys(): ClusterKey[] {
    const { primary, others } = this.#options.keyring.keys();
    return [primary, ...others];
  }

  #openChannel(side: Side, wire: Wire): TlsChannel {
    this.#context ??= createTlsContext(this.#options.key);
    return new TlsChannel(side, this.#context, wire);
  }
}

async function readMessage<T>(channel: TlsChannel, schema: GenericSchema<unknown, T>, maxBytes: number): Promise<T> {
  return validateJson(schema, await channel.read(maxBytes), (problem) => new Error(`malformed message (${problem})`));
}

function timeoutError(tried: string): NetError {
  return new NoResponseError("timeout", tried, "the request timed out");
}
