import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { expect } from "chai";
import { readRefreshFailure, recordRefresh } from "../../../../dcos/host/refresh-failure.ts";
import { linuxFiles as files } from "../../../../kernel/system/file.ts";
import { messageOf, NetError } from "../../../../lib/error.ts";

describe("the record of a failed refresh", () => {
  let directory = "";
  let path = "";
  const fail = (error: Error) => recordRefresh(files, () => Promise.reject(error), path).catch(messageOf);

  beforeEach(() => {
    directory = mkdtempSync(`${tmpdir()}/refresh-`);
    path = `${directory}/failure.json`;
  });
  afterEach(() => rmSync(directory, { recursive: true }));

  it("keeps the cause and the fix until a refresh succeeds", async () => {
    const error = new NetError("invalid", { tried: "read a.json", reason: "bad MTU", remedy: "fix it" });
    expect(await fail(error)).to.equal(error.message);
    expect(readRefreshFailure(files, path)).to.include({ cause: "cannot read a.json: bad MTU", remedy: "fix it" });
    await recordRefresh(files, async () => {}, path);
    expect(readRefreshFailure(files, path)).to.equal(undefined);
  });

  it("omits the advice to repeat the command", async () => {
    for (const advice of [", then rerun this command", ", then rerun this command to resume", ", then try again"]) {
      await fail(new NetError("invalid", { tried: "read a.json", reason: "empty", remedy: `fix it${advice}` }));
      expect(readRefreshFailure(files, path)?.remedy).to.equal("fix it");
    }
  });

  it("is one short line without passwords", async () => {
    await fail(new Error(`zk://user:hidden@a/b\n${"x".repeat(9000)}`));
    expect(readRefreshFailure(files, path)?.cause).to.match(/^zk:\/\/user:\*\*\*@a\/b x{1,600}$/);
  });

  it("is reported if it is damaged", async () => {
    await Bun.write(path, "{");
    expect(readRefreshFailure(files, path)?.cause).to.include("is unreadable");
  });
});
