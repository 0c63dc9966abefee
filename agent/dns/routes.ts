import { dnsOf, hostEntries, queryBody, serviceEntries, zonesBody } from "../../api/dns.ts";
import { readQuery } from "../../api/query.ts";
import { recordStream } from "../../api/record-stream.ts";
import { JSON_TYPE, type Route } from "../../api/route.ts";
import { get, ok } from "../../api/route-builders.ts";
import type { ApiState } from "../../api/state.ts";

export function dnsRoutes(state: ApiState): Route[] {
  return [
    get("/v1/hosts/{name}", ({ name, query }) => {
      readQuery(query, []);
      return ok(hostEntries(dnsOf(state), name));
    }),
    get("/v1/services/{name}", ({ name, query }) => {
      readQuery(query, []);
      return ok(serviceEntries(dnsOf(state), name));
    }),
    get("/v1/records", ({ query }) => {
      readQuery(query, []);
      return { status: 200, body: recordStream(dnsOf(state).records()), contentType: JSON_TYPE };
    }),
    get("/v1/dns/zones", ({ query }) => {
      readQuery(query, []);
      return ok(zonesBody(dnsOf(state)));
    }),
    get("/v1/dns/query", ({ query }) => {
      const { name = "", type } = readQuery(query, ["name", "type"]);
      return ok(queryBody(state, dnsOf(state), name, type));
    }),
  ];
}
