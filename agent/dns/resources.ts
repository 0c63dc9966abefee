import { DnsKeeper } from "../../dns/apply.ts";
import { dnsSettings } from "../../dns/settings.ts";
import type { Host } from "../../host/cleanup/host.ts";
import type { ManagedResource } from "../../host/cleanup/resource.ts";
import { endProcesses, isAlive } from "../../host/process.ts";
import { findStandby } from "../../host/standby.ts";
import { NetError } from "../../lib/error.ts";
import { resolvConfResources } from "./resolv-conf.ts";

/** How long the standby has to end by itself, milliseconds. */
const GRACE_MS = 5000;

/** resolv.conf first, so that the host's programs never ask an address that is gone. */
export function dnsResources(host: Host): ManagedResource[] {
  const { config, kernel } = host;
  const { device, port, addresses, untracked } = dnsSettings(config);
  const keeper = new DnsKeeper({ kernel, device, addresses, untracked, port });
  const kept = keeper.remains();
  return [
    ...resolvConfResources(config, host.files),
    ...standbyResources(host),
    ...(kept.length === 0 ? [] : [{ what: kept.join(" and "), remove: () => void keeper.remove() }]),
  ];
}

/** The process that answers names for an agent that has ended. */
function standbyResources({ config: { run_dir: runDir }, files }: Host): ManagedResource[] {
  const process = findStandby(files, runDir);
  if (process === undefined) return [];
  // It takes its file away first, and ends when it has answered what it has.
  const running = () => (isAlive(process) ? [process] : []);
  const what = `process ${process.pid}, which answers names for the agent`;
  const remove = async () => {
    if (await endProcesses(running, GRACE_MS)) return;
    throw new NetError("busy", { tried: `end ${what}`, said: "it goes on running", remedy: "try again" });
  };
  return [{ what, remove }];
}
