import { expect } from "chai";
import { listNodeFeatures } from "../../../../cluster/membership/node-features.ts";
import { FactView } from "../../../../facts/view.ts";
import { requireServiceSupport } from "../../../../policy/agent/service-support.ts";
import { parsePolicy } from "../../../../policy/document.ts";
import { nodeFact } from "../../../support/cluster/facts.ts";

const SERVICE = { service: "db" };
const policy = (name: string, fields = {}) => parsePolicy({ name, tasks: { name: "db" }, ingress: [], ...fields });
const USERS = [
  policy("a", { tasks: SERVICE }),
  policy("b", { egress: [{ to: SERVICE }] }),
  policy("c", { tests: [{ from: SERVICE, port: "icmp", expect: "refused" }] }),
];

function cluster(features: readonly string[]) {
  const [view, fact] = [new FactView(), nodeFact("b")];
  view.apply([{ type: "put", fact: { ...fact, body: { ...fact.body, features } } }]);
  return view.snapshot();
}

describe("policies with the selector key service", () => {
  it("are refused until every node can read them", () => {
    const older = cluster(["definition", "policy"]);
    for (const each of USERS) expect(() => requireServiceSupport(older, [each])).to.throw("older release");
    requireServiceSupport(older, [policy("plain")]);
    for (const mode of ["none", "dcos"])
      requireServiceSupport(cluster(listNodeFeatures({ migration_mode: mode })), USERS);
  });
});
