import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { expect } from "chai";
import { acceptsSharedNames } from "../../../../l7lb/agent/haproxy-version.ts";

describe("a frontend with the name of a backend", () => {
  it("is allowed until HAProxy is upgraded to 3.3", () => {
    const directory = mkdtempSync(`${tmpdir()}/haproxy-version-`);
    const program = `${directory}/haproxy`;
    try {
      const results = ["2.6.12-1", "3.2.9", "3.3-dev10", "3.10.0"].map((version) => {
        writeFileSync(program, `#!/bin/sh\necho HAProxy version ${version}\n`, { mode: 0o755 });
        return acceptsSharedNames(program);
      });
      expect(results).to.deep.equal([true, true, false, false]);
    } finally {
      rmSync(directory, { recursive: true });
    }
  });
});
