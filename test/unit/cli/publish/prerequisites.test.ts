import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { expect } from "chai";
import { findInstallCommand, requireHaproxy } from "../../../../cli/publish/prerequisites.ts";

describe("the prerequisites of `publish`", () => {
  it("include HAProxy 2.6 or later", () => {
    const directory = mkdtempSync(`${tmpdir()}/haproxy-`);
    const check = (output: string) => () => {
      writeFileSync(`${directory}/haproxy`, `#!/bin/sh\necho '${output}'\n`, { mode: 0o755 });
      requireHaproxy(`${directory}/haproxy`);
    };
    try {
      expect(() => requireHaproxy(`${directory}/haproxy`)).to.throw("not installed");
      expect(check("HAProxy version 2.4.24-0ubuntu0.22.04.1")).to.throw("2.4 is too old");
      expect(check("something else")).to.throw("no HAProxy version");
      for (const version of ["2.6.12-1", "2.10.0", "3.0.11"]) check(`HAProxy version ${version}`)();
    } finally {
      rmSync(directory, { recursive: true });
    }
  });

  it("name the distribution's install command", () => {
    expect(findInstallCommand('VERSION_ID="12"\nID=debian\n')).to.equal("apt-get install haproxy");
    expect(findInstallCommand('ID="rocky"\nID_LIKE="rhel centos fedora"\n')).to.equal("dnf install haproxy");
    expect(findInstallCommand("ID=unknown\n")).to.equal(undefined);
  });
});
