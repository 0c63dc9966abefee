import type { Cluster, ClusterNode } from "../../../../cluster/networks/cluster.ts";
import type { KnownCluster } from "../../../../cluster/source.ts";
import type { Wireguard, WireguardChange, WireguardKey, WireguardState } from "../../../../kernel/links/wireguard.ts";
import { ipKey } from "../../../../kernel/object-keys.ts";
import { memoLast } from "../../../../lib/collections/memo.ts";
import { hasErrno, NetError } from "../../../../lib/error.ts";
import type { Log } from "../../../../lib/log.ts";
import type { EncryptionInput } from "../../model.ts";
import { computePeers, type DesiredPeer, findTranslatedPeers, planDevice, recoverKeys } from "../../peers.ts";
import type { WireguardDevice } from "./device.ts";

export interface ConfigurationInput extends KnownCluster {
  readonly self: ClusterNode;
  /** Undefined if encryption is off. The device then keeps its keys and its port. */
  readonly input: EncryptionInput | undefined;
  readonly isBroken: (node: string) => boolean;
}

export interface Configuration {
  readonly port: number;
  readonly peers: readonly DesiredPeer[];
  readonly hasChanged: boolean;
  /** The peers that the tunnel reaches through NAT. */
  readonly translated: readonly ClusterNode[];
  /** The time of the last handshake in Unix milliseconds, by public key. */
  readonly handshakes: ReadonlyMap<WireguardKey, number | undefined>;
}

/** Keeps the keys, the port and the peers of the WireGuard device in sync with the cluster. */
export class DeviceConfigurator {
  readonly #device: WireguardDevice;
  readonly #log: Log;
  readonly #computePeers = memoLast(computePeersOfInput);
  /** The advertised endpoints at the last pass, by public key. */
  #endpoints = new Map<WireguardKey, string>();

  constructor(device: WireguardDevice, log: Log) {
    this.#device = device;
    this.#log = log;
  }

  async configure(wireguard: Wireguard, configuration: ConfigurationInput): Promise<Configuration> {
    const { cluster, self, input, isComplete, isBroken } = configuration;
    const state = await this.#read(wireguard);
    const port = input?.port ?? state.port;
    const present = recoverKeys(cluster, state);
    // A node withdraws its key as soon as it turns encryption off, possibly before this node has learned the mode.
    // The key stays in use while the node answers with it, unless the node is distrusted.
    const withdrawn = [...present].filter(
      ([node]) => input === undefined || !(input.peers.has(node) || input.distrusted.has(node) || isBroken(node)),
    );
    const peers = this.#computePeers(cluster, self, input, withdrawn.length === 0 ? undefined : withdrawn, port);
    const hasMoved = (peer: DesiredPeer) =>
      (this.#endpoints.get(peer.publicKey) ?? endpointKey(peer)) !== endpointKey(peer);
    const change = planDevice({ privateKey: input?.privateKey?.toHex(), port, peers }, state, {
      removing: isComplete,
      resetsEndpoint: (peer) => hasMoved(peer) || isBroken(peer.node.name),
    });
    // A removed node loses its access even if the view is incomplete.
    const revoked = [...present].filter(([node]) => input?.revoked.has(node));
    if (revoked.length > 0)
      await wireguard.change({ peers: revoked.map(([, publicKey]) => ({ publicKey, remove: true })) });
    if (change !== undefined) await this.#apply(wireguard, change);
    this.#endpoints = new Map(peers.map((peer) => [peer.publicKey, endpointKey(peer)]));
    return {
      port,
      peers,
      hasChanged: change !== undefined,
      translated: input?.nat === undefined ? [] : findTranslatedPeers(peers, state, input.nat),
      handshakes: new Map(state.peers.map((peer) => [peer.publicKey, peer.lastHandshake])),
    };
  }

  /** Removes the device if its process hangs or has lost its socket, so that the next pass replaces the device. */
  async #read(wireguard: Wireguard): Promise<WireguardState> {
    try {
      return await wireguard.read();
    } catch (error) {
      if (wireguard.implementation === "wireguard-go" && (hasErrno(error, "ETIMEDOUT") || !this.#device.hasProcess())) {
        await this.#device.remove();
      }
      throw error;
    }
  }

  async #apply(wireguard: Wireguard, change: WireguardChange): Promise<void> {
    try {
      await wireguard.change(change);
    } catch (cause) {
      if (!hasErrno(cause, "EADDRINUSE")) throw cause;
      throw new NetError("busy", {
        tried: "configure the WireGuard device",
        reason: `another program uses UDP port ${change.port}`,
        remedy: `stop that program; \`ss -ulpn sport = ${change.port}\` shows its name`,
        cause,
      });
    }
    const peers = new Set(change.peers.map(({ publicKey }) => publicKey)).size;
    this.#log.info("WireGuard device changed", { peers, newKey: change.privateKey !== undefined });
  }
}

function computePeersOfInput(
  cluster: Cluster,
  self: ClusterNode,
  input: EncryptionInput | undefined,
  withdrawn: readonly (readonly [string, WireguardKey])[] | undefined,
  port: number,
): DesiredPeer[] {
  const published = [...(input?.peers ?? [])].map(([node, key]) => [node, key.toHex()] as const);
  const keys = [...published, ...(withdrawn ?? [])].filter(([node]) => !input?.revoked.has(node));
  return computePeers(cluster, self, new Map(keys), port, input?.nat);
}

function endpointKey({ endpoint }: DesiredPeer): string {
  return endpoint === undefined ? "" : `${ipKey(endpoint.ip)} ${endpoint.port}`;
}
