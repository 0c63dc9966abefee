import { readQuery } from "../../agent/http/query.ts";
import { JSON_TYPE, type Route } from "../../agent/http/route.ts";
import { get, getJson, ok } from "../../agent/http/route-builders.ts";
import type { ApiState } from "../../agent/http/state.ts";
import { buildQueryBody, buildZonesBody, listHostEntries, listServiceEntries, requireDns } from "../api/dns.ts";
import { streamRecords } from "../api/record-stream.ts";
import { buildShortNamePage } from "../api/short-names.ts";

export function dnsRoutes(state: ApiState): Route[] {
  return [
    getJson("/v1/hosts/{name}", (name) => listHostEntries(requireDns(state), name)),
    getJson("/v1/services/{name}", (name) => listServiceEntries(requireDns(state), name)),
    get("/v1/records", ({ query }) => {
      readQuery(query, []);
      return { status: 200, body: streamRecords(requireDns(state).records()), contentType: JSON_TYPE };
    }),
    getJson("/v1/dns/zones", () => buildZonesBody(requireDns(state))),
    get("/v1/dns/query", async ({ query }) => {
      const { name = "", type } = readQuery(query, ["name", "type"]);
      return ok(await buildQueryBody(state, requireDns(state), name, type));
    }),
    get("/v1/dns/names", ({ query }) => ok(buildShortNamePage(state, query))),
  ];
}
