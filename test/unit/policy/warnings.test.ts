import { expect } from "chai";
import { runSliced } from "../../../lib/scheduling/time-slice.ts";
import { parsePolicy } from "../../../policy/document.ts";
import { formatPath } from "../../../policy/fields.ts";
import type { Subject } from "../../../policy/model.ts";
import { type Executors, findWarnings } from "../../../policy/warnings.ts";
import { fakeClock } from "../../support/fake-clock.ts";

function task(name: string, host: number, fields: Partial<Subject> = {}): Subject {
  const place = { id: name, node: "n1", network: "dcos", addresses: [`9.0.1.${host}`] };
  return {
    ...place,
    name,
    service: name,
    serviceGroup: "shop",
    framework: "shop",
    groups: [],
    labels: {},
    ports: [],
    ...fields,
  };
}

const RUNNING = {
  workloads: [
    task("db", 2, { ports: [{ protocol: "tcp", name: "sql", container: 5432 }] }),
    task("web", 3, { labels: { role: "web" } }),
    task("legacy", 4, { network: "bridge" }),
    task("cache", 7, { origin: { runtime: "docker", name: "redis", imageLabels: { role: "cache" } } }),
  ],
  hostMode: [task("proxy", 5)],
  exposures: [task("legacy", 4, { network: "bridge" }), task("lonely", 6, { network: "back" })],
  overlays: new Set(["dcos"]),
};

async function review(fields: object, executors?: Executors): Promise<string[]> {
  const policies = [parsePolicy({ name: "db", tasks: { name: "db" }, ingress: [], ...fields })];
  const warnings = await runSliced(findWarnings(policies, policies, { ...RUNNING, executors }), fakeClock());
  return warnings.map(({ path, message }) => `${formatPath(path)}: ${message}`);
}

describe("policy warnings", () => {
  it("are absent for a policy that does what it seems to", async () => {
    const ingress = [{ from: [{ framework: "shop", labels: { role: "web" } }, {}, "nodes"], ports: ["tcp/sql"] }];
    expect(await review({ ingress })).to.deep.equal([]);
    expect(await review({ tasks: { name: "redis" } })).to.deep.equal([]);
  });

  it("name the Mesos tasks whose executors cannot reach their agent", async () => {
    const executors = { port: 5052, workloads: new Set(["db"]), addresses: new Map(), areExpected: true };
    const allow = (port: string) => ({ egress: [{ to: ["nodes"], ports: [port] }] });
    expect((await review(allow("tcp/5051"), executors)).join()).to.match(/db\.shop.*tcp\/5052.*mesos_agent_access/);
    expect((await review({ tasks: { name: "new" }, egress: [] }, executors)).join()).to.include("of Mesos tasks");
    expect(await review(allow("tcp/5052"), executors)).to.deep.equal([]);
    expect(await review({ tasks: { name: "web" }, egress: [] }, executors)).to.deep.equal([]);
  });

  it("say where they stop if the time runs out", async () => {
    const policies = ["a", "b", "c"].map((name) => parsePolicy({ name, tasks: { name: "db" }, ingress: [] }));
    let calls = 0;
    const warnings = await runSliced(
      findWarnings(policies, policies, RUNNING, () => calls++ > 0),
      fakeClock(),
    );
    expect(warnings.map(({ policy }) => policy)).to.deep.equal(["b"]);
  });

  for (const [title, fields, expected] of [
    ["a subject without tasks", { tasks: { name: "dbb" } }, "tasks: { name: dbb } matches no running task"],
    ["a name with other delimiters", { tasks: { name: "/db" } }, "no running task; did you mean the name db?"],
    ["a misspelled service", { tasks: { service: "db.shpo" } }, "no running task; did you mean the service db.shop?"],
    ["a peer without tasks", { egress: [{ to: [{ name: "x" }] }] }, "egress[0].to[0]: { name: x } matches no"],
    ["a peer chosen by labels", { ingress: [{ from: [{ labels: { role: "web" } }] }] }, "any task can give itself"],
    ["a subject that only its image labels", { tasks: { labels: { role: "cache" } } }, "only a fallback"],
    ["a subject that has left its runtime", { tasks: { framework: "docker" } }, "replace, for: cache.shop"],
    ["a peer by a replaced name", { egress: [{ to: [{ name: "redis" }] }] }, "{ name: redis } matches no"],
    ["a peer in host mode", { ingress: [{ from: [{ name: "proxy" }] }] }, "count as their node"],
    [
      "an audited container on a local network",
      { mode: "audit", tasks: { service: "lonely" } },
      "outside the overlays: lonely.shop on back",
    ],
    ["an unknown port name", { ingress: [{ ports: ["tcp/http"] }] }, "ingress[0].ports[0]: no selected task has"],
    [
      "a running task that contradicts a test",
      { ingress: [{ ports: ["tcp/sql"] }], tests: [{ from: { name: "web" }, port: "tcp/5432", expect: "refused" }] },
      "tests[0]: among the running tasks that match this test, the connection from web.shop to db.shop is allowed",
    ],
  ] as const) {
    it(`name ${title}`, async () => {
      const warnings = await review(fields);
      expect(warnings).to.have.length(1);
      expect(warnings[0]).to.include(expected);
    });
  }
});
