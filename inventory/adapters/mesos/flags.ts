import * as v from "valibot";
import type { Caller } from "./http.ts";
import { queryMesosJson } from "./query.ts";

const LIMITS = { callMs: 10_000, bodyBytes: 4 << 20 };
const RESPONSE = v.object({
  get_flags: v.object({ flags: v.array(v.object({ name: v.string(), value: v.optional(v.string()) })) }),
});

/** The flags of a Mesos agent, including the defaults. A flag without a value is absent. */
export type MesosFlags = ReadonlyMap<string, string>;

export async function fetchMesosFlags(caller: Caller, base: string, stop: AbortSignal): Promise<MesosFlags> {
  const server = { caller, base: new URL(base).origin, signal: stop, limits: LIMITS };
  const { flags } = v.parse(RESPONSE, await queryMesosJson(server, "GET_FLAGS")).get_flags;
  return new Map(flags.flatMap(({ name, value }) => (value ? [[name, value]] : [])));
}
