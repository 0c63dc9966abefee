import { expect } from "chai";
import { listSelectionChanges } from "../../../history/previous-release/preflight/selection-changes.ts";
import { COMPOSE_PROJECT, COMPOSE_SERVICE } from "../../../inventory/identity.ts";
import { parsePolicy } from "../../../policy/document.ts";
import { DIRECTIONS, type Direction, type Identity, type Policy, type Selectable } from "../../../policy/model.ts";
import { findSelection, listDeciding } from "../../../policy/selection.ts";
import { matchesPeer, RANK, rankSelector, selects } from "../../../policy/selector.ts";
import { listIdentityTerms, listSelectorTerms } from "../../../policy/table/terms.ts";
import { byLevel } from "../../support/level.ts";
import { identifyDockerContainer, type LabeledContainer } from "../../support/policy/docker-identity.ts";
import { PolicyGenerator } from "../../support/policy/policy-generator.ts";
import { seededRandom } from "../../support/random.ts";
import { SEED } from "../../support/seed.ts";

const COMPOSE = { [COMPOSE_PROJECT]: "hello", [COMPOSE_SERVICE]: "db" };
const RENAMING = { "dcos.task": "sql", "dcos.framework": "shop" };
const CONTAINERS = {
  compose: { name: "hello-db-1", own: { ...COMPOSE, ...RENAMING } },
  "one-off": { name: "hello-db-run-1", own: { ...COMPOSE, ...RENAMING, "com.docker.compose.oneoff": "True" } },
  run: { name: "api", own: RENAMING },
  image: { name: "tool", image: { ...COMPOSE, role: "db", "dcos.task": "sql" } },
} satisfies Record<string, LabeledContainer>;

const policy = (name: string, tasks: object, mode = "enforce") => parsePolicy({ name, mode, tasks, ingress: [] });

function decide(policies: readonly Policy[], identity: Selectable, direction: Direction = "ingress"): string[] {
  const selections = policies.flatMap((each) => findSelection(each, identity) ?? []);
  return listDeciding(selections, direction).map(({ name }) => name);
}

/** The table in the manual of release 0.5.0. */
function identifyAsReleased({ name, own, image }: LabeledContainer): Identity {
  const labels = { ...image, ...own };
  const { "dcos.task": task, "dcos.framework": framework } = labels;
  return {
    service: task ?? labels[COMPOSE_SERVICE] ?? name,
    serviceGroup: framework ?? labels[COMPOSE_PROJECT] ?? "docker",
    framework: framework ?? "docker",
    name: task ?? name,
    groups: [],
    labels,
  };
}

