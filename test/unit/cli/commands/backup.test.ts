import { expect } from "chai";
import { describeRestore } from "../../../../cli/commands/backup.ts";
import { parseClusterBackup } from "../../../../cluster/backup/format.ts";

describe("dcos-net overlay restore", () => {
  it("blames the file, not the cluster, if the file is not a backup", () => {
    for (const text of ["hello", "{}", '{"format": 1}', '{"format": 1, "epoch": 1, "nodes": [], "network": 7}']) {
      expect(() => parseClusterBackup(Buffer.from(text), "f"), text).to.throw(
        /^cannot read f: the content is not a valid backup \(.*\); use a file that .* nothing was changed$/s,
      );
    }
  });

  it("counts only the data that was missing from a running cluster", () => {
    const summary = { nodes: 3, records: 0, skipped: [] };
    expect(describeRestore({ ...summary, addedNodes: 1 })).to.include("the allocations of 1 node and");
    expect(describeRestore({ ...summary, addedNodes: 0 })).to.match(/^nothing was restored/);
    expect(describeRestore(summary)).to.include("3 nodes").and.include("start the agent");
  });
});
