import type { LeadingMaster } from "../../inventory/adapters/source.ts";
import type { TaskAuthority } from "../../inventory/local/sources.ts";
import { label } from "../../inventory/task-shape.ts";
import { isObject } from "../../lib/formats/object.ts";
import {
  flag,
  ipText,
  list,
  maybe,
  object,
  oneOf,
  prefixText,
  readField,
  text,
  textRecord,
  textSet,
} from "../../lib/formats/shape.ts";
import { natural, positive } from "../fields.ts";
import type { FactHead, KindDefinition } from "../kind.ts";
import { LIMIT } from "../limit.ts";

/** A node's self-description. The key and the owner are both the node ID. */
export interface NodeFact extends FactHead {
  readonly kind: "node";
  readonly body: NodeBody;
}

/** Optional fields of a node fact that replace the DC/OS daemon's metadata. */
export interface NodeMetadata {
  /** Public addresses in canonical form. */
  readonly publicAddresses?: readonly string[];
  /** The DC/OS cluster's public key in z-base-32. Nodes that have no publisher learn the key from this field. */
  readonly dcosClusterId?: string;
}

export interface NodeBody extends NodeMetadata {
  /** Host name, for display. */
  readonly name: string;
  readonly role: "master" | "agent";
  /** One or more canonical underlay addresses, in order of preference. */
  readonly addresses: readonly string[];
  /** Every address from which the node can send tunnel packets. Absent if there are too many. */
  readonly tunnelSources?: readonly string[];
  /** The addresses at which the node accepts directly routed packets. Absent unless `direct_routing` is on. */
  readonly nextHops?: readonly string[];
  /** Keywords that explain why `nextHops` lacks an address family, such as `strict-rp-filter`. Absent if none. */
  readonly uplinkObstacles?: readonly string[];
  /** The node's allocation request to the overlay leader. */
  readonly allocationRequest: OverlayRequest;
  /** Set if the cluster definition has an allocation record for the node. A leader then waits for that record. */
  readonly allocated?: boolean;
  /** Set on a master that uses an engine and does not lead now, whichever epoch it has published. */
  readonly standby?: boolean;
  /** Version by program: `dcos-net`, `linux`. */
  readonly versions: Readonly<Record<string, string>>;
  /** The kernel's boot ID, with which the node's next run detects a reboot. Absent in some saved snapshots. */
  readonly bootId?: string;
  /** Read it with `readProtocol`. */
  readonly protocol?: number;
  /** Set from the start of `rollback` until the agent stops. See `needsPreviousFormats`. */
  readonly isRollingBack?: boolean;
  /** Only history/ reads and writes this list. */
  readonly features?: readonly string[];
  /** Set while `mesos_dns` is on, so that other nodes can tell turning it off from an outage. */
  readonly mesosDns?: boolean;
  /** Absent in static clusters and in some saved snapshots. */
  readonly keys?: NodeKeys;
  /** Absent while tunnel encryption is off on the node. */
  readonly encryption?: NodeEncryption;
  /** Set if the node is behind NAT, so that only its neighbors reach it at `addresses`. */
  readonly nat?: NodeNat;
  /** Absent if the node has the layer 7 load balancer disabled. */
  readonly l7?: NodeL7;
  /** Set if the node follows a DC/OS cluster. */
  readonly dcos?: NodeDcos;
  /** Absent while the node has no policy rules and no problem with them, unless it has announced its host ports. */
  readonly policy?: Enforcement;
  /** Absent until the node has read its interfaces. */
  readonly reserved?: NodeReserved;
  /** IDs of a few live nodes whose tunnel has just stopped answering this node. Other nodes then probe them at once. */
  readonly silentPeers?: readonly string[];
  /** The data for which this node is authoritative. */
  readonly authority: NodeAuthority;
  /** Problems that affect other nodes, most severe first. Absent if none. The name is part of the API. */
  readonly troubles?: readonly NodeProblem[];
}

/**
 * Public information about a node's keys. Trust depends on the key that is pinned in the cluster definition, not on
 * this fact.
 */
export interface NodeKeys {
  /** The public identity key. */
  readonly identity: string;
  /** The latest secret rotation that the node has stored. */
  readonly rotation: { readonly generation: number; readonly id: string };
  /** Fingerprint of the cluster secret that the node encrypts with. */
  readonly primary: string;
  /** Fingerprints of the cluster secrets that the node accepts, newest first. */
  readonly accepted: readonly string[];
}

