import type { Host } from "../../../agent/cleanup/host.ts";
import { CACHED_VERDICTS } from "../../../agent/contracts/packet-path.ts";
import type { FeatureContext, RunningFeature } from "../../../agent/feature.ts";
import type { AppliedOverlay } from "../../../cluster/networks/applied.ts";
import { onForwardingChange } from "../../../kernel/changes.ts";
import type { Tuple } from "../../../kernel/conntrack/linux.ts";
import { openConntrackEntries } from "../../../kernel/packet-path/conntrack/entries.ts";
import { formatIp, type Ip } from "../../../lib/address.ts";
import { type Clock, systemClock } from "../../../lib/clock.ts";
import { messageOf } from "../../../lib/error.ts";
import type { Log } from "../../../lib/log.ts";
import type { Edge } from "../../../lib/net/edge.ts";
import { runSliced } from "../../../lib/scheduling/time-slice.ts";
import { TRAFFIC_SINK } from "../../agent/inputs.ts";
import { FlowCache } from "../cache.ts";
import { findFilters } from "../kernel/filters.ts";
import { PROTOCOL } from "../kernel/headers.ts";
import type { Connection } from "../kernel/model.ts";
import { detachAll, releaseLeftovers } from "../leftovers.ts";
import { createTotals } from "../report.ts";
import { Tracking, type TrackingOptions } from "../tracking.ts";
import { WatchFile } from "../watch-file.ts";
import { markerPath, watchFilePath } from "./marker.ts";
import { FLOW_CACHE } from "./state.ts";

/** Connects the cache to the kernel, the overlay and the traffic counters. */
export async function startFlowCache(context: FeatureContext): Promise<RunningFeature> {
  const totals = createTotals();
  let overlay: AppliedOverlay | undefined;
  const { config, kernel, files, clock, log } = context;
  const { addCounts } = TRAFFIC_SINK.get(context.state);
  const edges = new WeakMap<Connection, Edge>();
  const cache = new FlowCache({
    kernel,
    files,
    tracking: createTracking(context, clock, log, new WatchFile(files, watchFilePath(context))),
    clock,
    log,
    totals,
    readTarget() {
      if (config.flow_cache === "off") return "off";
      const routesDirectly = config.direct_routing === "on" && (overlay?.encryption?.mode ?? "off") === "off";
      return overlay === undefined ? "waiting" : { overlay, routesDirectly };
    },
    countBytes: (connection, sentBytes, receivedBytes) =>
      addCounts(
        edges.getOrInsertComputed(connection, ({ original, reply }) => toEdge(original, reply.source)),
        { sentBytes, receivedBytes },
      ),
    countEdge(edge, { packets, ...counts }, isClientLocal) {
      totals.packets += packets;
      totals.bytes += counts.sentBytes + counts.receivedBytes;
      if (isClientLocal) addCounts(toEdge(edge, edge.destination), counts);
    },
    setInstalled(isInstalled) {
      if (isInstalled) files.write(markerPath(context), "");
      else files.remove(markerPath(context));
    },
    onStateChange: context.notifyStateChanged,
  });
  // Isolation, encryption and virtual IPs all take effect through such changes, and report success later.
  const unsubscribe = onForwardingChange(() => cache.followChange(), context.clock);
  await cache.reconcile();
  return {
    state: {
      ...FLOW_CACHE.provide(() => ({
        report: () => cache.report(),
        reportNetworks: () => cache.reportNetworks(),
        totals,
      })),
      ...CACHED_VERDICTS.provide(() => cache),
    },
    // A cache that is off still restores the conntrack timeouts of the connections that it has released.
    isBusy: () => true,
    reload: () => cache.reload(),
    overlayApplied(applied) {
      overlay = applied;
      cache.request();
    },
    stop: (reason) => cache.stop(reason === "leave").finally(unsubscribe),
  };
}

export function hasFilters({ kernel }: Host): boolean {
  return findFilters(kernel).length > 0;
}

/** Detaches the programs of a stopped agent, and releases its connections if it was killed. */
export async function removeFilters(host: Host, log: Log): Promise<void> {
  const [{ kernel }, clock] = [host, systemClock];
  // No later run continues the checks.
  const tracking = createTracking(host, clock, log, { *load() {}, *save() {} });
  await runSliced(releaseLeftovers({ kernel, clock, log, tracking }), clock).finally(() => tracking.stop());
  await runSliced(detachAll(kernel), clock);
}

function createTracking({ kernel }: Host, clock: Clock, log: Log, file: TrackingOptions["file"]): Tracking {
  return new Tracking({
    entries: openConntrackEntries((action) => kernel.enter(action)),
    sysctl: (path) => kernel.sysctl(path),
    file,
    clock,
    onError: (error) =>
      log.warn("cannot check the connections that left the flow cache", { problem: messageOf(error) }),
  });
}

function toEdge({ protocol, source, destination, destinationPort }: Tuple, backend: Ip): Edge {
  return {
    protocol: protocol === PROTOCOL.tcp ? "tcp" : "udp",
    client: formatIp(source),
    destination: formatIp(destination),
    port: destinationPort,
    backend: formatIp(backend),
  };
}
