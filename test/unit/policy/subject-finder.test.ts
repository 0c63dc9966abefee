import { expect } from "chai";
import { parsePolicy } from "../../../policy/document.ts";
import type { Selectable } from "../../../policy/model.ts";
import { selects } from "../../../policy/selector.ts";
import { createSubjectFinder } from "../../../policy/subject-finder.ts";

const PLAIN: Selectable = {
  service: "db",
  serviceGroup: "shop",
  name: "db-1",
  framework: "file",
  groups: [],
  labels: {},
};
const SUBJECTS: readonly Selectable[] = [
  ...Array.from({ length: 100 }, (_, index) => ({ ...PLAIN, service: `other${index}`, name: `other${index}` })),
  PLAIN,
  { ...PLAIN, service: "db.v2", name: "db-2" },
  { ...PLAIN, service: "job", name: "job", framework: "default", wasCni: true },
  { ...PLAIN, service: "new", name: "new", framework: "docker", origin: { runtime: "docker", name: "old" } },
];

describe("the subject finder", () => {
  const find = createSubjectFinder(SUBJECTS);
  const parse = (tasks: object) => parsePolicy({ name: "test", tasks, ingress: [] }).tasks;

  it("returns only the few subjects with a selector's services or names", () => {
    expect(find(parse({ service: ["db.shop", "job"] }))).to.have.length(3);
    expect(find(parse({ name: "db-1" }))).to.deep.equal([PLAIN]);
  });

  it("omits no subject that a selector matches", () => {
    const services = ["db", "db.shop", "db.v2.shop", "*.shop", "old", { not: "db" }].map((service) => ({ service }));
    for (const tasks of [...services, { name: "old" }, { framework: "cni" }, { framework: "docker" }, {}]) {
      const selector = parse(tasks);
      const isSelected = (subject: Selectable): boolean => selects(selector, subject);
      expect(find(selector).filter(isSelected)).to.have.members(SUBJECTS.filter(isSelected)).and.not.be.empty;
    }
  });
});
