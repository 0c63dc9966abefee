import type { NodeKeys } from "../../facts/kinds/node.ts";
import type { Wire } from "../../gossip/connection.ts";
import type { RpcHandler } from "../../gossip/transport.ts";
import { NetError } from "../../lib/error.ts";
import { equalBytes } from "../../lib/formats/bytes.ts";
import type { ConnectionSlot } from "../../lib/listeners/limiter.ts";
import type { Services } from "../../lib/services.ts";
import type { ClusterDefinition } from "../definition/definition.ts";
import { JoinTokens } from "../join/tokens.ts";
import type { NatPaths } from "../nat/paths.ts";
import { TLS_MARKER } from "../rpc/protocol.ts";
import type { Rpc } from "../rpc/rpc.ts";
import { TlsTransport } from "../rpc/tls-transport.ts";
import type { IdentityKey } from "../trust/identity-key.ts";
import type { Keyring } from "../trust/keyring.ts";
import { NodeTrust } from "../trust/node-trust.ts";
import type { ClusterMember } from "./member.ts";
import { requireCurrentPeer } from "./protocol.ts";

/** The parts of the cluster source that the services use once they have started. */
interface ServiceHost {
  readonly isSettled: boolean;
  publishKeys(keys: NodeKeys): void;
  forget(nodes: readonly string[]): Promise<void>;
  onChange(): void;
}

export interface PeerServicesOptions extends Pick<Services, "files" | "log" | "clock" | "retries"> {
  readonly member: ClusterMember;
  readonly nat: Pick<NatPaths, "isSeparated" | "routeConnection">;
  readonly definition: ClusterDefinition;
  readonly identityKey: IdentityKey;
  readonly keyring: Keyring;
  readonly stateDir: string;
  readonly acceptJoin: (from: string, wire: Wire) => RpcHandler;
  readonly host: () => ServiceHost | undefined;
}

/** Connects peer RPC and node trust to the gossip port. */
export class PeerServices {
  readonly rpc: Rpc;
  readonly trust: NodeTrust;
  readonly #tls: TlsTransport;
  readonly #acceptJoin: PeerServicesOptions["acceptJoin"];

  constructor(options: PeerServicesOptions) {
    const { clock, member, keyring, identityKey, files, stateDir, log, host } = options;
    const tokens = new JoinTokens(files, stateDir, clock.now);
    this.#tls = new TlsTransport({
      self: member.id,
      key: identityKey,
      keyring,
      identities: () => this.trust.identities,
      endpointOf: (node) => routeCall(options.nat, node, this.trust.endpointOf(node)),
      checkPeer: (node, tried) => requireCurrentPeer(member, node, tried),
      clock,
      log,
    });
    this.rpc = this.#tls.rpc;
    this.#acceptJoin = options.acceptJoin;
    this.trust = new NodeTrust({
      ...options,
      publicKey: identityKey.publicKey,
      rpc: this.rpc,
      clock,
      random: Math.random,
      randomBytes: (count) => crypto.getRandomValues(new Uint8Array(count)),
      useKeys: (keys) => member.transport.useKeys(keys),
      foreignPackets: () => member.transport.counts().foreign,
      revokeTokens: () => tokens.revokeAllDurably(),
      isSettled: () => host()?.isSettled === true,
      advertise: (keys) => host()?.publishKeys(keys),
      forget: async (nodes) => host()?.forget(nodes),
      onProblem: () => host()?.onChange(),
    });
  }

  /** Selects the protocol for a connection that is not a gossip stream. */
  accept(from: string, wire: Wire, slot: ConnectionSlot): RpcHandler {
    let prefix = new Uint8Array(0);
    let handler: RpcHandler | undefined;
    return {
      receive: (bytes) => {
        if (handler !== undefined) return handler.receive(bytes);
        prefix = Buffer.concat([prefix, bytes]);
        if (prefix.length < TLS_MARKER.length) return;
        const isTls = equalBytes(prefix.subarray(0, TLS_MARKER.length), TLS_MARKER);
        handler = isTls ? this.#tls.accept(from, wire, slot) : this.#acceptJoin(from, wire);
        handler.receive(isTls ? prefix.subarray(TLS_MARKER.length) : prefix);
      },
      drain: () => handler?.drain(),
      closed: () => handler?.closed(),
    };
  }

  async stop(): Promise<void> {
    this.#tls.stop();
    await this.trust.stop();
  }
}

function routeCall(nat: PeerServicesOptions["nat"], node: string, advertised: string): string {
  const tried = `query node ${node}`;
  if (nat.isSeparated(node)) {
    const remedy = "run the command on a node with a public address";
    throw new NetError("unavailable", { tried, reason: "that node and this node are behind different NATs", remedy });
  }
  const endpoint = nat.routeConnection(advertised);
  if (endpoint !== undefined) return endpoint;
  throw new NetError("unavailable", { tried, reason: "the node is behind NAT, and no path to it is known yet" });
}
