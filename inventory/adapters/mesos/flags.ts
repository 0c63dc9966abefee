import * as v from "valibot";
import { type Caller, readBody, readHttpError, sendRequest } from "./http.ts";
import { parseResponse, queryMesosJson } from "./query.ts";

const LIMITS = { callMs: 10_000, bodyBytes: 4 << 20 };
const RESPONSE = v.object({
  get_flags: v.object({ flags: v.array(v.object({ name: v.string(), value: v.optional(v.string()) })) }),
});
const MASTER_RESPONSE = v.object({ flags: v.record(v.string(), v.string()) });

/** The flags of a Mesos agent or master, including the defaults. A flag without a value is absent. */
export type MesosFlags = ReadonlyMap<string, string>;

export async function fetchMesosFlags(caller: Caller, base: string, stop: AbortSignal): Promise<MesosFlags> {
  const server = { caller, base: new URL(base).origin, signal: stop, limits: LIMITS };
  const { flags } = v.parse(RESPONSE, await queryMesosJson(server, "GET_FLAGS")).get_flags;
  return new Map(flags.flatMap(({ name, value }) => (value ? [[name, value]] : [])));
}

/** Uses the old API, because a master that does not lead redirects every call of the operator API. */
export async function fetchMasterFlags(caller: Caller, base: string): Promise<MesosFlags> {
  const url = `${base}/flags`;
  const signal = AbortSignal.timeout(LIMITS.callMs);
  const answer = await sendRequest(caller, { method: "GET", url, signal, timeoutMs: LIMITS.callMs });
  if (answer.status !== 200) throw await readHttpError(answer, url);
  const { flags } = v.parse(MASTER_RESPONSE, parseResponse(await readBody(answer, url, LIMITS.bodyBytes), "/flags"));
  return new Map(Object.entries(flags));
}
