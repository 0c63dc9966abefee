import { VIP_NAME_SERVER } from "../../../agent/contracts/vip-names.ts";
import { BACKUP_STATE, CONFLICTS_STATE, DEFINITION_STATE } from "../../../agent/definition/state.ts";
import { diagnose } from "../../../agent/health/diagnose.ts";
import type { Access } from "../../../agent/http/access.ts";
import type { Caller } from "../../../agent/http/route.ts";
import { SHARED_SETTINGS_STATE } from "../../../agent/http/settings.ts";
import type { ApiState } from "../../../agent/http/state.ts";
import { LISTENER_STATE } from "../../../agent/listeners/feature.ts";
import { FEATURES } from "../../../cli/features.ts";
import type { KnownMember } from "../../../cluster/membership/member.ts";
import type { MasterReport } from "../../../cluster/source.ts";
import { Drains } from "../../../cluster/view/drains.ts";
import { CNI_SERVER_STATE } from "../../../containers/cni-server/feature.ts";
import { PROJECTS } from "../../../containers/compose/agent/feature.ts";
import { DCOS_CLUSTER_STATE, MIGRATION_STATE, PUBLISHER_STATE } from "../../../dcos/agent/state.ts";
import { CAPTURE_STATE, PATH_STATE } from "../../../diagnosis/agent/state.ts";
import { PEER_PROBE_STATE } from "../../../diagnosis/trace/agent/peer-probe.ts";
import { SERVICE_MAP_STATE } from "../../../diagnosis/traffic/api/service-map.ts";
import { DNS_STATE } from "../../../dns/agent/state.ts";
import type { DnsState } from "../../../dns/report.ts";
import { type Fact, factName } from "../../../facts/fact.ts";
import { changesFromGossip, type GossipedValue } from "../../../facts/gossiped.ts";
import { Publisher } from "../../../facts/publisher.ts";
import { type FactChange, FactView } from "../../../facts/view.ts";
import type { SourceReport } from "../../../inventory/local/sources.ts";
import { VIP_STATE } from "../../../l4lb/agent/state.ts";
import type { VipState } from "../../../l4lb/report.ts";
import { L7_STATE, TLS_STATE } from "../../../l7lb/agent/state.ts";
import type { TlsReport } from "../../../l7lb/tls/report.ts";
import type { ControllerStatus } from "../../../lib/scheduling/controller.ts";
import type { PendingRetry } from "../../../lib/scheduling/retries.ts";
import { NETWORKS_STATE, OVERLAY_STATE } from "../../../overlay/agent/state.ts";
import { ENCRYPTION_STATE } from "../../../overlay/encryption/api/encryption.ts";
import { newOverlayMetrics } from "../../../overlay/metric.ts";
import { POLICY_STATE } from "../../../policy/api/policies.ts";
import { BINDINGS_STATE } from "../../../services/claims/api/bindings.ts";
import { CLAIMS, readClaims } from "../../../services/claims/api/claims.ts";
import { DRAIN_STATE } from "../../../services/drains/api/progress.ts";
import { HISTORY_STATE, History } from "../../../web/agent/history.ts";
import { memoryDefinition } from "../cluster/definition.ts";
import { nodeFact } from "../cluster/facts.ts";
import { NO_TRAFFIC } from "../diagnosis/traffic-pairs.ts";
import { SAMPLE_POLICY_STATE } from "../policy/state.ts";
import { observeState, RULES } from "./features.ts";
import { readConfigFromEnv } from "./settings.ts";

const RECEIPT = { storedOn: ["n1"], nodes: 1, hasMajority: true };

/** 2027-01-15T08:00:00Z. */
export const NOW = 1_800_000_000_000;

/** Grants write access to every local user, so that tests can run as any user. */
export const ANYONE: Access = {
  names: new Set<string>(),
  users: new Set<number>(),
  remoteChanges: false,
  ownerOf: () => 0,
};

export const ROOT: Caller = { name: "user 0", hasWriteAccess: () => true };