describe("the selection of labeled containers", () => {
  const cases: [keyof typeof CONTAINERS, selector: object, keyof typeof RANK | undefined, isPeer: boolean][] = [
    ["compose", { service: "db.hello" }, "firm", true],
    ["compose", { service: "sql.shop" }, "firm", true],
    ["compose", { service: "db.shop" }, "firm", true],
    ["compose", { service: "*.hello" }, "firm", true],
    ["compose", { service: "*.docker" }, undefined, false],
    ["compose", { service: "hello-db-1" }, undefined, false],
    ["compose", { framework: "docker" }, "unlabeled", false],
    ["compose", { framework: "docker", name: "hello-db-1" }, "firm", false],
    ["compose", { framework: "docker", service: "db.hello" }, "firm", false],
    ["compose", { service: { not: "db.hello" } }, "firm", false],
    ["compose", { service: { not: "*.shop" } }, "unlabeled", false],
    ["compose", { service: { not: "sql" } }, undefined, false],
    ["compose", { framework: { not: "shop" } }, undefined, false],
    ["one-off", { service: "db.hello", framework: "shop", name: "sql" }, "firm", true],
    ["run", { service: "api.docker" }, "firm", false],
    ["run", { service: "api.shop" }, "firm", false],
    ["run", { service: "sql.docker" }, "firm", false],
    ["run", { service: ["*.docker", "other.docker"] }, "unlabeled", false],
    ["run", { service: { not: "sql.shop" } }, undefined, false],
    ["run", { name: { not: "api" } }, "firm", true],
    ["image", { service: "tool.docker" }, "firm", true],
    ["image", { service: "db.hello" }, "image", false],
    ["image", { name: "sql" }, "image", false],
    ["image", { labels: { role: "db" } }, "image", false],
    ["image", { labels: { role: { not: "db" } } }, "unexempted", false],
    ["image", { service: { not: "*.hello" } }, "unexempted", false],
    ["image", { name: { not: "tool" } }, "image", false],
  ];
  for (const [container, selector, rank, isPeer] of cases)
    it(`ranks ${JSON.stringify(selector)} for the ${container} container`, () => {
      const [{ tasks }, identity] = [policy("p", selector), identifyDockerContainer(CONTAINERS[container])];
      expect([rankSelector(tasks, identity), matchesPeer(tasks, identity)]).to.deep.equal([rank && RANK[rank], isPeer]);
    });

  it("stores nothing more for a container without such labels", () => {
    const container = { name: "hello-db-1", own: { ...COMPOSE, VIP_0: "/db:80" }, image: { maintainer: "someone" } };
    expect(identifyDockerContainer(container)).not.to.have.property("origin");
  });

  it("lets a fallback decide only if no better enforced policy restricts the direction", () => {
    const identity = identifyDockerContainer({ ...CONTAINERS.run, image: { role: "db" } });
    const [image, runtime] = [policy("image", { labels: { role: "db" } }), policy("runtime", { framework: "docker" })];
    const egress = parsePolicy({ name: "egress", tasks: {}, egress: [] });
    expect(decide([image, policy("audit", {}, "audit"), egress], identity)).to.deep.equal(["image"]);
    expect(decide([image, runtime], identity)).to.deep.equal(["runtime"]);
    expect(decide([image, runtime, policy("all", {})], identity)).to.deep.equal(["all"]);
  });

  it("lists the differences from the previous release", () => {
    const ingress = [{ from: [{ labels: { role: "db" } }, { service: "sql.shop" }] }];
    const policies = [parsePolicy({ name: "p", tasks: { service: "db.hello" }, ingress })];
    const changes = listSelectionChanges(policies, [CONTAINERS.compose, CONTAINERS.image].map(identifyDockerContainer));
    expect(
      changes.map(({ path, subject, matchedBefore, now }) => [path, subject.name, matchedBefore, now]),
    ).to.deep.equal([
      ["tasks", "sql", false, "matches"],
      ["tasks", "tool", false, "fallback"],
      ["ingress[0].from[0]", "tool", true, "none"],
    ]);
  });

  it("keeps its guarantees for random containers and policies", () => {
    const generator = new PolicyGenerator(seededRandom(SEED), ["dcos", "other"], [{ addresses: "9.0.0.0/30" }]);
    for (let round = 0; round < byLevel(300, 20_000); round++) {
      const container = generator.container();
      const policies = ["a", "b", "c", "d"].map((name) => generator.policy(name));
      const { "dcos.task": _task, "dcos.framework": _framework, ...others } = container.own ?? {};
      const [identity, withoutImage, unlabeled] = [
        identifyDockerContainer(container),
        identifyDockerContainer({ ...container, image: {} }),
        identifyDockerContainer({ name: container.name, own: others }),
      ];
      const check = (holds: boolean, claim: string) => {
        if (!holds) expect.fail(`${claim}: ${JSON.stringify({ container, policies })}`);
      };
      for (const { tasks } of policies) {
        const isSelected = selects(tasks, identity);
        const wasSelected = selects(tasks, identifyAsReleased(container));
        const isNegated = [tasks.service, tasks.framework, tasks.name].some((match) => match?.negated);
        check(isSelected || !wasSelected, "the upgrade ends no selection");
        check(isSelected || !selects(tasks, withoutImage), "an image ends no selection");
        check(isSelected || isNegated || !selects(tasks, unlabeled), "a new name ends no selection");
        check(matchesPeer(tasks, withoutImage) || !matchesPeer(tasks, identity), "an image satisfies no peer");
        const terms = listIdentityTerms(identity);
        check(!isSelected || listSelectorTerms(tasks).some((term) => terms.includes(term)), "the index finds it");
      }
      const enforced = policies.filter(({ mode }) => mode === "enforce");
      for (const direction of DIRECTIONS) {
        const [deciding, expected] = [decide(enforced, identity, direction), decide(enforced, withoutImage, direction)];
        const isNoWider = deciding.length > 0 && deciding.every((name) => expected.includes(name));
        check(expected.length === 0 || isNoWider, "an image gains no rules");
      }
    }
  });
});
