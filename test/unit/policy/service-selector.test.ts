import { expect } from "chai";
import { parsePolicy } from "../../../policy/document.ts";
import { selects } from "../../../policy/selector.ts";
import { listIdentityTerms, listSelectorTerms } from "../../../policy/table/terms.ts";

const IDENTITIES = [
  ["db", "hello"],
  ["web", "hello"],
  ["db", "shop"],
  ["db.hello", "docker"],
].map(([service = "", serviceGroup = ""]) => ({ service, serviceGroup, groups: [], labels: {} }));

const parse = (service: unknown) => parsePolicy({ name: "p", tasks: { service }, ingress: [] }).tasks;

describe("the selector key service", () => {
  for (const [value, expected] of [
    ["db", [0, 2]],
    ["db.hello", [0]],
    ["*.hello", [0, 1]],
    ["db.hello.docker", [3]],
    [
      ["db", "db.hello", "web.hello"],
      [0, 1, 2],
    ],
    [{ not: "*.hello" }, [2, 3]],
  ] as const)
    it(`selects by ${JSON.stringify(value)}, and shares one term with each match`, () => {
      const selector = parse(value);
      const selected = IDENTITIES.filter((identity) => selects(selector, identity));
      expect(selected).to.deep.equal(expected.map((index) => IDENTITIES[index]));
      for (const terms of selected.map(listIdentityTerms))
        expect(listSelectorTerms(selector).filter((term) => terms.includes(term))).to.have.length(1);
    });

  it("rejects other wildcards and empty parts", () => {
    for (const value of ["*", "db.*", "d*", "*.", "*.*", ".hello", "db."])
      expect(() => parse(value), value).to.throw("tasks.service");
  });
});
