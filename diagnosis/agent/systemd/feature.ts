import { clusterFeature } from "../../../agent/cluster/feature.ts";
import type { Feature, FeatureContext } from "../../../agent/feature.ts";
import { findNotifySocket } from "../../../agent/host/systemd.ts";
import { statusFeature } from "../../../agent/status/feature.ts";
import { readStatus } from "../../../agent/status/status-file.ts";
import { dnsFeature } from "../../../dns/agent/feature.ts";
import { sendUnixDatagram } from "../../../kernel/sockets/unix-datagram.ts";
import { assessHealth } from "../../assess.ts";
import { SystemdNotifier } from "./notifier.ts";

/** Readiness and watchdog notifications for a unit with `Type=notify`. */
export const systemdFeature: Feature = {
  name: "systemd",
  needs: [clusterFeature, statusFeature],
  async start(context) {
    const socket = findNotifySocket();
    if (socket === undefined) return {};
    return new SystemdNotifier({
      clock: context.clock,
      log: context.log,
      watchdogMs: Number(process.env["WATCHDOG_USEC"] ?? 0) / 1000,
      send: (message) => sendUnixDatagram(socket, message),
      isSynced: () => context.get(clusterFeature).source.isSettled,
      isServing: () => isServing(context),
    });
  },
};

/**
 * Returns true once the node is ready. Readiness is read from the status file, so that `dcos-net status` also reports a
 * ready node as soon as the unit is active.
 */
function isServing({ config, files, find, notifyStateChanged }: FeatureContext): boolean {
  notifyStateChanged();
  if (find(dnsFeature)?.isServing === false) return false;
  const { isReady, findings } = assessHealth(readStatus(files, config.run_dir), config.run_dir);
  return isReady && !findings.some(({ kind }) => kind === "dns-address");
}
