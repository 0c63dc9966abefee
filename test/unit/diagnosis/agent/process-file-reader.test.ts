import { expect } from "chai";
import { ProcessFileReader, readResolvConf } from "../../../../diagnosis/agent/process-file-reader.ts";
import { fakeClock } from "../../../support/fake-clock.ts";

describe("ProcessFileReader", () => {
  it("gives up on a hung file system, and starts no other read until that one returns", async () => {
    const clock = fakeClock();
    const hung = Promise.withResolvers<string>();
    const pids: number[] = [];
    const reader = new ProcessFileReader(async (pid) => {
      pids.push(pid);
      return pid === 1 ? hung.promise : "nameserver 127.0.0.53";
    }, clock);
    const first = reader.read(1);
    await clock.advance(2000);
    expect([await first, await reader.read(2), pids]).to.deep.equal(["", "", [1]]);
    hung.resolve("late");
    await clock.advance(0);
    expect(await reader.read(2)).to.equal("nameserver 127.0.0.53");
  });

  it("ignores the host's own file and a process that has exited", async () => {
    const reader = new ProcessFileReader(readResolvConf);
    expect([await reader.read(process.pid), await reader.read(0)]).to.deep.equal(["", ""]);
  });
});
