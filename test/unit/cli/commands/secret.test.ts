import { expect } from "chai";
import { renderPlain } from "../../../../agent/cli/lines.ts";
import { formatReport } from "../../../../cli/commands/secret.ts";
import { describeLiveRemoval, type NodeSecrets } from "../../../../cluster/trust/commands.ts";

describe("the trust commands for DC/OS hosts", () => {
  it("list a host that is known only from its allocation as unmigrated", () => {
    const labels = (id: string, identity: NodeSecrets["identity"]) => {
      const node = { id, hostname: "", status: "forgotten", identity, accepted: [], allocated: true } as const;
      const [, row = ""] = renderPlain(formatReport({ generation: 0, newest: "a", rotating: false, nodes: [node] }));
      return row.split(/ {2,}/).slice(2, 4);
    };
    expect(labels("dcos-10.0.0.2", "unknown")).to.deep.equal(["unmigrated", "-"]);
    expect(labels("dcos-10.0.0.2", "removed")).to.deep.equal(["forgotten", "revoked"]);
    expect(labels("n2", "unknown")).to.deep.equal(["forgotten", "not pinned"]);
  });

  it("do not suggest `leave` before a removal", () => {
    expect(describeLiveRemoval("dcos-10.0.0.2")).to.include("decommission").and.not.include("leave");
    expect(describeLiveRemoval("n2")).to.include("dcos-net leave");
  });
});
