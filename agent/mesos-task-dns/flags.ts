import * as v from "valibot";
import type { Caller } from "../../facts/sources/mesos-http.ts";
import { queryMesosJson } from "../../facts/sources/mesos-query.ts";
import { ALL_NETWORKS } from "../../lib/mesos-task-dns.ts";

const LIMITS = { callMs: 10_000, bodyBytes: 4 << 20 };
const RESPONSE = v.object({
  get_flags: v.object({ flags: v.array(v.object({ name: v.string(), value: v.optional(v.string()) })) }),
});

/** Returns the CNI networks to which the Mesos agent at `base` applies `--default_container_dns`. */
export async function fetchOperatorDnsNetworks(caller: Caller, base: string, stop: AbortSignal): Promise<string[]> {
  const server = { caller, base: new URL(base).origin, signal: stop, limits: LIMITS };
  const { flags } = v.parse(RESPONSE, await queryMesosJson(server, "GET_FLAGS")).get_flags;
  return listCniNetworks(flags.find(({ name }) => name === "default_container_dns")?.value ?? "");
}

/** Mesos reports the flag in the text format of Protocol Buffers. An entry without a name covers all networks. */
function listCniNetworks(flag: string): string[] {
  return (flag.match(/^mesos \{$.*?^\}/gms) ?? [])
    .filter((entry) => /^\s*network_mode:\s+CNI$/m.test(entry))
    .map((entry) => /^\s*network_name:\s+"(.*)"$/m.exec(entry)?.[1] ?? ALL_NETWORKS);
}
