import type { Host } from "../../agent/cleanup/host.ts";
import type { ManagedResource } from "../../agent/cleanup/resource.ts";
import { isAlive, terminateProcesses } from "../../agent/host/process.ts";
import { NetError } from "../../lib/error.ts";
import { DnsReconciler } from "../apply.ts";
import { parseDnsSettings } from "../settings.ts";
import { resolvConfResources } from "./resolv-conf.ts";
import { dropInResources } from "./resolved-drop-in.ts";
import { findStandby } from "./standby.ts";

/** Grace period for the standby responder to exit. */
const GRACE_MS = 5000;

/**
 * Lists the managed DNS resources. resolv.conf comes first, so that it is restored before the DNS addresses disappear.
 */
export function dnsResources(host: Host): ManagedResource[] {
  const { config, kernel } = host;
  const reconciler = new DnsReconciler({ ...parseDnsSettings(config), kernel });
  const kernelResources = reconciler.listResources();
  return [
    ...resolvConfResources(config, host.files),
    ...dropInResources(host.files),
    ...standbyResources(host),
    ...(kernelResources.length === 0
      ? []
      : [{ since: "eb7dac5" as const, what: kernelResources.join(" and "), remove: () => void reconciler.remove() }]),
  ];
}

/** Lists the standby responder if it is running. */
function standbyResources({ config: { run_dir: runDir }, files }: Host): ManagedResource[] {
  const process = findStandby(files, runDir);
  if (process === undefined) return [];
  // Check the process instead of its PID file, because the standby deletes that file before it finishes pending
  // queries.
  const running = () => (isAlive(process) ? [process] : []);
  const what = `DNS standby process ${process.pid}`;
  const remove = async () => {
    if (await terminateProcesses(running, GRACE_MS)) return;
    throw new NetError("busy", { tried: `stop ${what}`, said: "the process is still running", remedy: "try again" });
  };
  return [{ since: "eb7dac5" as const, what, remove }];
}
