import * as v from "valibot";
import { ALL_NETWORKS, type MesosDnsFlags } from "../../cni/mesos-task-dns-file.ts";
import type { Caller } from "../../inventory/adapters/mesos/http.ts";
import { queryMesosJson } from "../../inventory/adapters/mesos/query.ts";

const LIMITS = { callMs: 10_000, bodyBytes: 4 << 20 };
const RESPONSE = v.object({
  get_flags: v.object({ flags: v.array(v.object({ name: v.string(), value: v.optional(v.string()) })) }),
});

/** Reads the flags of the Mesos agent at `base` that affect the name servers of its tasks. */
export async function fetchDnsFlags(caller: Caller, base: string, stop: AbortSignal): Promise<MesosDnsFlags> {
  const server = { caller, base: new URL(base).origin, signal: stop, limits: LIMITS };
  const { flags } = v.parse(RESPONSE, await queryMesosJson(server, "GET_FLAGS")).get_flags;
  const read = (flag: string): string => flags.find(({ name }) => name === flag)?.value ?? "";
  return { exceptNetworks: listCniNetworks(read("default_container_dns")), hasImages: read("image_providers") !== "" };
}

/** Mesos reports the flag in the text format of Protocol Buffers. An entry without a name covers all networks. */
function listCniNetworks(flag: string): string[] {
  return (flag.match(/^mesos \{$.*?^\}/gms) ?? [])
    .filter((entry) => /^\s*network_mode:\s+CNI$/m.test(entry))
    .map((entry) => /^\s*network_name:\s+"(.*)"$/m.exec(entry)?.[1] ?? ALL_NETWORKS);
}