/** A node's tunnel key and the state of its encrypted tunnel. Values are plain text, so that more can be added. */
export interface NodeEncryption {
  /** The WireGuard public key in base64. Absent if the node cannot store a key. */
  readonly publicKey?: string;
  /** The signature of the node ID and `publicKey` by the node's identity key, in base64. */
  readonly signature?: string;
  /** The mode that is in effect in the kernel: `off`, `preferred` or `required`. */
  readonly mode: string;
  /** `kernel` or `wireguard-go`. */
  readonly implementation?: string;
  /** The reason why the node cannot encrypt. */
  readonly problem?: string;
  /** IDs of up to 64 live peers that can encrypt, but that the node does not reach through WireGuard. */
  readonly unencrypted?: readonly string[];
  /** The host's addresses that the node does not advertise. Absent if it has none. */
  readonly otherAddresses?: readonly string[];
}

export interface NodeNat {
  /** The address or hostname that forwards the cluster's ports to the node. Absent if there is none. */
  readonly publicAddress?: string;
}

/** The state of a host that was migrated from DC/OS. Values are plain text, so that later releases can add more. */
export interface NodeDcos {
  /** The setting `migration_mode`. */
  readonly mode: string;
  /** The state of the publisher unit: `running`, `stopped` or `absent`. */
  readonly publisher?: string;
  /** Addresses of the unmigrated hosts that no longer respond to this node's probes. */
  readonly silentHosts?: readonly string[];
  /** Set if the last `migrate refresh` failed. */
  readonly refreshFailure?: Pick<NodeProblem, "cause" | "remedy">;
}

/** The state of network policy on a node. */
export interface Enforcement {
  /** The last revision of the policies that reached the kernel. Empty if there are no rules. */
  readonly revision: string;
  readonly problem?: Pick<NodeProblem, "cause" | "remedy">;
  /** Set if the problem is a selected workload that is also, or only, outside the overlays. */
  readonly isEscaped?: boolean;
}

/** The addresses that a node uses, which VIP labels must not claim. */
export interface NodeReserved {
  /** Interface addresses with their prefix lengths, except those in the ranges of the overlays and the tunnel. */
  readonly interfaces: readonly string[];
  /** The subnets of the Docker driver's networks that exist only on this host. Absent if none. */
  readonly localSubnets?: readonly string[];
  /** The listen addresses of the DNS server. */
  readonly dns: readonly string[];
  /** The addresses of the upstream resolvers. */
  readonly upstreams: readonly string[];
  /** The next hops of the host's own routes. Absent in some saved snapshots. */
  readonly gateways?: readonly string[];
  /** Absent if the node's virtual IPs are off, and in some saved snapshots. */
  readonly probed?: ProbedAddresses;
}

/** The addresses in a node's networks that VIP labels claim, by whether another host has them. */
export interface ProbedAddresses {
  readonly used: readonly string[];
  readonly unused: readonly string[];
}

/** The settings that determine which pools a node serves. */
export interface NodeL7 {
  /** If empty, the node serves every pool. */
  readonly roles: readonly string[];
  readonly attributes: Readonly<Record<string, string>>;
  /** True if the node accepts raw HAProxy lines. */
  readonly templates: boolean;
  /** The name of the pool that serves task labels. A pool definition cannot use this name. */
  readonly labelPool?: string;
}

/** A human-readable description of a problem on a node. */
export interface NodeProblem {
  readonly object: string;
  readonly cause: string;
  readonly remedy: string;
  /** Unix time in milliseconds, on the node's clock. */
  readonly since: number;
  /** The finding's area. This field and the following ones are absent in some saved snapshots. */
  readonly area?: string;
  /** The ID of the task that has the problem. */
  readonly task?: string;
  /** The path that the problem stops, such as `tunnel`. */
  readonly blocks?: string;
  /** `tasks` if more of the node's tasks have problems than its list can name. */
  readonly omitted?: string;
}

/** A node's subnet request (AgentNetworkConfig in the DC/OS overlay module). */
export interface OverlayRequest {
  /** If false, the node requests only a tunnel endpoint. */
  readonly allocateSubnet: boolean;
  readonly mesosBridge: boolean;
  readonly dockerBridge: boolean;
}

/**
 * A node's claims about which sets of facts it has published completely. If an entry is missing from a complete set,
 * readers treat the entry as removed. Each claim is published after the facts that it covers.
 */
export interface NodeAuthority extends TaskAuthority {
  /** Set while this node publishes all assignments up to this epoch. Invalidates assignments from earlier epochs. */
  readonly overlayEpoch?: number;
}

const failure = object<Pick<NodeProblem, "cause" | "remedy">>({
  cause: text(LIMIT.sentence),
  remedy: text(LIMIT.sentence),
});

