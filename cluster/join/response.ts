import type { FactView } from "../../facts/view.ts";
import { formatEndpoint, parseEndpoint } from "../../gossip/endpoint.ts";
import { deriveClusterKey } from "../../gossip/key.ts";
import type { Transport } from "../../gossip/transport.ts";
import { formatPrefix, networkPrefix } from "../../lib/address.ts";
import { systemClock } from "../../lib/clock.ts";
import { NetError } from "../../lib/error.ts";
import type { Services } from "../../lib/services.ts";
import { VERSION } from "../../lib/version.ts";
import { ENCRYPTION_KEY, encryptionKind } from "../definition/kinds/encryption.ts";
import type { DefinitionReader } from "../definition/record-set.ts";
import type { KnownMember } from "../membership/member.ts";
import { isOutdated, outdatedError, PROTOCOL } from "../membership/protocol.ts";
import type { Cluster } from "../networks/cluster.ts";
import { findNatObstacle } from "./nat.ts";
import type { ClusterRange, JoinRequest } from "./protocol.ts";
import { buildCallback } from "./return-path.ts";
import { JoinServer } from "./server.ts";
import { JoinTokens } from "./tokens.ts";

/** Settings that must be the same on all nodes. */
export const SHARED_SETTINGS = [
  "cluster_identity",
  "gossip_port",
  "vxlan_vni",
  "vxlan_port",
  "l4lb_pool",
  "l4lb_pool6",
] as const;

type SharedSettings = Readonly<Record<(typeof SHARED_SETTINGS)[number], string | number>>;

export interface ClusterJoinOptions extends Pick<Services, "files" | "log"> {
  readonly config: SharedSettings & { readonly state_dir: string; readonly join_defaults: string };
  readonly definition: DefinitionReader;
  /** Returns the base64 cluster secret. Throws a NetError if this node cannot admit a host now. */
  readonly currentSecret: () => { readonly secret: string; readonly fingerprint: string };
  /** Returns the local member, whose address can change. */
  readonly member: () => {
    readonly id: string;
    readonly address: string;
    readonly view: Pick<FactView, "snapshot" | "hasLeft">;
    readonly transport: Pick<Transport, "sendBytes">;
    members(): Iterable<KnownMember>;
  };
  /** Returns the source address of a NAT node's gossip, or its declared address until gossip arrives. */
  readonly findGossipSource: (id: string) => string | undefined;
  readonly cluster: () => { readonly cluster: Cluster } | undefined;
}

const MAX_SEEDS = 5;

/** Creates the join server, which admits hosts that present one of this node's tokens. */
export function createJoinServer({
  config,
  files,
  log,
  definition,
  member,
  cluster,
  currentSecret,
  findGossipSource,
}: ClusterJoinOptions): JoinServer {
  return new JoinServer({
    tokens: new JoinTokens(files, config.state_dir, () => systemClock.now()),
    clock: systemClock,
    randomBytes: (count) => crypto.getRandomValues(new Uint8Array(count)),
    log,
    buildResponse(request, from) {
      if (isOutdated(request)) throw outdatedError("add the host to the cluster", [request.name]);
      const currentCluster = cluster()?.cluster;
      if (currentCluster === undefined) {
        const remedy = "run `dcos-net status` on that node, and retry when it is healthy";
        throw new NetError("unavailable", {
          tried: "add the host to the cluster",
          reason: "the node that created the token has no overlay assignment yet",
          remedy,
        });
      }
      const source = from.replace(/^::ffff:/, "");
      if (source !== findGossipSource(request.id ?? "")) rejectClone(request, source, member().members());
      const encryption = definition.get(encryptionKind, ENCRYPTION_KEY);
      const { nodes } = member().view.snapshot();
      const present = [...nodes.values()].filter(({ fact }) => !member().view.hasLeft(fact.owner));
      const { secret, fingerprint } = currentSecret();
      const { host: memberAddress, port } = parseEndpoint(member().address);
      if (request.address !== undefined && request.callback !== undefined)
        member().transport.sendBytes(formatEndpoint(request.address, port), buildCallback(request.callback));
      const obstacle = findNatObstacle(request, present, encryption);
      return {
        node: member().id,
        release: VERSION,
        protocol: PROTOCOL,
        time: systemClock.now(),
        secret: request.trial ? "" : secret,
        fingerprint,
        settings: {
          ...Object.fromEntries(SHARED_SETTINGS.map((key) => [key, config[key]])),
          ...(config.join_defaults !== "" && { join_defaults: config.join_defaults }),
        },
        seeds: selectSeeds(member()),
        ranges: listClusterRanges(currentCluster),
        ...(encryption && { encryption }),
        nat: {
          source,
          memberAddress,
          isMemberBehindNat: nodes.get(member().id)?.fact.body.nat !== undefined,
          ...(obstacle && { obstacle }),
        },
      };
    },
  });
}

/** Returns a hexadecimal fingerprint that identifies a secret without revealing it. */
export function secretFingerprint(secret: Uint8Array, identity: string, isLiteral = false): string {
  return deriveClusterKey(secret, identity === "" ? undefined : identity, isLiteral).fingerprint.toHex();
}

/** Rejects a cloned host, because two nodes with the same ID would overwrite each other's state. */
function rejectClone({ id }: JoinRequest, from: string, members: Iterable<KnownMember>): void {
  const duplicate = [...members].find((member) => member.id === id && member.status === "alive");
  if (duplicate === undefined || parseEndpoint(duplicate.address).host === from) return;
  throw new NetError("conflict", {
    tried: "add the host to the cluster",
    reason: `the node at ${parseEndpoint(duplicate.address).host} already has ID ${id}: one host is a clone of the other`,
    remedy: "on the new host, run: dcos-net cleanup --state",
  });
}

/**
 * Returns the endpoints of this node and of the live masters, so that the new host can find the cluster if this node
 * fails. A node behind NAT is listed with its public address, and omitted if it has none.
 */
function selectSeeds(member: ReturnType<ClusterJoinOptions["member"]>): string[] {
  const { nodes } = member.view.snapshot();
  const masters = [...member.members()].filter(({ id, status }) => {
    return status === "alive" && id !== member.id && nodes.get(id)?.fact.body.role === "master";
  });
  const listEndpoints = ({ id, address }: Pick<KnownMember, "id" | "address">): string[] => {
    const nat = nodes.get(id)?.fact.body.nat;
    if (nat === undefined) return [address];
    return nat.publicAddress === undefined ? [] : [formatEndpoint(nat.publicAddress, parseEndpoint(address).port)];
  };
  return [member, ...masters].flatMap(listEndpoints).slice(0, MAX_SEEDS);
}

function listClusterRanges({ overlays, nodes }: Cluster): ClusterRange[] {
  const ranges = overlays.flatMap(({ name, v4, v6 }) =>
    [v4, v6].flatMap((range) =>
      range === undefined ? [] : [{ what: `overlay ${name}`, prefix: formatPrefix(range.subnet) }],
    ),
  );
  const endpoints = nodes.slice(0, 1).flatMap(({ vtep: { ip, ip6 } }) => [ip, ...(ip6 === undefined ? [] : [ip6])]);
  const tunnel = endpoints.map((ip) => ({ what: "tunnel endpoints", prefix: formatPrefix(networkPrefix(ip)) }));
  return [...ranges, ...tunnel];
}
