import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { VERSION } from "../../../lib/version.ts";

const TREE = join(import.meta.dir, "../../..");

describe("the version", () => {
  it("matches the lock file and the first section of the changelog", () => {
    expect(JSON.parse(readFileSync(join(TREE, "package-lock.json"), "utf8")).version).to.equal(VERSION);
    expect(/^## (\S+)/m.exec(readFileSync(join(TREE, "CHANGELOG.md"), "utf8"))?.[1]).to.equal(VERSION);
  });

  it("identifies the commit of a tagged, modified or unversioned source tree", async () => {
    const root = mkdtempSync(join(tmpdir(), "commit-"));
    const env = { PATH: process.env["PATH"] };
    const run = async (line: string): Promise<string> => (await Bun.$`sh -ec ${line}`.cwd(root).env(env).text()).trim();
    try {
      for (const tree of [".", "nested"])
        cpSync(join(TREE, "scripts/source-commit"), join(root, tree, "scripts/commit"));
      expect(await run("scripts/commit")).to.equal("unknown");
      await run("touch file; git init; git config user.name test; git config user.email test");
      const commit = await run("git add .; git commit -qm test; git tag -am test v1; git rev-parse --short=12 HEAD");
      expect(await run("scripts/commit")).to.equal(commit);
      expect(await run("nested/scripts/commit")).to.equal("unknown");
      writeFileSync(join(root, "file"), "changed");
      expect(await run("scripts/commit")).to.equal(`${commit}-dirty`);
    } finally {
      rmSync(root, { recursive: true });
    }
  });
});
