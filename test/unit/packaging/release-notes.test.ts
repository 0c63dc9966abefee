import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import manifest from "../../../package.json" with { type: "json" };
import { extractReleaseNotes, resolveLinks } from "../../../packaging/release-notes.ts";

const CHANGELOG = "# Changelog\n\nIntro\n\n## 1.2.3 (2030-01-02)\n\n### Added\n\n- New\n\n## 1.2.2\n\n- Old\n";

describe("release notes", () => {
  it("are the first section of the changelog", () => {
    expect(extractReleaseNotes(CHANGELOG, "1.2.3", "v1.2.3")).to.equal("### Added\n\n- New\n");
  });

  it("exist for the current version", () => {
    const changelog = readFileSync(join(import.meta.dir, "../../../CHANGELOG.md"), "utf8");
    expect(extractReleaseNotes(changelog, manifest.version, `v${manifest.version}`)).to.match(/^- /m);
  });

  it("need the tag of the version", () => {
    for (const tag of ["v1.2.4", "1.2.3", "v1.2.3-rc1", ""])
      expect(() => extractReleaseNotes(CHANGELOG, "1.2.3", tag)).to.throw("needs the tag v1.2.3");
  });

  it("need a first section that describes the version", () => {
    expect(() => extractReleaseNotes(CHANGELOG, "1.2.2", "v1.2.2")).to.throw("first section");
    expect(() => extractReleaseNotes("## 1.2.30\n- New\n", "1.2.3", "v1.2.3")).to.throw("first section");
    expect(() => extractReleaseNotes("## 1.2.3\n\n## 1.2.2\n- Old\n", "1.2.3", "v1.2.3")).to.throw("is empty");
  });

  it("link to the tagged source", () => {
    expect(resolveLinks("[a](SECURITY.md#scope) [b](https://b.example/)", "https://a.example/v1")).to.equal(
      "[a](https://a.example/v1/SECURITY.md#scope) [b](https://b.example/)",
    );
  });
});