const nodeBody = object<NodeBody>({
  name: label,
  role: oneOf("master", "agent"),
  addresses: list(ipText, LIMIT.addresses, 1),
  tunnelSources: maybe(list(ipText, LIMIT.addresses)),
  nextHops: maybe(list(ipText, LIMIT.addresses)),
  uplinkObstacles: maybe(list(text(LIMIT.word), LIMIT.features)),
  allocationRequest: object<OverlayRequest>({ allocateSubnet: flag, mesosBridge: flag, dockerBridge: flag }),
  allocated: maybe(flag),
  standby: maybe(flag),
  versions: textRecord(label, LIMIT.versions),
  bootId: maybe(label),
  publicAddresses: maybe(list(ipText, LIMIT.addresses)),
  dcosClusterId: maybe(label),
  protocol: maybe(positive),
  isRollingBack: maybe(flag),
  features: maybe(textSet(label, LIMIT.features)),
  mesosDns: maybe(flag),
  keys: maybe(
    object<NodeKeys>({
      identity: label,
      rotation: object<NodeKeys["rotation"]>({ generation: natural, id: label }),
      primary: label,
      accepted: list(label, LIMIT.secrets),
    }),
  ),
  encryption: maybe(
    object<NodeEncryption>({
      publicKey: maybe(label),
      signature: maybe(label),
      mode: label,
      implementation: maybe(label),
      problem: maybe(text(LIMIT.sentence)),
      unencrypted: maybe(textSet(label, LIMIT.unencryptedPeers)),
      otherAddresses: maybe(list(ipText, LIMIT.addresses)),
    }),
  ),
  nat: maybe(object<NodeNat>({ publicAddress: maybe(label) })),
  l7: maybe(
    object<NodeL7>({
      roles: textSet(label, LIMIT.poolNodes),
      attributes: textRecord(label, LIMIT.poolNodes),
      templates: flag,
      labelPool: maybe(label),
    }),
  ),
  dcos: maybe(
    object<NodeDcos>({
      mode: label,
      publisher: maybe(label),
      silentHosts: maybe(list(ipText, LIMIT.silentHosts)),
      refreshFailure: maybe(failure),
    }),
  ),
  policy: maybe(
    object<Enforcement>({ revision: text(LIMIT.word, 0), problem: maybe(failure), isEscaped: maybe(flag) }),
  ),
  reserved: maybe(
    object<NodeReserved>({
      interfaces: list(prefixText(), LIMIT.interfaceAddresses),
      localSubnets: maybe(list(prefixText(), LIMIT.interfaceAddresses)),
      dns: list(ipText, LIMIT.addresses),
      upstreams: list(ipText, LIMIT.addresses),
      gateways: maybe(list(ipText, LIMIT.addresses)),
      probed: maybe(
        object<ProbedAddresses>({
          used: list(ipText, LIMIT.probedAddresses),
          unused: list(ipText, LIMIT.probedAddresses),
        }),
      ),
    }),
  ),
  silentPeers: maybe(textSet(label, LIMIT.silentPeers)),
  authority: object<NodeAuthority>({
    agents: textSet(label, LIMIT.agents),
    masterSince: maybe(natural),
    streaming: maybe(flag),
    arbitrates: maybe(flag),
    leading: maybe(object<LeadingMaster>({ address: ipText, since: natural })),
    overlayEpoch: maybe(positive),
  }),
  troubles: maybe(
    list(
      object<NodeProblem>({
        object: text(LIMIT.sentence),
        cause: text(LIMIT.sentence),
        remedy: text(LIMIT.sentence),
        since: natural,
        area: maybe(label),
        task: maybe(text(LIMIT.sentence)),
        blocks: maybe(label),
        omitted: maybe(label),
      }),
      LIMIT.troubles,
    ),
  ),
});

/** The keys in gossip and in the API that differ from the fields' names. */
const JSON_KEYS = { allocationRequest: "wish", authority: "speaks" } as const;

function toJson(body: NodeBody): object {
  return Object.fromEntries(
    Object.entries(body).map(([field, value]) => [Reflect.get(JSON_KEYS, field) ?? field, value]),
  );
}

function fromJson(value: unknown, at: string): NodeBody {
  const renamed = Object.entries(JSON_KEYS).map(([field, key]) => [field, readField(value, key)]);
  return nodeBody(isObject(value) ? { ...Object.fromEntries(renamed), ...value } : value, at);
}

export const nodes: KindDefinition<NodeFact> = {
  kind: "node",
  order: 1,
  body: fromJson,
  toWire: toJson,
  keyOf: (_body, owner) => owner,
  choose: ([fact]) => fact,
};
