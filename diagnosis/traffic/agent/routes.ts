import { readChoice, readNumber, readQuery } from "../../../agent/http/query.ts";
import type { Route } from "../../../agent/http/route.ts";
import { coalesceRequests, get, ok } from "../../../agent/http/route-builders.ts";
import type { ApiState } from "../../../agent/http/state.ts";
import { matchServices } from "../../../inventory/find.ts";
import { NetError } from "../../../lib/error.ts";
import { SERVICE_MAP_STATE } from "../api/service-map.ts";
import { HISTORY_MINUTES, MAX_ALIASES, MAX_PAIRS } from "../report.ts";
import { describeServices } from "./services.ts";

const PARAMETERS = ["service", "direction", "node", "vip", "protocol", "minutes", "limit"] as const;
const TRIED = "read the traffic";

export function trafficRoutes(state: ApiState): Route[] {
  const answer = coalesceRequests(async (parameters) => {
    const values = readQuery(parameters, PARAMETERS);
    const { service, direction, node, vip, protocol, minutes, limit } = values;
    const empty = PARAMETERS.find((name) => values[name] === "");
    if (empty !== undefined) throw new NetError("invalid", { tried: TRIED, reason: `the ${empty} is empty` });
    if (direction !== undefined && service === undefined)
      throw new NetError("invalid", { tried: TRIED, reason: "a direction requires a service" });
    if (service?.includes("@")) {
      const reason = "traffic is recorded by service, not by instance";
      throw new NetError("invalid", { tried: TRIED, reason, remedy: "omit @NODE, and filter by the recording node" });
    }
    const query = {
      service,
      direction: readChoice("direction", direction, ["in", "out"]),
      vip,
      protocol: readChoice("protocol", protocol, ["tcp", "udp", "http"]),
      minutes: readNumber("minutes", minutes, { min: 1, max: HISTORY_MINUTES, fallback: 5 }),
      limit: readNumber("limit", limit, { min: 1, max: MAX_PAIRS, fallback: 100 }),
    };
    const map = SERVICE_MAP_STATE.read(state);
    if (map === undefined) throw new NetError("unavailable", { tried: TRIED, reason: "the agent is starting" });
    const aliases = service === undefined ? [] : matchServices(state.facts().inventory, service).slice(0, MAX_ALIASES);
    const report = await map.report({ ...query, ...(aliases.length > 0 && { aliases }) }, node);
    return ok({ ...report, services: await describeServices(report.pairs, state.facts().inventory) });
  });
  return [get("/v1/traffic", answer)];
}
