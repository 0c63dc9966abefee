import { fetchMesosFlags, type MesosFlags } from "../../inventory/adapters/mesos/flags.ts";
import type { Caller } from "../../inventory/adapters/mesos/http.ts";
import { messageOf, NetError } from "../../lib/error.ts";

/** The result of one request for the Mesos agent's flags. */
export type FlagsReply =
  | { readonly flags: MesosFlags; readonly problem?: never }
  | { readonly flags?: never; readonly problem: string; readonly isRefusal: boolean };

export async function requestFlags(caller: Caller, base: string, stop: AbortSignal): Promise<FlagsReply> {
  try {
    return { flags: await fetchMesosFlags(caller, base, stop) };
  } catch (error) {
    return { problem: messageOf(error), isRefusal: error instanceof NetError && error.code === "permission" };
  }
}
