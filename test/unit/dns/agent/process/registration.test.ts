import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { identifyProcess, isAlive } from "../../../../../agent/host/process.ts";
import { findDnsProcess, register, removeDnsProcess } from "../../../../../dns/agent/process/registration.ts";
import { formatDnsProcess, readDnsProcessStatus } from "../../../../../dns/agent/process/status.ts";
import { linuxFiles } from "../../../../../kernel/system/file.ts";

describe("the registration of the DNS process", () => {
  let directory = "";
  const write = (text: string) => writeFileSync(`${directory}/dns-linger.json`, text);
  const spawn = () => identifyProcess(Bun.spawn(["sleep", "1h"], { detached: true }).pid) ?? expect.fail();
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), "dcos-net-dns-"));
  });
  afterEach(() => rmSync(directory, { recursive: true }));

  it("identifies a process without a supervisor until it is removed", async () => {
    expect(findDnsProcess(linuxFiles, directory)).to.equal(undefined);
    const lone = spawn();
    write(JSON.stringify(lone));
    expect(findDnsProcess(linuxFiles, directory)).to.deep.equal(lone);
    await removeDnsProcess(linuxFiles, directory);
    expect([isAlive(lone), linuxFiles.list(directory)]).to.deep.equal([false, []]);
  });

  it("identifies a supervisor whose process has died, but reports no running process", async () => {
    const supervised = { supervisor: spawn(), slot: "a", identity: "" } as const;
    register(linuxFiles, directory, { pid: process.pid, start: "1", supervised });
    expect(findDnsProcess(linuxFiles, directory)?.supervised).to.deep.equal(supervised);
    expect(readDnsProcessStatus(linuxFiles, directory, 0)).to.equal(undefined);
    await removeDnsProcess(linuxFiles, directory);
    expect(isAlive(supervised.supervisor)).to.equal(false);
  });

  it("gives the age of the records", () => {
    const self = identifyProcess(process.pid) ?? expect.fail();
    const describeAt = (staleSince?: number, lagSeconds?: number) => {
      register(linuxFiles, directory, { ...self, staleSince });
      return formatDnsProcess(readDnsProcessStatus(linuxFiles, directory, 60_000, lagSeconds) ?? expect.fail());
    };
    expect(describeAt()).to.equal(`process ${self.pid}, records are current`);
    expect(describeAt(18_000)).to.equal(`process ${self.pid}, records last updated 42 s ago`);
    expect(describeAt(undefined, 12)).to.equal(`process ${self.pid}, records are behind; updating for 12 s`);
    expect(describeAt(18_000, 12)).to.equal(describeAt(18_000));
  });

  it("identifies no process if its file is damaged", () => {
    for (const text of ["", '{"pid": 1', "null", "{}", '{"pid": 2, "supervised": {}}']) {
      write(text);
      expect(findDnsProcess(linuxFiles, directory), text).to.equal(undefined);
    }
  });

  it("is not confused with a process that reuses its PID", () => {
    write(JSON.stringify({ pid: process.pid, start: "1" }));
    expect(findDnsProcess(linuxFiles, directory)).to.equal(undefined);
  });
});
