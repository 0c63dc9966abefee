import { expect } from "chai";
import * as fc from "fast-check";
import { decodeFact, encodeFact } from "../../../facts/codec.ts";
import type { Fact } from "../../../facts/fact.ts";
import { LIMIT } from "../../../facts/limit.ts";
import { Publisher } from "../../../facts/publisher.ts";
import { explainUnselectable, extractIdentity } from "../../../inventory/identity.ts";
import { keyOfTask, type Task } from "../../../inventory/task.ts";
import { sampleTask, taskFact, taskOf } from "../../support/cluster/facts.ts";
import { SEED } from "../../support/seed.ts";

const numbered = (count: number, value = "x") => Array.from({ length: count }, (_, n) => [`l${n}`, value] as const);

/** Returns the task that a node publishes if its sources report these tasks. */
function publish(...reports: readonly Task[]): Task | undefined {
  const written: Fact[] = [];
  const publisher = new Publisher({
    owner: "a",
    now: () => 1,
    write: (values) => written.push(...values.flatMap(({ value }) => (value === undefined ? [] : decodeFact(value)))),
  });
  for (const task of reports) publisher.tasks.newSource().set(keyOfTask(task), task);
  publisher.tasks.publish(keyOfTask(sampleTask()));
  publisher.flush();
  return written.find((fact) => fact.kind === "workload")?.body.tasks[0];
}

describe("the identity of a task", () => {
  for (const [key, value] of [
    ["role", "db"],
    ["empty", ""],
    ["app.kubernetes.io/name", "shop"],
    ["com.docker.compose.project", "shop"],
    ["com.docker.compose.service", "web"],
    ["DCOS_PACKAGE_NAME", "kafka"],
    ["DCOS_SPACE", "/shop/web"],
    ["author", "ops@example.com"],
    ["service", "auth"],
  ] as const)
    it(`keeps ${key}=${value}`, () => {
      expect(extractIdentity([[key, value]])).to.deep.equal({ labels: { [key]: value } });
    });

  for (const [key, value, reason] of [
    ["HAPROXY_0_VHOST", "shop.example", "load balancer"],
    ["org.opencontainers.image.version", "1.2", "image"],
    ["com.docker.compose.config-hash", "0a1b", "image"],
    ["DCOS_PACKAGE_METADATA", "e30", "package"],
    ["description", "a web shop", "value consists"],
    ["long", "x".repeat(LIMIT.identityWord + 1), "value consists"],
    ["two words", "x", "name consists"],
  ] as const)
    it(`does not replicate ${key}`, () => {
      expect(extractIdentity([[key, value]])).to.equal(undefined);
      expect(explainUnselectable(key, value)).to.contain(reason);
    });

  it("counts the labels and groups beyond the limits, and keeps the Compose service", () => {
    const groups = numbered(LIMIT.identityGroups + 2).map(([name]) => name);
    const identity = extractIdentity(
      [...numbered(LIMIT.identityLabels), ["com.docker.compose.service", "web"]],
      groups,
    );
    expect(identity?.omitted).to.equal(3);
    expect(identity?.labels).to.include({ "com.docker.compose.service": "web" });
    expect(extractIdentity(numbered(20, "x".repeat(125)))?.omitted).to.equal(4);
  });

  it("survives encoding for any labels, and equal identities share one object", async () => {
    const word = fc.oneof(fc.string({ unit: "binary" }), fc.constantFrom("a", "7", "__proto__", "constructor"));
    const property = fc.property(
      fc.array(fc.tuple(word, word), { maxLength: 80 }),
      fc.array(word),
      (labels, groups) => {
        const identity = extractIdentity(labels, groups);
        const fact = decodeFact(encodeFact(taskFact("a", sampleTask(identity && { identity }))));
        expect(taskOf(fact).identity).to.equal(identity);
      },
    );
    await fc.assert(property, { seed: SEED });
  });

  it("fits in the record of a task that nearly fills an ordinary fact", () => {
    const identity = extractIdentity(numbered(16, "x".repeat(120)));
    const ports = numbered(30).map((_, n) => ({
      protocol: "tcp" as const,
      container: n + 1,
      name: "p".repeat(990),
      vips: [],
    }));
    expect(publish(sampleTask({ ports, ...(identity && { identity }) }))?.identity).to.deep.equal(identity);
  });

  it("comes from the local Mesos agent even if the master's report is later", () => {
    const own = sampleTask({ at: 1, identity: { labels: { pod: "shop" } } });
    const later = sampleTask({ at: 2, observer: "master", health: "healthy" });
    expect(publish(own, later)).to.deep.include({ health: "healthy", identity: own.identity });
  });
});
