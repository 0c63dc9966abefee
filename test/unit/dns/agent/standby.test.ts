import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { identifyProcess } from "../../../../agent/host/process.ts";
import { findStandby, standbyPath, stopStandby } from "../../../../dns/agent/standby.ts";
import { linuxFiles } from "../../../../kernel/file.ts";

describe("the standby responder", () => {
  let directory = "";
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), "dcos-net-linger-"));
  });
  afterEach(() => rmSync(directory, { recursive: true }));

  it("is found while it runs, and is stopped only once", async () => {
    expect(findStandby(linuxFiles, directory)).to.equal(undefined);
    const child = Bun.spawn(["sleep", "1h"]);
    const own = identifyProcess(child.pid);
    writeFileSync(standbyPath(directory), JSON.stringify(own));
    expect(findStandby(linuxFiles, directory)).to.deep.equal(own);
    expect(stopStandby(linuxFiles, directory)).to.equal(true);
    await child.exited;
    expect(stopStandby(linuxFiles, directory)).to.equal(false);
  });

  it("is not found if its file is damaged", () => {
    for (const text of ["", '{"pid": 1', "null", "{}"]) {
      writeFileSync(standbyPath(directory), text);
      expect(findStandby(linuxFiles, directory), text).to.equal(undefined);
    }
  });

  it("is not confused with a process that reuses its PID", () => {
    writeFileSync(standbyPath(directory), JSON.stringify({ pid: process.pid, start: "1" }));
    expect(findStandby(linuxFiles, directory)).to.equal(undefined);
  });
});
