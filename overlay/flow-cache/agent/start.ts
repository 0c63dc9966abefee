import type { Host } from "../../../agent/cleanup/host.ts";
import { IPVS_USERS } from "../../../agent/contracts/packet-path.ts";
import type { FeatureContext, RunningFeature } from "../../../agent/feature.ts";
import { findAddressOwner } from "../../../cluster/networks/address-owners.ts";
import type { AppliedOverlay } from "../../../cluster/networks/applied.ts";
import { vtepName } from "../../../cluster/networks/cluster.ts";
import { isTracing, onForwardingChange } from "../../../kernel/changes.ts";
import { hasTcx } from "../../../kernel/links/tcx.ts";
import { adoptConnections, type OpenConnection } from "../../../kernel/packet-path/conntrack/adopt.ts";
import { openConntrackEntries } from "../../../kernel/packet-path/conntrack/entries.ts";
import { adoptOpenConnections } from "../../../kernel/packet-path/conntrack/open-connections.ts";
import { hasXfrmPolicies } from "../../../kernel/routing/xfrm-policy.ts";
import { formatIp, type Ip } from "../../../lib/address.ts";
import { type Clock, systemClock } from "../../../lib/clock.ts";
import { messageOf } from "../../../lib/error.ts";
import type { Log } from "../../../lib/log.ts";
import type { Edge } from "../../../lib/net/edge.ts";
import { runSliced } from "../../../lib/scheduling/time-slice.ts";
import { TRAFFIC_SINK } from "../../agent/inputs.ts";
import { FlowCache, type Target } from "../cache.ts";
import type { Connection, Tuple } from "../kernel/datapath.ts";
import { createFlowKernel } from "../kernel/linux.ts";
import { detachAll, releaseLeftovers } from "../leftovers.ts";
import { LinuxPaths } from "../paths.ts";
import { createTotals } from "../report.ts";
import { createSurveyor } from "../shortcut/survey.ts";
import { Tracking, type TrackingOptions } from "../tracking.ts";
import { WatchFile } from "../watch-file.ts";
import { markerPath, watchFilePath } from "./marker.ts";
import { FLOW_CACHE } from "./state.ts";

const TCP = 6;
const NEEDS_QDISC = "attaching would briefly drop packets on this kernel; to accept that, set flow_cache_qdisc to on";

/** Connects the cache to the kernel, the overlay and the traffic counters. */
export async function startFlowCache(context: FeatureContext): Promise<RunningFeature> {
  const totals = createTotals();
  let overlay: AppliedOverlay | undefined;
  const { config, kernel, files, clock, log } = context;
  const { addCounts } = TRAFFIC_SINK.get(context.state);
  const findPeer = (address: Ip) => {
    const cluster = overlay?.cluster;
    return cluster && findAddressOwner(cluster, address)?.address;
  };
  let ownNeed: string | undefined;
  const edges = new WeakMap<Connection, Edge>();
  const cache = new FlowCache({
    kernel: createFlowKernel(kernel),
    tracking: createTracking(context, clock, log, new WatchFile(files, watchFilePath(context))),
    paths: new LinuxPaths({ kernel, clock, findPeer }),
    clock,
    log,
    totals,
    findTarget: () => findTarget(context, overlay),
    hasIpsec: () => kernel.enter(hasXfrmPolicies),
    isTracing,
    countBytes: (connection, sentBytes, receivedBytes) =>
      addCounts(
        edges.getOrInsertComputed(connection, ({ original, reply }) => toEdge(original, reply.source)),
        { sentBytes, receivedBytes },
      ),
    wantsShortcut: () => config.shortcut === "on",
    surveyor: createSurveyor(kernel, files),
    readOverlay: () => overlay,
    findOwnNeed: () => ownNeed,
    adopt: (sites) => {
      const bridges = sites.flatMap((site) => site.bridges.map(({ name }) => name));
      return adoptOpenConnections(
        kernel,
        bridges,
        sites.flatMap(({ ranges }) => ranges),
        clock,
      );
    },
    adoptUdpFlows(tuples) {
      const flows = tuples.map(toUdpFlow);
      if (flows.length > 0) kernel.enter(() => adoptConnections(flows, new Set(flows)));
    },
    countEdge: (edge) => addCounts(toEdge(edge, edge.destination), edge),
    setInstalled(isInstalled) {
      if (isInstalled) files.write(markerPath(context), "");
      else files.remove(markerPath(context));
    },
    onStateChange: context.notifyStateChanged,
  });
  // Policies, isolation, encryption and virtual IPs all take effect through such changes, and report success later.
  const unsubscribe = onForwardingChange(() => cache.revoke(), context.clock);
  const followOwnNeed = (): void => {
    const previous = ownNeed;
    ownNeed = overlay && config.shortcut === "on" ? findOwnNeed(context, overlay) : undefined;
    if (ownNeed !== previous) cache.revoke();
  };
  await cache.reconcile();
  return {
    state: FLOW_CACHE.provide(() => ({
      report: () => cache.report(),
      reportShortcut: () => cache.reportShortcut(),
      totals,
    })),
    // A cache that is off still restores the conntrack timeouts of the connections that it has released.
    isBusy: () => true,
    reload() {
      followOwnNeed();
      void cache.reload();
    },
    overlayApplied(applied) {
      overlay = applied;
      followOwnNeed();
      void cache.reconcile();
    },
    stop: (reason) => cache.stop(reason === "leave").finally(unsubscribe),
  };
}

