import { readTableOutline } from "../../agent/cleanup/feature-tables.ts";
import type { Host } from "../../agent/cleanup/host.ts";
import type { ManagedResource } from "../../agent/cleanup/resource.ts";
import { profileOf } from "../../lib/dcos/profile.ts";
import { NetError } from "../../lib/error.ts";
import type { DataplaneKind } from "../dataplane.ts";
import { createIpvsFirewall } from "../dataplanes/ipvs-firewall.ts";
import { releaseIpvsToDcos } from "../dataplanes/ipvs-release.ts";
import { createDataplaneFactories } from "../dataplanes/openers.ts";
import { IPVS_TABLE, L4LB_TABLE } from "../dataplanes/table-names.ts";
import { UsedDataplanes } from "../used-dataplanes.ts";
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
    ipvs: () => profileOf(config).nftables && readTableOutline(kernel, "inet", IPVS_TABLE) !== undefined,
    socket: () => files.stat(config.l4lb_bpf_dir) !== undefined,
  };
  return [...createDataplaneFactories(config).keys()]
    .filter((kind) => hasKernelObjects[kind]() || used.others(undefined).includes(kind))
    .map((kind) => ({
      dataplane: kind,
      what: `virtual IPs in data plane ${kind}`,
      remove() {
        removeDataplane({ config, kernel, files }, kind);
        used.delete(kind);
      },
    }));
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
  if (profileOf(config).nftables) createIpvsFirewall(kernel).remove();
  used.delete("ipvs");
}
