import { ALL_NETWORKS, type MesosDnsFlags } from "../../cni/mesos-task-dns-file.ts";
import { fetchMesosFlags } from "../../inventory/adapters/mesos/flags.ts";
import type { Caller } from "../../inventory/adapters/mesos/http.ts";

/** Reads the flags of the Mesos agent at `base` that affect the name servers of its tasks. */
export async function fetchDnsFlags(caller: Caller, base: string, stop: AbortSignal): Promise<MesosDnsFlags> {
  const flags = await fetchMesosFlags(caller, base, stop);
  const exceptNetworks = listCniNetworks(flags.get("default_container_dns") ?? "");
  return { exceptNetworks, hasImages: flags.has("image_providers") };
}

/** Mesos reports the flag in the text format of Protocol Buffers. An entry without a name covers all networks. */
function listCniNetworks(flag: string): string[] {
  return (flag.match(/^mesos \{$.*?^\}/gms) ?? [])
    .filter((entry) => /^\s*network_mode:\s+CNI$/m.test(entry))
    .map((entry) => /^\s*network_name:\s+"(.*)"$/m.exec(entry)?.[1] ?? ALL_NETWORKS);
}
