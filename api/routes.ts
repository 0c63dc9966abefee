import { VERSION } from "../lib/version.ts";
import { dnsOf, hostEntries, queryBody, serviceEntries, zonesBody } from "./dns.ts";
import { changeDrain, drainEntries } from "./drains.ts";
import type { Events } from "./events.ts";
import { factPage } from "./facts.ts";
import { healthBody } from "./health.ts";
import { jsonList } from "./json-list.ts";
import { l7TraceBody, poolEntries } from "./l7.ts";
import { METRICS_TYPE, type MetricsPage } from "./metrics.ts";
import { nodeEntries } from "./nodes.ts";
import { deleteAgents, forgetNodes, overlayAgentOverlay, overlayMasterState } from "./overlay.ts";
import { documentEntries, writePool } from "./pools.ts";
import { readQuery } from "./query.ts";
import { recordStream } from "./record-stream.ts";
import { type Answer, JSON_TYPE, type Route } from "./route.ts";
import type { ApiState } from "./state.ts";
import { taskPage } from "./tasks.ts";
import { pageRoutes } from "./ui/routes.ts";
import { vipTraceBody } from "./vip-trace.ts";
import { vipEntries } from "./vips.ts";

/** Everything that the API of a node answers. */
export function routes(state: ApiState, metrics: MetricsPage, events: Events): readonly Route[] {
  const all: Route[] = [
    get(
      "/overlay-master/state",
      plain(() => overlayMasterState(state)),
    ),
    get(
      "/overlay-agent/overlay",
      plain(() => overlayAgentOverlay(state)),
    ),
    post("/overlay-master/agents/delete", (body) => deleteAgents(state, body)),
    watchable("/v1/nodes", ({ query }) => {
      // DC/OS takes `force` for asking the nodes again; here they tell of changes by themselves.
      readQuery(query, ["force"]);
      return good(nodeEntries(state));
    }),
    post("/v1/nodes/forget", (body) => forgetNodes(state, body)),
    watchable(
      "/v1/vips",
      shared(async (query) => {
        const { body, sha1 } = await jsonList(await vipEntries(state.vips(), state.now(), query));
        return { status: 200, body, contentType: JSON_TYPE, headers: { ETag: sha1 } };
      }),
    ),
    watchable("/v1/vips/trace", ({ query }) => good(vipTraceBody(state, query))),
    watchable(
      "/v1/l7",
      plain(() => poolEntries(state)),
    ),
    watchable("/v1/l7/trace", ({ query }) => good(l7TraceBody(state, query))),
    watchable(
      "/v1/pools",
      plain(() => documentEntries(state)),
    ),
    post("/v1/pools", (body) => writePool(state, body)),
    watchable(
      "/v1/drains",
      plain(() => drainEntries(state)),
    ),
    post("/v1/drains", (body) => changeDrain(state, body)),
    watchable("/v1/tasks", ({ query }) => good(taskPage(state, query))),
    watchable("/v1/facts", ({ query }) => good(factPage(state, query))),
    ...nameRoutes(state),
    watchable(
      "/v1/findings",
      plain(() => state.findings()),
    ),
    get("/v1/events", ({ query }) => events.answer(query, watched)),
    watchable("/health", ({ query }) => {
      readQuery(query, []);
      const body = healthBody(state);
      return { status: body.healthy ? 200 : 503, body };
    }),
    get("/metrics", async ({ query }) => {
      readQuery(query, []);
      return { status: 200, body: await metrics.render(), contentType: METRICS_TYPE };
    }),
  ];
  const page = pageRoutes(state);
  const watched = [...all, ...page];
  const list = [...all.map(({ method, path }) => `${method} ${path}`), "GET /ui/"];
  return [
    get(
      "/",
      plain(() => ({ routes: list })),
    ),
    ...all,
    ...page,
  ];
}

/** Names, and who tells them. */
function nameRoutes(state: ApiState): Route[] {
  return [
    get(
      "/v1/version",
      plain(() => ({ Service: "dcos-net", Version: VERSION })),
    ),
    get("/v1/hosts/{name}", ({ name, query }) => {
      readQuery(query, []);
      return good(hostEntries(dnsOf(state), name));
    }),
    get("/v1/services/{name}", ({ name, query }) => {
      readQuery(query, []);
      return good(serviceEntries(dnsOf(state), name));
    }),
    get("/v1/records", ({ query }) => {
      readQuery(query, []);
      return { status: 200, body: recordStream(dnsOf(state).records()), contentType: JSON_TYPE };
    }),
    get("/v1/dns/zones", ({ query }) => {
      readQuery(query, []);
      return good(zonesBody(dnsOf(state)));
    }),
    get("/v1/dns/query", ({ query }) => {
      const { name = "", type } = readQuery(query, ["name", "type"]);
      return good(queryBody(state, dnsOf(state), name, type));
    }),
  ];
}

function get(path: string, answer: Route["answer"]): Route {
  return { method: "GET", path, answer };
}

function watchable(path: string, answer: Route["answer"]): Route {
  return { ...get(path, answer), isWatchable: true };
}

function post(path: string, answer: (body: unknown) => Promise<object>): Route {
  return {
    method: "POST",
    path,
    answer: async ({ query, body }) => {
      readQuery(query, []);
      return good(await answer(body));
    },
  };
}

/** An answer that is much work: who asks the same while it is made gets the same. */
function shared(answer: (query: URLSearchParams) => Promise<Answer>): Route["answer"] {
  const running = new Map<string, Promise<Answer>>();
  return ({ query }) => {
    const key = query.toString();
    const found = running.get(key);
    if (found !== undefined) return found;
    const made = answer(query).finally(() => running.delete(key));
    running.set(key, made);
    return made;
  };
}

/** An answer that depends on no parameter. */
function plain(body: () => object): Route["answer"] {
  return ({ query }) => {
    readQuery(query, []);
    return good(body());
  };
}

function good(body: object): Answer {
  return { status: 200, body };
}
