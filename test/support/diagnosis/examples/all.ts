import type { DefinitionObservations } from "../../../../agent/health/rules/definition.ts";
import type { ErrorObservations } from "../../../../agent/health/rules/errors.ts";
import type { ListenerObservations } from "../../../../agent/health/rules/listeners.ts";
import type { SettingsObservations } from "../../../../agent/health/rules/settings.ts";
import type { UnreachableNode } from "../../../../agent/health/unreachable.ts";
import { REMOVAL_NOTICE } from "../../../../cluster/trust/commands.ts";
import type { CniServerObservations } from "../../../../containers/cni-server/rules.ts";
import type { ComposeObservations } from "../../../../containers/compose/agent/rules.ts";
import type { MesosSetupObservations } from "../../../../containers/mesos-setup/rules.ts";
import type { MesosTaskDnsObservations } from "../../../../containers/mesos-task-dns/rules.ts";
import type { MigrationObservations } from "../../../../dcos/agent/findings.ts";
import type { BlockingRule, DnsBlockingRule, Observations } from "../../../../diagnosis/observations.ts";
import type { CanaryObservations } from "../../../../diagnosis/rules/canary.ts";
import type { CapacityObservations } from "../../../../diagnosis/rules/capacity.ts";
import type { DnsObservations } from "../../../../dns/agent/rules.ts";
import type { VipObservations } from "../../../../l4lb/agent/rules/vips.ts";
import type { BalancerObservations } from "../../../../l7lb/agent/rules/balancers.ts";
import type { TlsObservations } from "../../../../l7lb/agent/rules/certificates.ts";
import type { PoolObservations } from "../../../../l7lb/agent/rules/pools.ts";
import { parseIp } from "../../../../lib/address.ts";
import type { NetworkObservations } from "../../../../overlay/agent/networks/rules.ts";
import type { EncryptionObservations } from "../../../../overlay/encryption/agent/rules.ts";
import type { PolicyObservations } from "../../../../policy/agent/rules/policy.ts";
import type { PolicyLabelObservations } from "../../../../policy/agent/rules/policy-labels.ts";
import { ESCAPE_REMEDY } from "../../../../policy/escapes.ts";
import type { ClaimObservations, SharingObservations } from "../../../../services/claims/agent/rules.ts";
import type { PathObservation } from "../../../../services/reachability/observation.ts";
import { CANARY_EXAMPLES } from "./canary.ts";
import { CLAIM_EXAMPLES } from "./claims.ts";
import { COMPOSE_EXAMPLES } from "./compose.ts";
import { DEFINITION_EXAMPLES } from "./definition.ts";
import { DOCKER_EXAMPLES, type EngineObservations } from "./docker.ts";
import { ENCRYPTION_EXAMPLES } from "./encryption.ts";
import { ERROR_RATE_EXAMPLES } from "./error-rate.ts";
import { ISOLATION_EXAMPLES, type IsolationExample } from "./isolation.ts";
import { L7_EXAMPLES } from "./l7.ts";
import { TUNNEL_EXAMPLES, type TunnelExample } from "./tunnel.ts";

type Example = SettingsObservations &
  MesosTaskDnsObservations &
  MesosSetupObservations &
  EncryptionObservations &
  MigrationObservations &
  NetworkObservations &
  Observations &
  CapacityObservations &
  DefinitionObservations &
  ErrorObservations &
  CniServerObservations &
  ComposeObservations &
  EngineObservations &
  TunnelExample &
  ListenerObservations &
  CanaryObservations &
  DnsObservations &
  VipObservations &
  ClaimObservations &
  SharingObservations &
  IsolationExample &
  TlsObservations &
  PolicyLabelObservations &
  PolicyObservations &
  PoolObservations &
  BalancerObservations;

/** The wall-clock time in all examples. */
export const SEEN_AT = Date.parse("2026-01-01T12:00:00Z");

