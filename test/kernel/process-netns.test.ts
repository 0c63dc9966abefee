import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { expect } from "chai";
import { findMajorityNetns, listActiveNetns, listProcessesIn, netnsIdentity } from "../../agent/host/process.ts";
import { readLaunch } from "../../cli/membership/launch.ts";
import { inNetns, openNetns } from "../../kernel/netns/netns.ts";
import { needsRoot } from "../support/needs-root.ts";
import { retry } from "../support/wait.ts";

describe("network namespace process list", () => {
  before(needsRoot);

  it("includes only processes that run in the namespace", async () => {
    const resident = Bun.spawn(["unshare", "--net", "sh", "-c", "echo in; exec sleep 1h"]);
    await resident.stdout.getReader().read();
    const netns = openNetns(`/proc/${resident.pid}/ns/net`) ?? expect.fail("it has ended");
    try {
      const [home, away = ""] = [process.pid, resident.pid].map(findMajorityNetns);
      inNetns(netns, () => {
        expect(netnsIdentity("/proc/self/ns/net")).to.equal(away);
        expect(findMajorityNetns(process.pid)).to.equal(home);
        expect(listProcessesIn(new Set([away])).map(({ pid }) => pid)).to.deep.equal([resident.pid]);
        expect([...listActiveNetns()].find(({ identity }) => identity === away)?.pid).to.equal(resident.pid);
      });
    } finally {
      netns.close();
      resident.kill();
      await resident.exited;
    }
  });
});

describe("the launch of a detached agent", () => {
  before(needsRoot);

  for (const [title, prefix, isRepeatable] of [
    ["can be repeated while its main thread is inside a container", [], true],
    ["cannot be repeated from another namespace", ["unshare", "--net"], false],
  ] as const) {
    it(title, async () => {
      const directory = mkdtempSync(`${tmpdir()}/launch-`);
      const log = Bun.file(`${directory}/agent.log`);
      const script = `import { inNewNetns } from "${import.meta.dir}/../../kernel/netns/netns.ts";
        inNewNetns(() => { console.log("inside"); Bun.sleepSync(3_600_000); });`;
      const agent = Bun.spawn([...prefix, process.execPath, "--eval", script], { stdout: log });
      try {
        await retry(async () => expect(await Bun.file(`${directory}/agent.log`).text()).to.equal("inside\n"));
        expect(readLaunch(agent.pid)).to.include({ log: isRepeatable ? log.name : undefined });
      } finally {
        agent.kill("SIGKILL");
        await agent.exited;
        rmSync(directory, { recursive: true });
      }
    });
  }
});
