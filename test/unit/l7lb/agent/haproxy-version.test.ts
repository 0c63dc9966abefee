import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { expect } from "chai";
import { hasResponseTimeouts } from "../../../../l7lb/agent/haproxy-version.ts";

describe("response timeouts", () => {
  it("are available once HAProxy is upgraded to 2.9", () => {
    const directory = mkdtempSync(`${tmpdir()}/haproxy-version-`);
    const program = `${directory}/haproxy`;
    try {
      const results = ["2.6.12-1", "2.8.9", "2.9-dev10", "2.10.0"].map((version) => {
        writeFileSync(program, `#!/bin/sh\necho HAProxy version ${version}\n`, { mode: 0o755 });
        return hasResponseTimeouts(program);
      });
      expect(results).to.deep.equal([false, false, true, true]);
    } finally {
      rmSync(directory, { recursive: true });
    }
  });
});
