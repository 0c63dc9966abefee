import * as v from "valibot";
import { type Caller, callMesos, readBody, readHttpError } from "../../facts/sources/mesos-http.ts";
import { ALL_NETWORKS } from "../../lib/mesos-task-dns.ts";

const TIMEOUT_MS = 5000;
const MAX_RESPONSE_BYTES = 4 << 20;
const RESPONSE = v.object({
  get_flags: v.object({ flags: v.array(v.object({ name: v.string(), value: v.optional(v.string()) })) }),
});

/** Returns the CNI networks to which the Mesos agent at `base` applies `--default_container_dns`. */
export async function fetchOperatorDnsNetworks(caller: Caller, base: string, stop: AbortSignal): Promise<string[]> {
  const url = new URL("/api/v1", base).href;
  const deadline = new AbortController();
  const cancel = caller.clock.schedule(2 * TIMEOUT_MS, () => deadline.abort());
  try {
    const signal = AbortSignal.any([stop, deadline.signal]);
    const response = await callMesos(caller, { url, type: "GET_FLAGS", timeoutMs: TIMEOUT_MS, signal });
    if (response.status !== 200) throw await readHttpError(response, url);
    const text = new TextDecoder().decode(await readBody(response, url, MAX_RESPONSE_BYTES));
    const { flags } = v.parse(RESPONSE, JSON.parse(text)).get_flags;
    return listCniNetworks(flags.find(({ name }) => name === "default_container_dns")?.value ?? "");
  } finally {
    cancel();
  }
}

/** Mesos reports the flag in the text format of Protocol Buffers. An entry without a name covers all networks. */
function listCniNetworks(flag: string): string[] {
  return (flag.match(/^mesos \{$.*?^\}/gms) ?? [])
    .filter((entry) => /^\s*network_mode:\s+CNI$/m.test(entry))
    .map((entry) => /^\s*network_name:\s+"(.*)"$/m.exec(entry)?.[1] ?? ALL_NETWORKS);
}
