import type { Config } from "../../agent/config/config.ts";
import { STATE_PATH } from "../../cluster/dcos/follower.ts";
import { MesosLeaderClient } from "../../cluster/dcos/mesos-client.ts";
import { createMesosCaller } from "../../inventory/adapters/mesos/create.ts";
import { systemClock } from "../../lib/clock.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import { parseLargeJson } from "../../lib/formats/large-json.ts";
import { isObject } from "../../lib/formats/object.ts";
import type { Files } from "../../lib/storage/files.ts";

/** Reads the overlay module's state as the agent will read it. Throws a NetError `unavailable`. */
export async function readOverlayState(files: Files, config: Config, masters: readonly string[]): Promise<unknown> {
  const mesos = new MesosLeaderClient(config, createMesosCaller(config, files, systemClock), () => masters);
  try {
    const state = await parseLargeJson(await mesos.get(STATE_PATH, new AbortController().signal));
    if (isObject(state) && Array.isArray(state["agents"])) return state;
    throw new Error("the leading master reports no nodes");
  } catch (cause) {
    throw new NetError("unavailable", {
      tried: "read the DC/OS overlay allocations",
      reason: cause instanceof NetError && cause.reason ? `cannot ${cause.tried}: ${cause.reason}` : messageOf(cause),
      remedy:
        (cause instanceof NetError && cause.code !== "unavailable" && cause.remedy) ||
        "check that Mesos has a leader and its overlay module is running; a new leader lists nodes " +
          "only after a node has re-registered, which can take ten minutes",
      cause,
    });
  }
}
