import type { Host } from "../../agent/cleanup/host.ts";
import type { ManagedResource } from "../../agent/cleanup/resource.ts";
import { DnsReconciler } from "../apply.ts";
import { parseDnsSettings } from "../settings.ts";
import { findDnsProcess, processDirectory, removeDnsProcess } from "./process/registration.ts";
import { resolvConfResources } from "./resolv-conf.ts";
import { dropInResources } from "./resolved-drop-in.ts";

/** A runtime copies the name servers when a container starts, and never updates them. */
const RESTART_CLIENTS =
  "Restart the containers that use this node's DNS server, including all that started while resolv.conf listed it.";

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
    ...processResources(host),
    ...(kernelResources.length === 0
      ? []
      : [
          {
            what: kernelResources.join(" and "),
            followUp: RESTART_CLIENTS,
            remove: () => void reconciler.remove(),
          },
        ]),
  ];
}

function processResources({ config: { run_dir: runDir }, files }: Host): ManagedResource[] {
  const process = findDnsProcess(files, runDir);
  const directory = processDirectory(runDir);
  if (process === undefined && files.stat(directory) === undefined) return [];
  const what = process === undefined ? directory : `DNS process ${process.pid}`;
  return [{ what, remove: () => removeDnsProcess(files, runDir) }];
}