const PATH: PathObservation = {
  node: "n2-84c6",
  name: "n2",

  sent: 40,
  lost: 0,
  delayMs: 0.3,
  lastProbeAgeMs: 900,
  clockMs: 0,
  full: { bytes: 1450, passes: true },
};
const UNREACHABLE_NODE: UnreachableNode = {
  node: "n2-84c6",
  name: "n2",
  address: "192.168.7.12",
  since: SEEN_AT - 60_000,
  gossipPort: 62_501,
  tasks: 2,
  answersPings: true,
  port: "no answer",
};
const DROP_POLICY: BlockingRule = {
  family: "inet",
  table: "filter",
  chain: "input",
  text: "policy drop",
  traffic: "tunnel",
  port: 64_000,
  program: "nftables",
  sourceLinks: [],
  links: ["m-*", "d-*", "vtep1024"],
};
const BLOCKING_RULE: BlockingRule = { ...DROP_POLICY, handle: 7, text: "udp dport 64000 drop" };
const DNS_DROP: DnsBlockingRule = {
  ...DROP_POLICY,
  hook: "input",
  isResponse: false,
  protocol: "udp",
  server: "198.51.100.1",
  needsTracking: false,
  isOutage: true,
  clientLinks: ["m-dcos"],
  port: 53,
  links: ["m-*", "d-*"],
};
const CLUSTER = { isSettled: true, hasAssignment: true, hasDuplicateNodeId: false, others: 2 };
const OVERLAY = { failuresInARow: 0, hasSucceeded: true, warnings: [], refusals: [], repairs: [] };
const UPSTREAM = { upstream: "192.168.7.1:53", health: "good" as const };
const DNS = { unboundAddresses: [], problems: [], hasDefaultRoute: true, zones: [{ zone: "", upstreams: [UPSTREAM] }] };
const EXPECTED_LISTENER = { task: "web.1", address: "9.0.1.2", port: 80, protocol: "tcp" as const };
const LISTENING = { protocol: "tcp" as const, ip: parseIp("0.0.0.0"), port: 80, isDual: false };
const IDLE = { vip: "web.marathon:80", tasks: 2, unhealthy: 2, drained: 0, stopping: 0, lost: 0 };

const NO_KEY = "the certificate has no private key";
const EXPIRED = {
  file: "shop.pem",
  problem: "the certificate expired on 2025-12-31",
  remedy: "renew the certificate; the agent loads the new file automatically",
};

function policyExample(state: string, cause: string, remedy: string, isEscaped = false): PolicyObservations {
  return {
    policy: {
      policies: { enforce: 1, audit: 0 },
      nodes: [{ name: "n2", state, problem: { cause, remedy }, isEscaped }],
    },
  };
}

/** A healthy node. */
export const HEALTHY_NODE: Example = {
  agent: { pid: 4711, isAlive: true, state: "S", silentMs: 900, runDir: "/run/dcos-net" },
  overlay: OVERLAY,
  cluster: CLUSTER,
  host: { unwritableDirectories: [], descriptors: { pid: 4711, open: 60, limit: 1024, hardLimit: 524_288 } },
  uplink: { name: "eth0", isUp: true, isRunning: true },
  missing: [],
  paths: [PATH],
  misroutedSubnets: [],
  droppers: [],
  sources: [{ name: "file" }],
  dns: DNS,
  vips: { labels: [], idle: [] },
  balancers: [{ pool: "external", refused: [] }],
};

