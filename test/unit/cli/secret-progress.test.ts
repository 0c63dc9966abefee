import { expect } from "chai";
import { resolveNode } from "../../../cli/commands/node-identity.ts";
import { describeAbsentNodes } from "../../../cli/secret-progress.ts";
import type { NodeSecrets } from "../../../cluster/trust/commands.ts";

function node(id: string, identity: NodeSecrets["identity"], status: NodeSecrets["status"]): NodeSecrets {
  return { id, hostname: "", identity, status, accepted: [], allocated: true };
}

describe("the report after a secret rotation", () => {
  it("distinguishes absent nodes that can fetch the secret from those that the rotation cuts off", () => {
    const nodes = [
      node("live", "trusted", "alive"),
      node("down", "trusted", "unreachable"),
      node("expired", "unknown", "forgotten"),
      node("departed", "unknown", "left"),
      node("revoked", "removed", "forgotten"),
      { ...node("released", "unknown", "forgotten"), allocated: false },
    ];
    const text = describeAbsentNodes({ generation: 1, newest: "0a7357ec", rotating: false, nodes }).join(" ");
    expect(text).to.include("if they return: down.").and.include("cannot fetch the secret: expired.");
  });

  it("explains that a DC/OS host cannot fetch the secret after a rollback", () => {
    const describeFor = (id: string) =>
      describeAbsentNodes({ generation: 1, newest: "a", rotating: false, nodes: [node(id, "trusted", "left")] }).join();
    expect(describeFor("dcos-10.0.0.2")).to.include("copy the secret file");
    expect(describeFor("n2")).to.not.include("DC/OS");
  });

  it("distinguishes a reinstalled host from its previous nodes", () => {
    const nodes = [
      node("web-new", "trusted", "alive"),
      { ...node("web-old", "trusted", "forgotten"), allocated: false },
      { ...node("web-revoked", "removed", "forgotten"), allocated: false },
    ].map((each) => ({ ...each, hostname: "web" }));
    const text = describeAbsentNodes({ generation: 1, newest: "0a7357ec", rotating: false, nodes }).join(" ");
    expect(text).to.include("if they return: web-old.");
    expect(resolveNode("web", { nodes })).to.equal("web-new");
    expect(resolveNode("web-old", { nodes })).to.equal("web-old");
    expect(resolveNode("web", { nodes: nodes.slice(1) })).to.equal("web-old");
  });
});
