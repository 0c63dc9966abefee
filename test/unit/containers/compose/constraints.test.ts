import { expect } from "chai";
import { listIgnoredKeys, readPlacement } from "../../../../containers/compose/constraints.ts";
import { parseModel } from "../../../../containers/compose/model.ts";

/** The node `c` has not responded. */
function place(services: string, self: "a" | "b") {
  const nodes = ["a", "b"].map((name) => ({ id: name, name, self: name === self, projects: [] }));
  return readPlacement(parseModel(`services: {${services}}`), { nodes, unknown: [{ id: "c", name: "c", cause: "" }] });
}

const where = (...constraints: string[]) => `{deploy: {placement: {constraints: ${JSON.stringify(constraints)}}}}`;

describe("the placement in a Compose file", () => {
  it("selects each host's services by hostname", () => {
    const services = `db: ${where("Node.Hostname==A")}, web: ${where("node.hostname != a", " node.hostname != c ")},
      log: {deploy: {mode: global}}, edge: {deploy: {mode: global, placement: {constraints: [node.hostname != b]}}}`;
    expect(place(services, "a")).to.deep.equal({ here: ["db", "edge", "log"], unpinned: [], warnings: [] });
    expect(place(services, "b")).to.deep.equal({ here: ["log", "web"], unpinned: ["web"], warnings: [] });
  });

  it("is absent without a hostname constraint or a global service", () => {
    expect(place(`db: ${where("node.role == manager")}, web: {}`, "a")).to.equal(undefined);
  });

  it("warns about an unknown hostname, and about a service that Swarm would run on only one host", () => {
    const { here, warnings = [] } = place(`db: ${where("node.hostname == x")}, web: {}`, "a") ?? {};
    expect(here).to.deep.equal(["web"]);
    expect(warnings).to.have.length(3);
    expect(warnings.join("\n")).to.match(/db names x.*\n.*db does not run.*\n.*web runs on each of a, b/);
  });

  it("warns about the Swarm settings that have no effect", () => {
    const model = parseModel(`
      services:
        db: {deploy: {replicas: 2, endpoint_mode: dnsrr, resources: {}, restart_policy: {}, placement: {}}}
        web:
          deploy:
            {mode: replicated-job, labels: {a: b}, update_config: {}, endpoint_mode: vip,
             placement: {max_replicas_per_node: 1, constraints: [node.hostname == a, node.role == manager]}}`);
    expect(listIgnoredKeys(model).map((text) => text.replace(/:.*:/, ":"))).to.deep.equal([
      "service web: labels, update_config, mode replicated-job, endpoint_mode, " +
        'placement.max_replicas_per_node, the constraint "node.role == manager"',
    ]);
  });
});
