import { expect } from "chai";
import type { Fact } from "../../../../facts/fact.ts";
import { FactView } from "../../../../facts/view.ts";
import { type Directory, findClients, listOtherServices } from "../../../../policy/agent/check-ends.ts";
import { POLICY_STATE } from "../../../../policy/api/policies.ts";
import { listSelectingPolicies } from "../../../../policy/api/selecting.ts";
import { parsePolicy } from "../../../../policy/document.ts";
import { endpointFact, withContainer } from "../../../support/cluster/endpoints.ts";
import { overlaysFact, sampleTask, taskFact } from "../../../support/cluster/facts.ts";
import { SAMPLE_POLICY_STATE } from "../../../support/policy/state.ts";

function compose(id: string, group: string, service: string, address: string): Fact {
  const fact = endpointFact("b", id, { overlay: "dcos", addresses: [address] });
  return withContainer(fact, { name: `${group}-${service}-1`, group, service });
}

function task(name: string, framework: string, address: string): Fact {
  const fields = { id: `${name}.1`, name, framework: { id: framework, name: framework }, addresses: [{ address }] };
  return taskFact("b", sampleTask(fields));
}

const view = new FactView("a");
const FACTS = [
  overlaysFact("a"),
  compose("0123456789ab", "hello", "web", "9.0.1.1"),
  compose("c2", "hello", "db", "9.0.1.2"),
  compose("c3", "hello", "cache", "9.0.1.3"),
  compose("c4", "blog", "cache", "9.0.1.4"),
  task("db", "shop", "9.0.1.5"),
  task("db", "ops", "9.0.1.6"),
];
view.apply(FACTS.map((fact) => ({ type: "put", fact })));
const policies = ["*.hello", "db"].map((service, n) => parsePolicy({ name: `p${n}`, tasks: { service }, egress: [] }));
const state = {
  facts: () => view.snapshot(),
  ...POLICY_STATE.provide(() => ({ ...SAMPLE_POLICY_STATE, policies: () => policies })),
};
const directory = { state } as unknown as Directory;
const find = (word: string) => findClients(directory, word).map(({ name, service }) => `${service} ${name}`);

describe("the ends of a policy check", () => {
  it("are named by service, container name or ID, and keep their released name", () => {
    for (const word of ["web", "web.hello", "hello-web-1", "hello-web-1.docker", "0123456789ab", "012345"])
      expect(find(word), word).to.deep.equal(["web.hello hello-web-1.docker"]);
  });

  it("report the services that lose to another meaning of the word", () => {
    expect(listOtherServices(directory, "web", [])).to.deep.equal(["web.hello"]);
    for (const word of ["db.hello", "db.shop", "web"])
      expect(listOtherServices(directory, word, findClients(directory, word)), word).to.deep.equal([]);
  });

  it("must be unambiguous and known", () => {
    expect(() => find("db")).to.throw("db.hello, db.ops, db.shop");
    expect(() => find("cache")).to.throw("cache.blog, cache.hello");
    expect(() => find("nothing-like-it")).to.throw("dcos-net ps");
  });

  it("are selected by the policies that inspect lists", () => {
    const workload = view.snapshot().inventory.at("9.0.1.1") ?? expect.fail();
    const expected = [{ name: "p0", mode: "enforce", directions: ["egress"] }];
    expect(listSelectingPolicies(directory.state, workload)).to.deep.equal(expected);
  });
});
