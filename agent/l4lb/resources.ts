import type { Host } from "../../host/cleanup/host.ts";
import type { ManagedResource } from "../../host/cleanup/resource.ts";
import { readTableOutline } from "../../host/cleanup/tables.ts";
import type { DataplaneKind } from "../../l4lb/dataplane.ts";
import { createIpvsFirewall } from "../../l4lb/dataplanes/ipvs-firewall.ts";
import { releaseIpvsToDcos } from "../../l4lb/dataplanes/ipvs-release.ts";
import { createDataplaneFactories } from "../../l4lb/dataplanes/openers.ts";
import { IPVS_TABLE, L4LB_TABLE } from "../../l4lb/dataplanes/table-names.ts";
import { UsedDataplanes } from "../../l4lb/used-dataplanes.ts";
import { NetError } from "../../lib/error.ts";
import { vipSetResources } from "../dcos-rules/resources.ts";
import { removeDataplane } from "./remove-dataplane.ts";

/** Lists each data plane that this node has recorded as used or that has objects in the kernel. */
export function vipResources({
  config,
  kernel,
  files,
}: Host): (ManagedResource & { readonly dataplane: DataplaneKind })[] {
  const used = new UsedDataplanes(files, config.state_dir);
  const hasKernelObjects: Readonly<Record<DataplaneKind, () => boolean>> = {
    nftables: () => readTableOutline(kernel, "inet", L4LB_TABLE) !== undefined,
    ipvs: () => config.migration_mode !== "dcos" && readTableOutline(kernel, "inet", IPVS_TABLE) !== undefined,
    socket: () => files.stat(config.l4lb_bpf_dir) !== undefined,
  };
  const dataplanes = [...createDataplaneFactories(config).keys()]
    .filter((kind) => hasKernelObjects[kind]() || used.others(undefined).includes(kind))
    .map((kind) => ({
      dataplane: kind,
      since: "eb7dac5" as const,
      what: `virtual IPs in data plane ${kind}`,
      remove() {
        removeDataplane({ config, kernel, files }, kind);
        used.delete(kind);
      },
    }));
  const sets = vipSetResources({ config, kernel, files }).map((set) => ({ ...set, dataplane: "ipvs" as const }));
  return [...dataplanes, ...sets];
}

/** Hands the IPVS data plane to the DC/OS daemon. Call after the agent has stopped and before the daemon starts. */
export function releaseVipsToDcos({ config, kernel, files }: Host): void {
  const used = new UsedDataplanes(files, config.state_dir);
  if (!used.others(undefined).includes("ipvs")) return;
  try {
    releaseIpvsToDcos(kernel);
  } catch (error) {
    // Without the module, for example after a reboot, there are no services.
    if (!(error instanceof NetError && error.code === "unsupported")) throw error;
  }
  if (config.migration_mode !== "dcos") createIpvsFirewall(kernel).remove();
  used.delete("ipvs");
}