/** The node state that a test can modify. The default is a healthy master `m1` that is not the leader. */
export interface SampleState {
  settled: boolean;
  members: KnownMember[];
  master: MasterReport | undefined;
  loop: ControllerStatus;
  sources: SourceReport[];
  unfinished: PendingRetry[];
  dns: DnsState | undefined;
  vips: VipState | undefined;
  tls: TlsReport | undefined;
  conflicts: number;
  nameConflicts: number;
  hasNameConflict: boolean;
  readonly history: History;
  /** The arguments of each `forget` call. */
  readonly forgotten: string[][];
  /** The tunnel addresses that answer a probe, by node. */
  readonly tunnels: Map<string, string>;
  /** Additional behavior for `forget`. */
  forget: (ids: readonly string[]) => Promise<void>;
  readonly view: FactView;
  /** Adds facts to the node's view. */
  readonly learn: (...facts: readonly (Fact | FactChange)[]) => void;
  readonly withdraw: (fact: Fact) => void;
  readonly state: ApiState;
}

export function sampleState(): SampleState {
  const view = new FactView();
  const learn = (...facts: readonly (Fact | FactChange)[]) =>
    view.apply(facts.map((fact) => ("type" in fact ? fact : { type: "put", fact })));
  const write = (values: readonly GossipedValue[]) => view.apply(changesFromGossip("m1", values, () => {}));
  const facts = {
    id: "m1",
    view,
    publisher: new Publisher({ owner: "m1", now: () => NOW, write }),
    withdrawStale() {},
  };
  const definition = memoryDefinition("m1");
  const drains = new Drains({ definition, facts, now: () => NOW });
  const sample: SampleState = {
    settled: true,
    members: [member("m1")],
    master: undefined,
    loop: { runs: 7, failures: 0, failuresInARow: 0, lastSuccess: NOW - 1500, lastDurationMs: 12, running: false },
    sources: [],
    unfinished: [],
    dns: undefined,
    vips: undefined,
    tls: undefined,
    conflicts: 0,
    nameConflicts: 0,
    hasNameConflict: false,
    history: new History(() => NOW),
    forgotten: [],
    tunnels: new Map(),
    forget: async () => {},
    view,
    learn,
    withdraw: (fact) => view.apply([{ type: "remove", owner: fact.owner, name: factName(fact) }]),
    state: {
      self: { id: "m1", name: "m1.example", role: "master", address: "10.0.0.1", startedAt: NOW - 60_000 },
      now: () => NOW,
      features: FEATURES,
      config: readConfigFromEnv({}),
      ...PEER_PROBE_STATE.provide(() => ({
        countUdpFlows: async () => ({ targets: [], hasListener: false }),
        probeFromPeer: async () => ({ result: "connected", milliseconds: 1 }),
      })),
      ...POLICY_STATE.provide(() => SAMPLE_POLICY_STATE),
      ...SERVICE_MAP_STATE.provide(() => ({
        report: async () => NO_TRAFFIC,
        observeClients: () => undefined,
        recordDenial: () => {},
      })),
      ...PROJECTS.provide(() => ({
        gather: async () => ({ nodes: [], unknown: [] }),
        claims: { change: async () => [] },
      })),
      ...DRAIN_STATE.provide(() => async () => ({ isComplete: true, connections: 0, nodes: [], unknown: [] })),
      ...CLAIMS.provide(() => readClaims(view, 0)),
      ...BINDINGS_STATE.provide(() => ({
        list: () => [{ target: "shop.example.com", frameworks: ["sales"] }],
        change: async () => ({
          receipt: RECEIPT,
          target: "shop.example.com",
          frameworks: ["sales"],
          before: [],
          losses: [],
          paths: [],
          pendingOn: [],
          unsupportedOn: [],
        }),
      })),
      ...SHARED_SETTINGS_STATE.provide(() => ({
        observe: () => ({}),
        change: async ({ key, dryRun }) => ({
          key,
          before: 0,
          value: 0,
          dryRun,
          overriddenOn: [],
          restartOn: [],
          pendingOn: [],
        }),
      })),
      ...NETWORKS_STATE.provide(() => ({
        observe: () => ({}),
        checkStaticAddress: async () => {},
        list: () => [],
        inspect: async (name) => ({ name, state: "active", nodeCount: 0, containers: 0, nodes: [] }),
        change: async ({ name }) => ({ network: { name }, dryRun: false, pendingOn: [] }),
      })),
      ...DCOS_CLUSTER_STATE.provide(() => ({
        status: async () => ({ publishers: "on", hosts: [], problems: [] }),
        change: async ({ publishers }) => ({ publishers, hosts: [], problems: [] }),
      })),
      isSettled: () => sample.settled,
      members: () => sample.members,
      facts: () => view.snapshot(),
      serving: () => ({
        isSettled: sample.settled,
        members: () => sample.members,
        facts: { view },
        probeTunnel: async (id) => sample.tunnels.get(id),
      }),
      master: () => sample.master,
      statusOf(node, overlay) {
        const body = view.snapshot().statuses.get(`${node}/${overlay}`)?.body;
        if (body === undefined) return undefined;
        return { node, overlay, status: "STATUS_OK", error: undefined, containers: body.containers ?? 0 };
      },
      ...OVERLAY_STATE.provide(() => ({
        attempts: 3,
        metrics: { ...newOverlayMetrics(), passes: 7, peers: 2, mtu: 1450, conflicts: sample.conflicts },
        loop: sample.loop,
        warnings: sample.conflicts === 0 ? [] : [`${sample.conflicts} kernel objects stand in the way`],
        repaired: [],
      })),
      gossip: () => ({
        counts: {
          sentDatagrams: 11,
          sentBytes: 1200,
          receivedDatagrams: 12,
          receivedBytes: 1300,
          sentFrames: 1,
          receivedFrames: 2,
          foreign: 3,
          forged: 4,
          replayed: 5,
          malformed: 6,
        },
        pendingRumors: 8,
        slowness: 1,
        refusedFacts: 9,
        overLimit: 10,
        nameConflicts: sample.nameConflicts,
        hasNameConflict: sample.hasNameConflict,
        outdated: [],
      }),
      ...DNS_STATE.provide(() => sample.dns),
      ...VIP_NAME_SERVER.provide(() => ({ expect: () => {}, publish: () => {}, flush: async () => {} })),
      ...VIP_STATE.provide(() => sample.vips),
      ...TLS_STATE.provide(() => sample.tls),
      ...L7_STATE.provide(() => undefined),
      pools: () => new Map(),
      ...CONFLICTS_STATE.provide(() => ({ list: () => [], accept: async () => ({ receipt: RECEIPT }) })),
      ...BACKUP_STATE.provide(() => ({
        backUp: async () => ({ format: 1 }),
        restore: async () => ({ nodes: 0, records: 0, skipped: [] }),
      })),
      openChange: (request) => definition.changes.open(request),
      writePool: async () => RECEIPT,
      rpc: () => ({ call: async () => ({}) as never }),
      ...DEFINITION_STATE.provide(() => ({
        records: 3,
        bytes: 400,
        digest: 7,
        exchanges: { succeeded: 2, failed: 0 },
        failingPeers: [],
        outdatedPeers: [],
        saveProblem: undefined,
        unrecoveredFile: undefined,
        unreadableRecords: [],
      })),
      drains: () => drains,
      ...HISTORY_STATE.provide(() => sample.history),
      unfinished: () => sample.unfinished,
      sources: () => sample.sources,
      ...PUBLISHER_STATE.provide(() => undefined),
      ...MIGRATION_STATE.provide(() => undefined),
      ...CNI_SERVER_STATE.provide(() => undefined),
      ...LISTENER_STATE.provide(() => []),
      ...PATH_STATE.provide(() => []),
      ...CAPTURE_STATE.provide(() => async () => ({
        start: async () => ({ id: "capture-1" }),
        finish: async () => ({
          evidence: { flow: { protocol: "tcp", source: "9.0.0.2", sourcePort: 40_000 }, nodes: [] },
          explanation: { kind: "unseen", cause: "no node could capture the flow", notes: [] },
        }),
      })),
      findings: () => diagnose(observeState(sample.state), () => NOW, RULES),
      ...ENCRYPTION_STATE.provide(() => ({
        status: () => undefined,
        observe: () => undefined,
        describe: async () => ({ mode: "off", port: 64_001, appliedMode: "off", nodes: [] }),
        setMode: async ({ mode }) => ({ receipt: RECEIPT, mode, port: 64_001, appliedMode: "off", nodes: [] }),
        rotate: async ({ node }) => ({ node, publicKey: "", pendingOn: [] }),
      })),
      trust: {
        report: () => ({ generation: 0, newest: "0a7357ec", rotating: false, nodes: [] }),
        rejection: () => undefined,
        rotate: async () => {},
        remove: async () => {},
        trust: async () => {},
      },
      async forget(ids) {
        sample.forgotten.push([...ids]);
        await sample.forget(ids);
      },
    },
  };
  learn(nodeFact("m1"));
  return sample;
}

export function member(id: string, status: KnownMember["status"] = "alive", address = "10.0.0.1"): KnownMember {
  return { id, address: `${address}:62501`, status, since: NOW - 90_000 };
}
