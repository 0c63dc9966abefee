import { buildQueryBody, buildZonesBody, listHostEntries, listServiceEntries, requireDns } from "../../api/dns.ts";
import { readQuery } from "../../api/query.ts";
import { streamRecords } from "../../api/record-stream.ts";
import { JSON_TYPE, type Route } from "../../api/route.ts";
import { get, ok } from "../../api/route-builders.ts";
import { buildShortNamePage } from "../../api/short-names.ts";
import type { ApiState } from "../../api/state.ts";

export function dnsRoutes(state: ApiState): Route[] {
  return [
    get("/v1/hosts/{name}", ({ name, query }) => {
      readQuery(query, []);
      return ok(listHostEntries(requireDns(state), name));
    }),
    get("/v1/services/{name}", ({ name, query }) => {
      readQuery(query, []);
      return ok(listServiceEntries(requireDns(state), name));
    }),
    get("/v1/records", ({ query }) => {
      readQuery(query, []);
      return { status: 200, body: streamRecords(requireDns(state).records()), contentType: JSON_TYPE };
    }),
    get("/v1/dns/zones", ({ query }) => {
      readQuery(query, []);
      return ok(buildZonesBody(requireDns(state)));
    }),
    get("/v1/dns/query", ({ query }) => {
      const { name = "", type } = readQuery(query, ["name", "type"]);
      return ok(buildQueryBody(state, requireDns(state), name, type));
    }),
    get("/v1/dns/names", ({ query }) => ok(buildShortNamePage(state, query))),
  ];
}
