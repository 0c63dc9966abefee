import { expect } from "chai";
import { findDefinitions } from "../../../../l7lb/check/definitions.ts";

const POOL = { name: "web", haproxy: {} };

describe("findDefinitions", () => {
  for (const [title, document, expected] of [
    ["one application", { id: "shop/web" }, ["app /shop/web"]],
    ["a list", [{ id: "/a" }, POOL], ["app /a", "pool web"]],
    ["the response for all applications", { apps: [{ id: "/a" }] }, ["app /a"]],
    ["the response for one application", { app: { id: "/a" } }, ["app /a"]],
    ["a pod's status", [{ id: "/p", spec: { id: "/p", containers: [] }, instances: [] }], ["pod /p"]],
    ["Edge-LB's configuration", { pools: [{ apiVersion: "V2", name: "web", v2: POOL }] }, ["pool web"]],
    ["an incomplete pool", { apiVersion: "V2", name: "web" }, ["pool web"]],
    [
      "nested groups with relative IDs",
      {
        id: "/shop",
        apps: [{ id: "web" }],
        groups: [{ id: "db", apps: [{ id: "../cache" }, { id: "/shop/db/sql" }] }],
      },
      ["app /shop/web", "app /shop/cache", "app /shop/db/sql"],
    ],
  ] as const) {
    it(`reads ${title}`, () => {
      const { definitions, unrecognized } = findDefinitions(document, "file");
      expect(definitions.map(({ kind, id }) => `${kind} ${id}`)).to.deep.equal(expected);
      expect(unrecognized).to.deep.equal([]);
    });
  }

  it("lists the values that are not definitions", () => {
    expect(findDefinitions({ apps: [{ id: "/a" }, { cmd: "x" }, 7] }, "file").unrecognized).to.deep.equal([
      "apps[1]",
      "apps[2]",
    ]);
  });
});