/** Observations that trigger each kind of finding, with one example per cause. */
export const EXAMPLES: Readonly<Record<string, readonly Example[]>> = {
  "agent-absent": [{ agent: { isAlive: false, runDir: "/run/dcos-net" } }],
  "agent-ended": [
    { agent: { pid: 4711, isAlive: false, runDir: "/run/dcos-net" } },
    {
      agent: { pid: 4711, isAlive: false, runDir: "/run/dcos-net" },
      invalidSettings: ['unknown setting "dns_upstream"'],
      dnsNeedsAgent: true,
    },
  ],
  "agent-hung": [
    { agent: { pid: 4711, isAlive: true, state: "R", silentMs: 31_000, runDir: "/run/dcos-net" } },
    { agent: { pid: 4711, isAlive: true, state: "D", silentMs: 31_000, runDir: "/run/dcos-net" } },
    { agent: { pid: 4711, isAlive: true, state: "T", silentMs: 2000, runDir: "/run/dcos-net" } },
  ],
  "leave-unfinished": [{ isLeaving: true }],
  disk: [
    { host: { unwritableDirectories: [{ path: "/var/lib/dcos-net", problem: "full", mount: "/var" }] } },
    { host: { unwritableDirectories: [{ path: "/var/lib/dcos-net", problem: "no inodes", mount: "/var" }] } },
    { host: { unwritableDirectories: [{ path: "/var/lib/dcos-net", problem: "read-only", mount: "/var" }] } },
  ],
  descriptors: [
    { host: { unwritableDirectories: [], descriptors: { pid: 4711, open: 1000, limit: 1024, hardLimit: 524_288 } } },
    { host: { unwritableDirectories: [], descriptors: { pid: 4711, open: 1000, limit: 1024, hardLimit: 1024 } } },
  ],
  unfinished: [
    { unfinished: [{ what: "open the HTTP API", problem: "port 62080 is in use", since: SEEN_AT - 60_000 }] },
  ],
  "link-dead": [
    {
      uplink: { name: "eth0", isUp: true, isRunning: false },
      missing: [UNREACHABLE_NODE],
      cluster: {
        ...CLUSTER,
        isAddressProblem: true,
        problem: "cannot find the address of this node",
        masters: { hasMaster: false, conflicts: [] },
      },
    },
    { uplink: { name: "eth0", isUp: false, isRunning: false } },
  ],
  "local-rule-missing": [
    { undeliveredAddresses: [{ address: "192.168.7.11", isNodeAddress: true }], missing: [UNREACHABLE_NODE] },
  ],
  "uplink-xdp": [
    {
      uplinkProgram: { link: "eth0", mode: "xdpdrv", id: 41, name: "xdp_filter", attachedAt: UNREACHABLE_NODE.since },
      cluster: { ...CLUSTER, others: 1 },
      missing: [{ ...UNREACHABLE_NODE, answersPings: false }],
    },
  ],
  "node-untrusted": [{ cluster: { ...CLUSTER, isSettled: false, rejection: REMOVAL_NOTICE } }],
  starting: [
    { cluster: { ...CLUSTER, isSettled: false }, overlay: { ...OVERLAY, hasSucceeded: false } },
    { isDnsStarting: true },
  ],
  "cluster-problem": [{ cluster: { ...CLUSTER, problem: "the overlay leader has not responded" } }],
  "overlay-failing": [
    {
      overlay: {
        ...OVERLAY,
        failuresInARow: 3,
        hasSucceeded: false,
        failure: {
          reason: "cannot set link vtep1024 up: Address already in use",
          remedy:
            "find the program or VXLAN link that uses UDP port 64000 with `ss -ulpn sport = :64000`, and stop or remove it; the agent retries automatically",
        },
      },
    },
  ],
  unassigned: [{ cluster: { ...CLUSTER, hasAssignment: false }, overlay: { ...OVERLAY, hasSucceeded: false } }],
  "overlay-missing": [{ overlay: { ...OVERLAY, hasSucceeded: false } }],
  "overlay-refused": [
    { overlay: { ...OVERLAY, refusals: [{ overlay: "dcos", reason: "the address pool is exhausted" }] } },
    { overlay: { ...OVERLAY, refusals: [{ reason: "vtep_subnet is exhausted" }] } },
  ],
  "overlay-limited": [
    { overlay: { ...OVERLAY, warnings: ["IPv6 is disabled for overlay dcos6: this kernel runs without IPv6"] } },
  ],
  "changed-by-others": [
    {
      overlay: {
        ...OVERLAY,
        repairs: [{ object: "sysctl net/ipv4/ip_forward=1", sysctl: "net/ipv4/ip_forward", times: 4 }],
      },
    },
    { overlay: { ...OVERLAY, repairs: [{ object: "add link vtep1024", times: 4 }] } },
  ],
  leadership: [{ cluster: { ...CLUSTER, leadership: "the allocation store is not responding" } }],
  "container-disconnected": [
    { disconnectedContainers: [{ container: "web", address: "9.0.1.2", change: "its interface eth0 is down" }] },
  ],
  "address-outdated": [{ outdatedAddresses: [{ container: "web", address: "9.0.3.2" }] }],
  "no-master": [{}, { engine: "etcd" as const }, { engine: "etcd" as const, hasMaster: true, areAllWaiting: true }].map(
    (state) => ({
      cluster: { ...CLUSTER, masters: { hasMaster: false, conflicts: [], ...state } },
    }),
  ),
  "subnet-conflict": [true, false].map((isAlive) => {
    const conflict = { node: "node-d-5f3a", name: "node-d", isAlive, holder: "node-e", addresses: ["9.0.3.0/24"] };
    return { cluster: { ...CLUSTER, masters: { hasMaster: true, conflicts: [conflict] } } };
  }),
  "node-copied": [{ cluster: { ...CLUSTER, hasDuplicateNodeId: true } }],
  "dns-dropped": [
    { dnsDroppers: [DNS_DROP] },
    { dnsDroppers: [{ ...DNS_DROP, chain: "output", hook: "output", isResponse: true, needsTracking: true }] },
    { dnsDroppers: [{ ...DNS_DROP, protocol: "tcp", isOutage: false }] },
  ],
  "l7-port-closed": [
    {
      closedPorts: [
        { rule: { ...DROP_POLICY, family: "ip", chain: "INPUT", program: "ufw" }, link: "eth0", port: 443 },
      ],
    },
  ],
  "drop-predicted": [{ droppers: [BLOCKING_RULE], cluster: CLUSTER }],
  dropped: [
    { droppers: [BLOCKING_RULE], paths: [{ ...PATH, silentMs: 9000 }] },
    {
      droppers: [
        { ...BLOCKING_RULE, traffic: "gossip", port: 62_501, text: "th dport 62501 drop", program: "firewalld" },
      ],
      missing: [UNREACHABLE_NODE],
    },
    {
      droppers: [
        {
          family: "ip",
          table: "filter",
          chain: "FORWARD",
          text: "policy drop",
          traffic: "containers",
          program: "iptables",
          sourceLinks: [],
          links: ["m-*", "vtep1024"],
        },
      ],
    },
  ],
  elsewhere: [
    {
      remoteFindings: [
        {
          node: "n2-84c6",
          name: "n2",
          object: "firewall",
          since: SEEN_AT - 60_000,
          blocks: "tunnel",
          cause: "rule `udp dport 64000 drop` of chain input (table inet filter) drops incoming tunnel traffic",
          remedy: "allow the traffic: `nft insert rule inet filter input udp dport 64000 accept`",
        },
      ],
      paths: [{ ...PATH, silentMs: 9000 }],
    },
  ],
  "node-address-local": [
    {
      localPeerAddresses: [{ node: "n2-84c6", name: "n2", prefix: "192.168.7.12/32", dev: "kube-ipvs0" }],
    },
  ],
  "cut-off": [
    {
      cluster: CLUSTER,
      missing: [1, 2].map((node) => ({ ...UNREACHABLE_NODE, node: `n${node}`, answersPings: false })),
    },
  ],
  "node-missing": [
    { missing: [{ ...UNREACHABLE_NODE, answersPings: false }] },
    { missing: [{ ...UNREACHABLE_NODE, port: "ECONNREFUSED" }] },
    { missing: [{ ...UNREACHABLE_NODE, port: "ECONNREFUSED", lacksTunnel: true }] },
    { missing: [{ ...UNREACHABLE_NODE, port: "connected" }] },
    { missing: [UNREACHABLE_NODE] },
    { missing: [{ ...UNREACHABLE_NODE, port: "connected", successor: "n5" }] },
  ],
  detour: [
    {
      misroutedSubnets: [
        {
          node: "n2-84c6",
          name: "n2",
          subnet: "9.0.1.0/24",
          range: "9.0.0.0/8",
          link: "tun0",
          rule: { priority: 5270 },
          route: "9.0.0.0/8 dev tun0 table 52",
        },
      ],
    },
    {
      misroutedSubnets: [
        {
          node: "n2-84c6",
          name: "n2",
          subnet: "9.0.1.0/24",
          range: "9.0.0.0/8",
          link: "tun0",
          route: "9.0.1.0/25 dev tun0",
          isInRange: true,
        },
      ],
    },
  ],
  "tunnel-silent": [
    { paths: [{ ...PATH, silentMs: 9000 }] },
    { paths: [{ ...PATH, silentMs: 9000, lastProbeAgeMs: 10_000 }] },
    { paths: [{ ...PATH, silentMs: 9000, lastProbeAgeMs: 60_000 }], cluster: { ...CLUSTER, isStatic: true } },
  ],
  "tunnel-lossy": [{ paths: [{ ...PATH, lost: 8 }] }],
  "mtu-unconfirmed": [
    { paths: [{ ...PATH, isUnconfirmed: true, full: { bytes: 1450, passes: false, pathMtu: 1000 } }] },
  ],
  "tunnel-narrow": [{ paths: [{ ...PATH, full: { bytes: 1450, passes: false } }] }],
  clock: [
    { paths: [{ ...PATH, clockMs: 86_400_000 }] },
    { paths: [1, 2, 3].map(() => ({ ...PATH, clockMs: 3_600_000 })) },
  ],
  "address-twice": [
    {
      duplicateAddresses: [
        {
          address: "9.0.1.2",
          containers: [
            { id: "web", pid: 900, dev: "eth0", prefix: "9.0.1.2/25" },
            { id: "db", pid: 901, dev: "eth0", prefix: "9.0.1.2/25" },
          ],
        },
      ],
    },
  ],
  "not-listening": [
    { missingListeners: [{ ...EXPECTED_LISTENER, listening: [] }] },
    { missingListeners: [{ ...EXPECTED_LISTENER, listening: [{ ...LISTENING, ip: parseIp("127.0.0.1") }] }] },
    { missingListeners: [{ ...EXPECTED_LISTENER, listening: [{ ...LISTENING, port: 8080 }] }] },
    { missingListeners: [{ ...EXPECTED_LISTENER, listening: [{ ...LISTENING, ip: parseIp("::") }] }] },
    { missingListeners: [{ ...EXPECTED_LISTENER, listening: [{ ...LISTENING, ip: parseIp("9.0.1.9") }] }] },
  ],
  "vips-failing": [{ vips: { labels: [], idle: [], problem: "the kernel has neither nft_nat nor ip_vs" } }],
  "vip-idle": [
    { vips: { labels: [], idle: [IDLE] } },
    { vips: { labels: [], idle: [{ ...IDLE, unhealthy: 0, drained: 2 }] } },
    { vips: { labels: [], idle: [{ ...IDLE, unhealthy: 0, stopping: 2 }] } },
    { vips: { labels: [], idle: [{ ...IDLE, unhealthy: 0, lost: 2, keptNodes: ["n2"] }] } },
    { vips: { labels: [], idle: [{ ...IDLE, unhealthy: 1, drained: 1 }] } },
  ],
  "vip-closed": [{ vips: { labels: [], idle: [], isBlockedByClosedNetworks: true } }],
  ...CLAIM_EXAMPLES,
  "label-shared": [
    {
      sharedClaims: [
        {
          target: "shop.example.com",
          cause: 'several groups route this hostname: api.orders of group "orders", web.shop of group "shop"',
        },
      ],
    },
  ],
  "vip-refused": [
    {
      vips: {
        labels: [],
        idle: [],
        stopped: [{ vip: "192.168.7.12:80", reason: "192.168.7.12 is an address of node node-b" }],
      },
    },
  ],
  "vip-label": [{ vips: { labels: ['task web.1: VIP label "web" is not <name or address>:<port>'], idle: [] } }],
  "source-failing": [{ sources: [{ name: "docker", problem: "no answer in 10 s" }] }],
  "connections-rejected": [{ listeners: [{ listener: "gossip", overload: { client: "192.168.7.50" } }] }],
  "publisher-down": [{ publisher: { state: "stopped", problem: "the unit is not running" } }],
  "migration-refresh-failed": [
    {
      migration: {
        isOutdated: false,
        refreshFailure: {
          cause:
            "cannot apply the DC/OS configuration: overlay_mtu is too small; the agent keeps its previous settings",
          remedy: "set a valid value in /etc/dcos-net/config.json",
        },
      },
    },
  ],
  "migration-outdated": [{ migration: { isOutdated: true } }],
  "cni-server-replaced": [{ cniServer: { restarts: 1, recentFailure: "the process did not respond for 10 s" } }],
  "cni-server-bypassed": [{ cniServer: { restarts: 0, recentIsolatedCaller: "/system.slice/shop.service" } }],
  ...TUNNEL_EXAMPLES,
  "dns-process": [
    { dns: { ...DNS, processProblem: "the DNS process does not respond" } },
    { dns: { ...DNS, lagSeconds: 12 } },
  ],
  "dns-address": [
    { dns: { ...DNS, unboundAddresses: [{ address: "198.51.100.1:53", holder: { pid: 812, program: "dnsmasq" } }] } },
    {
      dns: {
        ...DNS,
        unboundAddresses: [
          { address: "198.51.100.1:53", holder: { pid: 812, program: "dnsmasq", unit: "dnsmasq.service" } },
        ],
      },
    },
    { dns: { ...DNS, unboundAddresses: [{ address: "198.51.100.1:53" }] } },
  ],
  "dns-problem": [{ dns: { ...DNS, problems: ["cannot write /etc/resolv.conf: Read-only file system"] } }],
  "upstreams-none": [{ dns: { ...DNS, zones: [{ zone: "", upstreams: [] }] } }],
  "mesos-dns-single": [{ dns: { ...DNS, unreplicatedMesosMasters: ["192.168.7.11", "192.168.7.12", "192.168.7.13"] } }],
  "mesos-dns-empty": [
    {
      dns: {
        ...DNS,
        zones: [{ zone: "mesos", upstreams: [] }],
        mesosLoadFailure: "cannot read the state of the Mesos masters: 192.168.7.11:5050: ECONNREFUSED",
      },
    },
  ],
  "mesos-zone": [{ dns: { ...DNS, unservedMesosZone: { upstreams: ["192.168.7.11:61053"] } } }],
  "upstreams-dead": [
    { dns: { ...DNS, zones: [{ zone: "", upstreams: [{ ...UPSTREAM, rejectsAll: "SERVFAIL" }] }] } },
    {
      dns: {
        ...DNS,
        zones: [{ zone: "", upstreams: [{ ...UPSTREAM, health: "down", lastFailure: "no answer in 2000 ms" }] }],
      },
    },
  ],
  "upstream-tcp": [
    { dns: { ...DNS, zones: [{ zone: "", upstreams: [{ ...UPSTREAM, tcpFailure: "ECONNREFUSED" }] }] } },
  ],
  upstream: [
    {
      dns: {
        ...DNS,
        zones: [{ zone: "", upstreams: [UPSTREAM, { ...UPSTREAM, upstream: "192.168.7.2:53", health: "down" }] }],
      },
    },
    {
      dns: {
        ...DNS,
        zones: [{ zone: "", upstreams: [UPSTREAM, { ...UPSTREAM, upstream: "192.168.7.2:53", health: "loop" }] }],
      },
    },
    { dns: { ...DNS, zones: [{ zone: "", upstreams: [{ ...UPSTREAM, latencyMs: 900 }] }] } },
    { dns: { ...DNS, zones: [{ zone: "", upstreams: [{ ...UPSTREAM, hijacksNxdomain: true }] }] } },
  ],
  certificate: [
    { tls: { problems: [{ file: "shop.pem", problem: NO_KEY, remedy: "add the private key" }], refusals: [] } },
    {
      tls: {
        problems: [{ ...EXPIRED, names: ["shop.example.com"] }],
        refusals: [],
      },
    },
  ],
  "policy-labels": [{ truncatedLabels: ["web.shop"] }],
  "policy-unmatched": [
    {
      policy: { policies: { enforce: 1, audit: 0 }, nodes: [], absentServices: [{ policy: "db", service: "db.shop" }] },
    },
  ],
  "policy-failed": [
    policyExample("failed", "the kernel module br_netfilter is not loaded", "run `modprobe br_netfilter`"),
  ],
  "policy-escaped": [
    policyExample(
      "failed",
      "policy db cannot restrict workloads in host mode or outside the overlays: db.shop on bridge",
      ESCAPE_REMEDY,
      true,
    ),
  ],
  "policy-behind": [
    policyExample("behind", "the node has not applied the current policies", "run `dcos-net status` on the node"),
  ],
  "policy-unsupported": [
    policyExample(
      "dcos-mode",
      "the node runs in the DC/OS mode, which does not use nftables",
      "migrate the node to the full mode; until then, keep the selected tasks off the node",
    ),
  ],
  "internal-error": [{ unexpectedErrors: { count: 2, first: "RangeError: Invalid array length", since: SEEN_AT } }],
  ...DEFINITION_EXAMPLES,
  "certificate-refused": [
    {
      tls: {
        problems: [],
        refusals: [
          {
            name: "shop.example.com",
            said: "no valid A records found",
            remedy:
              "make sure that public DNS resolves shop.example.com to the load balancers; the agent retries automatically at 2026-01-01 12:05 UTC; to retry now, run `dcos-net certificate renew shop.example.com`",
          },
        ],
      },
    },
  ],
  "settings-invalid": [{ settings: { problem: 'unknown setting "log_levle", did you mean "log_level"?' } }],
  "settings-need-restart": [{ settings: { pendingRestart: ["dns_port", "l7"] } }],
  "setting-ignored": [
    {
      settings: { ignored: [{ key: "vxlan_port", origin: "/etc/dcos-net/config.json", local: 4789, cluster: 64_000 }] },
    },
  ],
  "network-file-not-applied": [
    { networks: { file: { path: "/etc/dcos-net/overlay.json", entries: ["payments"] } } },
    {
      networks: {
        file: {
          path: "/etc/dcos-net/overlay.json",
          entries: ["payments"],
          problem: "containers still run in the overlay",
        },
      },
    },
  ],
  "static-address-duplicate": [
    { networks: { duplicates: [{ address: "172.20.0.2", holders: ["dns on node-a", "dns on node-b"] }] } },
  ],
  ...ISOLATION_EXAMPLES,
  "network-conflict": [
    { networks: { conflicts: [{ overlay: "payments", problem: "10.64.0.0/16 overlaps 10.64.0.0/12" }] } },
  ],
  ...L7_EXAMPLES,
  ...ENCRYPTION_EXAMPLES,
  ...ERROR_RATE_EXAMPLES,
  ...COMPOSE_EXAMPLES,
  ...DOCKER_EXAMPLES,
  ...CANARY_EXAMPLES,
};
