import { clusterFeature } from "../../../agent/cluster/feature.ts";
import type { MesosContainerObservations } from "../../../agent/contracts/containers.ts";
import { REQUIRES_ENCRYPTION } from "../../../agent/contracts/packet-path.ts";
import type { Feature, FeatureFindings } from "../../../agent/feature.ts";
import { StateSlot } from "../../../agent/http/state-slot.ts";
import type { Overlay } from "../../../cluster/networks/cluster.ts";
import { INTERNAL_NETWORKS } from "../../../dns/agent/state.ts";
import type { Snapshot } from "../../../facts/view.ts";
import { DATAPLANE_FOLLOWER } from "../../../l4lb/agent/inputs.ts";
import { VIP_STATE } from "../../../l4lb/agent/state.ts";
import type { VipReport } from "../../../l4lb/report.ts";
import { memoLast } from "../../../lib/collections/memo.ts";
import { findMesosAgentPort } from "../../../lib/dcos/mesos-agent-port.ts";
import { profileOf } from "../../../lib/dcos/profile.ts";
import { Deferred } from "../../../lib/scheduling/deferred.ts";
import { SERVICE_SETS_STATE } from "../../../overlay/agent/inputs.ts";
import { MESOS_EXECUTOR_RULES } from "./executor-rules.ts";
import type { ExecutorMonitor } from "./executors.ts";
import { observeIsolation } from "./observe.ts";
import { ISOLATION_RULES, type IsolationObservations } from "./rules.ts";
import { IsolationServices } from "./services.ts";

const ISOLATION_STATE = new StateSlot<IsolationObservations & MesosContainerObservations>("isolation");

const findings: FeatureFindings<IsolationObservations & MesosContainerObservations> = {
  rules: [...ISOLATION_RULES, ...MESOS_EXECUTOR_RULES],
  observe: (state) => ISOLATION_STATE.read(state) ?? {},
};

/** Connects the tasks and the virtual IPs to the isolation table. The overlay feature owns the table. */
export const isolationFeature: Feature = {
  name: "isolation",
  needs: [clusterFeature],
  async start(context) {
    const { config, kernel, get, state, isStatic } = context;
    const { source } = get(clusterFeature);
    const changed = new Deferred(context.notifyStateChanged);
    let isStopped = false;
    const services = new IsolationServices({
      nftables: kernel.nftables,
      view: source.facts.view,
      isComplete: () => source.isSettled,
      self: source.self.id,
      onChange: () => changed.request(context.clock, 0),
      hasVips: config.l4lb !== "off",
      requiresEncryption: () => REQUIRES_ENCRYPTION.read(state) === true,
    });
    // The DNS server must not lose its restrictions until the overlay's first pass.
    if (profileOf(config).nftables) services.internal.follow(source.current()?.cluster.overlays ?? []);
    let isolated: readonly Overlay[] = [];
    let hasInternal = false;
    let monitor: ExecutorMonitor | undefined;
    const restartMonitor = (): void => {
      monitor?.stop();
      monitor = undefined;
      const isRestricted = isolated.length > 0 || hasInternal;
      if (!isRestricted || findMesosAgentPort(config)?.isOpen !== false || !profileOf(config).nftables) return;
      monitor = new (require("./executors.ts") as typeof import("./executors.ts")).ExecutorMonitor(context);
    };
    // The revision is an argument only to invalidate the cache.
    // A static cluster has no facts about other nodes.
    const observe = memoLast(
      (
        overlays: readonly Overlay[],
        nodes: Snapshot["nodes"],
        vips: VipReport | undefined,
        _revision: number | undefined,
      ) => observeIsolation(overlays, isStatic ? [] : nodes.values(), vips?.rows() ?? []),
    );
    const isolation = () => {
      if (isolated.length === 0) return undefined;
      const vips = VIP_STATE.read(state)?.current();
      return observe(isolated, source.facts.view.snapshot().nodes, vips, vips?.revision);
    };
    return {
      state: {
        ...ISOLATION_STATE.provide(() => ({ isolation: isolation(), blockedMesosAgent: monitor?.blockedMesosAgent })),
        ...SERVICE_SETS_STATE.provide(() => services.sets),
        ...INTERNAL_NETWORKS.provide(() => (isStopped ? undefined : services.internal.describe())),
        ...DATAPLANE_FOLLOWER.provide(() => services),
      },
      overlayApplied({ cluster }) {
        const current = cluster.overlays.filter((overlay) => overlay.isolated);
        const hadInternal = hasInternal;
        hasInternal = cluster.overlays.some(({ internal }) => internal === true);
        if (Bun.deepEquals(current, isolated) && hasInternal === hadInternal) return;
        isolated = current;
        restartMonitor();
      },
      stateChanged: () => services.settle(),
      reload: restartMonitor,
      stop() {
        isStopped = true;
        monitor?.stop();
        services.stop();
        changed.cancel();
      },
    };
  },
  findings,
};
