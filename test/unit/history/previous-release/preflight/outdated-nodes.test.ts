import { expect } from "chai";
import { FactView } from "../../../../../facts/view.ts";
import { listCapabilities } from "../../../../../history/previous-release/peers.ts";
import type { UpgradeContext } from "../../../../../history/previous-release/preflight/check.ts";
import { OUTDATED_NODES_CHECK } from "../../../../../history/previous-release/preflight/outdated-nodes.ts";
import { assessUpgrade, formatUpgrade } from "../../../../../history/previous-release/preflight/report.ts";
import { nodeFact } from "../../../../support/cluster/facts.ts";

describe("preflight in a cluster with outdated nodes", () => {
  const view = new FactView();
  const NODES = {
    self: { versions: { "dcos-net": "0.4.0" } },
    old: { versions: { "dcos-net": "0.4.0" } },
    previous: { versions: { "dcos-net": "0.5.0" }, ...listCapabilities() },
    static: { versions: {} },
  };
  for (const [id, fields] of Object.entries(NODES)) {
    const fact = nodeFact(id);
    const { protocol: _protocol, ...body } = fact.body;
    view.apply([{ type: "put", fact: { ...fact, body: { ...body, ...fields } } }]);
  }

  /** `alive` is undefined if this host's agent is stopped. */
  async function check(alive: readonly string[] | undefined): Promise<string[]> {
    const nodes =
      alive && Object.keys(NODES).map((id) => ({ id, status: alive.includes(id) ? "alive" : "unreachable" }));
    const context = { node: "self", release: "0.4.0", view: async () => view.snapshot(), query: async () => nodes };
    const results = await assessUpgrade(context as unknown as UpgradeContext, [OUTDATED_NODES_CHECK]);
    return formatUpgrade(results).map((line) => line.trim());
  }

  it("stops for another node whose agent is running", async () => {
    const [verdict, ...details] = await check(Object.keys(NODES));
    expect(verdict).to.match(/^STOPS /);
    expect(details).to.deep.equal([
      "old.example runs 0.4.0",
      "upgrade through 0.5.0, or stop all agents and upgrade them together",
    ]);
  });

  it("passes once that agent, or every agent, has stopped", async () => {
    for (const alive of [["self", "previous", "static"], undefined]) expect((await check(alive))[0]).to.match(/^ok /);
  });
});