export function hasFilters({ kernel }: Host): boolean {
  return createFlowKernel(kernel).findLinks().length > 0;
}

/** Detaches the programs of a stopped agent, and releases its connections if it was killed. */
export async function removeFilters(host: Host, log: Log): Promise<void> {
  const kernel = createFlowKernel(host.kernel);
  // No later run continues the checks.
  const tracking = createTracking(host, systemClock, log, { *load() {}, *save() {} });
  await runSliced(releaseLeftovers(kernel, tracking), systemClock).finally(() => tracking.stop());
  await runSliced(detachAll(kernel), systemClock);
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

function findTarget({ config, kernel }: Host, overlay: AppliedOverlay | undefined): Target {
  if (config.flow_cache === "off") return "off";
  if (overlay === undefined) return "waiting";
  if (overlay.encryption !== undefined) return { suspended: "tunnel encryption is enabled" };
  const link = kernel.link(vtepName(overlay.cluster.vni));
  if (link?.vxlan === undefined) return { suspended: "the node has no VXLAN link" };
  if (config.flow_cache_qdisc === "off" && !hasTcx(kernel, link)) return { suspended: NEEDS_QDISC };
  return link.vxlan.local?.family === 6 ? { suspended: "the tunnel runs over IPv6" } : { tunnel: link.index };
}

/** A policy's guard is applied before the policy counts as enforced. */
function findOwnNeed(context: FeatureContext, { networks }: AppliedOverlay): string | undefined {
  if (networks.some(({ guard }) => guard?.bridgeNetfilter === true)) return "the cluster has network policies";
  // IPVS translates the replies of a backend without a conntrack entry.
  const usesIpvs = IPVS_USERS.list(context.features).some((test) => test(context));
  return usesIpvs ? "virtual IPs use IPVS" : undefined;
}

function toUdpFlow({ source, sourcePort, destination, destinationPort }: Tuple): OpenConnection {
  return {
    protocol: "udp",
    client: { ip: source, port: sourcePort },
    server: { ip: destination, port: destinationPort },
  };
}

function toEdge({ protocol, source, destination, destinationPort }: Omit<Tuple, "sourcePort">, backend: Ip): Edge {
  return {
    protocol: protocol === TCP ? "tcp" : "udp",
    client: formatIp(source),
    destination: formatIp(destination),
    port: destinationPort,
    backend: formatIp(backend),
  };
}
