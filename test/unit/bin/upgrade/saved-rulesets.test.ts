import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { findSavedIsolationTables } from "../../../../bin/upgrade/saved-rulesets.ts";

describe("the search for saved isolation tables", () => {
  it("follows includes, and ignores comments, cycles and missing files", () => {
    const root = mkdtempSync(join(tmpdir(), "rulesets-"));
    try {
      writeFileSync(`${root}/main.nft`, '# table inet dcos_overlay\ninclude "*.nft"\ninclude "none/*.nft"\n');
      writeFileSync(`${root}/saved.nft`, "table inet filter {\n}\ntable inet dcos_overlay {\n}\n");
      expect(findSavedIsolationTables([`${root}/main.nft`, `${root}/none`])).to.deep.equal([`${root}/saved.nft`]);
    } finally {
      rmSync(root, { recursive: true });
    }
  });
});
