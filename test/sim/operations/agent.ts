import { DCOS_NETWORK, parseOverlayNetwork } from "../../../cluster/allocation/network.ts";
import { PoolDocuments } from "../../../cluster/definition/pool-documents.ts";
import type { MastersContext } from "../../../cluster/masters/context.ts";
import { Masters } from "../../../cluster/masters/masters.ts";
import { Keyring } from "../../../cluster/trust/keyring.ts";
import { NodeTrust } from "../../../cluster/trust/node-trust.ts";
import type { NodeState } from "../../../gossip/state.ts";
import { Retries } from "../../../lib/scheduling/retries.ts";
import { replaceDurably } from "../../../lib/storage/durable.ts";
import { SILENT_LOG } from "../../support/cluster/definition.ts";
import type { Host, Network } from "./network.ts";
import { type Replica, STATE_DIR, startReplica } from "./replica.ts";

export const SECRET_FILE = "/etc/secret";

export interface Agent extends Replica {
  readonly masters: Masters;
  readonly trust: NodeTrust;
  readonly keyring: Keyring;
  readonly pools: PoolDocuments;
  readonly publicKey: string;
  readonly seeds: readonly Host[];
}

/** Starts a replica with allocation, secret rotation and pools. A host without seeds is configured as a master. */
export async function startAgent(
  network: Network,
  host: Host,
  seeds: readonly Host[],
  state?: NodeState,
): Promise<Agent> {
  const { random } = network;
  const [files, log] = [host.disk.files(), SILENT_LOG];
  const secretFiles = {
    read: () => ({ primary: new TextDecoder().decode(files.read(SECRET_FILE)) }),
    writePrimary: (secret: string) => replaceDurably(files, SECRET_FILE, secret),
  };
  const keyring = new Keyring({ files, stateDir: STATE_DIR, secretFiles, clusterIdentity: "", log });
  const replica = await startReplica(network, host, { seeds, state, keys: keyring.keys() });
  const { member, definition, ownFacts, process, initialSync, listeners } = replica;
  const { clock, rpc } = process;
  const context = { ...replica, clock, rpc, files, random, log };
  const config: MastersContext["config"] = {
    role: seeds.length === 0 ? "master" : "agent",
    overlay_store: "file",
    overlay_subnets: "yes",
    migration_mode: "none",
    state_dir: STATE_DIR,
    vxlan_vni: 1024,
    vxlan_port: 64_000,
  };
  const initialNetwork = config.role === "master" ? parseOverlayNetwork(DCOS_NETWORK) : undefined;
  const masters = new Masters({ ...context, config, initialNetwork });
  listeners.push(() => (initialSync.isSettled && !masters.isReady ? masters.start() : masters.schedule()));
  const publicKey = Bun.CryptoHasher.hash("sha256", host.id, "hex");
  const trust = new NodeTrust({
    ...context,
    keyring,
    publicKey,
    retries: new Retries(clock, log),
    randomBytes: (length) => Uint8Array.from({ length }, () => random() * 256),
    isSettled: () => initialSync.isSettled,
    foreignPackets: () => process.foreignPackets,
    advertise: (keys) => ownFacts.publishKeys(keys),
    useKeys: (keys) => member.transport.useKeys(keys),
    forget: (nodes) => masters.commands.forget(nodes),
    async revokeTokens() {},
    onProblem() {},
  });
  ownFacts.publishKeys(trust.advertisement());
  trust.start();
  const pools = new PoolDocuments(definition, clock.now);
  return { ...replica, masters, trust, keyring, pools, publicKey, seeds };
}

/** Makes the same decisions as the peer RPC handshake. */
export function authenticate(client: Agent, server: Agent): boolean {
  const secrets = client.keyring.fingerprints().filter((each) => server.keyring.fingerprints().includes(each));
  const admit = (by: Agent, { host, publicKey }: Agent) =>
    by.trust.identities.admit({ node: host.id, publicKey, secrets });
  const verdict = admit(server, client);
  if (admit(client, server) !== "trusted") return false;
  client.trust.identities.recordVerdict(verdict, server.keyring.rotation.generation);
  return verdict === "trusted";
}
