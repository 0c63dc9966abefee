import { expect } from "chai";
import { FactView } from "../../../../facts/view.ts";
import { LabelTable } from "../../../../l7lb/marathon-lb/table.ts";
import { Bindings } from "../../../../lib/net/bindings.ts";
import { sampleTask, taskFact } from "../../../support/cluster/facts.ts";

type Labels = Readonly<Record<string, string>>;

/** Builds a table in which `sales` routes shop.example, and `marketing` has the given labels. */
function evaluate(labels: Labels, bound: Labels = {}, own: Labels = { HAPROXY_0_VHOST: "shop.example" }) {
  const bindings = new Bindings(
    Object.entries(bound).map(([target, text]) => ({ target, frameworks: text.split(",") })),
  );
  const table = new LabelTable({
    groups: ["external"],
    strict: false,
    addresses: [],
    definitionOf: () => undefined,
    shared: () => ({ http: 80, https: 0, application: 0, reservedPorts: [], tls: undefined }),
    certificate: () => undefined,
    bindings: () => bindings,
  });
  const view = new FactView();
  for (const [name, values] of Object.entries({ sales: own, marketing: labels })) {
    const l7 = { values: { HAPROXY_GROUP: "external", ...values } };
    view.apply([{ type: "put", fact: taskFact("n1", sampleTask({ name, framework: { id: name, name }, l7 })) }]);
  }
  table.begin(view.snapshot());
  const { routes, frontends } = table.assembled().pool;
  return {
    routes: routes.flatMap(({ host, backend }) => (backend.startsWith("marketing") ? host : [])),
    fallback: frontends.find(({ name }) => name === "http")?.fallback,
    shared: table.sharedClaims().map(({ target }) => target),
    refusals: [...table.problems()].flatMap(({ label, problem, isNote }) => (isNote ? [] : `${label} ${problem}`)),
  };
}

describe("hostnames of several frameworks", () => {
  const vhost = { HAPROXY_0_VHOST: "Shop.Example" };
  for (const [title, labels] of Object.entries({
    "the same hostname": vhost,
    "a higher weight": { ...vhost, HAPROXY_0_BACKEND_WEIGHT: "9" },
    "a path": { ...vhost, HAPROXY_0_PATH: "/login" },
    "an auto pool rule": { "edgelb.expose": "true", "edgelb.web.frontend.rules": "hostEq:shop.example|pathBeg:/login" },
    "a wildcard above the hostname": { HAPROXY_0_VHOST: "*.example" },
  })) {
    it(`reports ${title}, and refuses it once the hostname is bound`, () => {
      expect(evaluate(labels)).to.deep.include({ shared: ["shop.example"], refusals: [] });
      const allowed = evaluate(labels, { "shop.example": "marketing,sales" });
      expect([allowed.shared, allowed.refusals, allowed.routes.length]).to.deep.equal([[], [], 1]);
      const refused = evaluate(labels, { "shop.example": "sales" });
      expect(refused).to.deep.include({ shared: [], routes: [] });
      expect(refused.refusals.join()).to.include('because shop.example is bound to framework "sales"');
    });
  }

  it("keeps the other hostnames of a refused label", () => {
    const { routes, refusals } = evaluate(
      { HAPROXY_0_VHOST: "a.shop.example,blog.example" },
      { "*.shop.example": "sales" },
    );
    expect(routes).to.deep.equal(["blog.example"]);
    expect(refusals).to.deep.equal([
      'HAPROXY_0_VHOST is refused: framework "marketing" may not route a.shop.example, ' +
        'because *.shop.example is bound to framework "sales"',
    ]);
  });

  it("treats the default backend like the wildcard *", () => {
    const labels = { HAPROXY_0_PORT: "80", HAPROXY_0_MODE: "http" };
    expect(evaluate(labels).fallback).to.match(/^marketing/);
    expect(evaluate(labels, { "shop.example": "sales" }).fallback).to.equal(undefined);
    expect(evaluate(labels, { "shop.example": "sales", "*": "marketing" }).fallback).to.match(/^marketing/);
  });

  it("does not report different hostnames or the wildcard *", () => {
    expect(evaluate({ HAPROXY_0_VHOST: "blog.example,*" }).shared).to.deep.equal([]);
  });
});
