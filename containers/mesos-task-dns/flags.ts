import { ALL_NETWORKS, type MesosDnsFlags } from "../../cni/mesos-task-dns-file.ts";
import type { MesosFlags } from "../../inventory/adapters/mesos/flags.ts";

/** Selects the flags of a Mesos agent that affect the name servers of its tasks. */
export function selectDnsFlags(flags: MesosFlags): MesosDnsFlags {
  const exceptNetworks = listCniNetworks(flags.get("default_container_dns") ?? "");
  return { exceptNetworks, hasImages: flags.has("image_providers") };
}

/** Mesos reports the flag in the text format of Protocol Buffers. An entry without a name covers all networks. */
function listCniNetworks(flag: string): string[] {
  return (flag.match(/^mesos \{$.*?^\}/gms) ?? [])
    .filter((entry) => /^\s*network_mode:\s+CNI$/m.test(entry))
    .map((entry) => /^\s*network_name:\s+"(.*)"$/m.exec(entry)?.[1] ?? ALL_NETWORKS);
}
