import { expect } from "chai";
import { Events } from "../../../../agent/http/events.ts";
import { createLoopDelayHistogram } from "../../../../agent/http/loop-delay.ts";
import { createMetricsPage } from "../../../../agent/http/metrics.ts";
import { routes } from "../../../../agent/http/routes.ts";
import { RequestCounter } from "../../../../agent/http/traffic.ts";
import { FEATURES } from "../../../../cli/features.ts";
import { ROOT, sampleState } from "../../../support/agent/api-state.ts";
import { METRICS } from "../../../support/agent/features.ts";
import { OpenApi } from "../../../support/agent/open-api.ts";
import { fakeClock } from "../../../support/fake-clock.ts";

describe("API routes", () => {
  const { state } = sampleState();
  const events = new Events({ state, clock: fakeClock(), onIdle: () => {} });
  const all = routes(
    FEATURES,
    state,
    createMetricsPage(METRICS, { state, traffic: new RequestCounter(), loopDelays: createLoopDelayHistogram() }),
    events,
  );
  const names = all.flatMap(({ method, path, isPlaceholder }) => (isPlaceholder ? [] : `${method} ${path}`));

  it("match docs/reference/openapi.yaml", () => {
    const others = names.filter((name) => name !== "GET /" && !/^GET \/ui(?:$|\/.)/.test(name));
    expect([...new OpenApi().operations().keys()]).to.have.members(others);
  });

  it("accept the query parameters in docs/reference/openapi.yaml, and no others", async () => {
    for (const [route, { parameters = [] }] of new OpenApi().operations()) {
      const { answer, dialect } = all.find(({ method, path }) => `${method} ${path}` === route) ?? expect.fail(route);
      // The Edge-LB routes ignore a token, and event streams parse their repeatable parameter themselves.
      if (dialect !== undefined || route === "GET /v1/events") continue;
      const request = { name: "web", query: new URLSearchParams("nonsense=1"), body: undefined, caller: ROOT };
      const error = await Promise.try(() => answer(request)).catch(String);
      const accepted = /use one of (.*)/.exec(String(error))?.[1]?.split(", ") ?? [];
      const documented = parameters.flatMap((parameter) => (parameter.in === "query" ? parameter.name : []));
      expect(documented, route).to.have.members(accepted);
    }
  });

  it("reject unknown parameters", async () => {
    for (const { path, answer } of all) {
      const question = {
        name: path.startsWith("/ui/data/") ? "nodes" : "web",
        query: new URLSearchParams("nonsense=1"),
        body: undefined,
        caller: ROOT,
      };
      const output = await Promise.resolve()
        .then(() => answer(question))
        .then(
          () => "answered",
          (error: Error) => error.message,
        );
      expect(output, path).to.include('query parameter "nonsense"');
    }
  });
});
