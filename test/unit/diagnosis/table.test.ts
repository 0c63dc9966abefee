import { readFileSync } from "node:fs";
import { expect } from "chai";
import { diagnose } from "../../../diagnosis/diagnose.ts";
import { findingsPage } from "../../../scripts/findings-page.ts";
import { EXAMPLES, SEEN_AT, WELL } from "../../support/diagnosis-examples.ts";
import { ROWS } from "../../support/features.ts";

describe("the table of findings", () => {
  it("finds nothing on a node on which all is well, and nothing where nothing was seen", () => {
    expect(diagnose(WELL, () => SEEN_AT, ROWS)).to.deep.equal([]);
    expect(diagnose({}, () => SEEN_AT, ROWS)).to.deep.equal([]);
  });

  it("has an example of each row", () => {
    expect(Object.keys(EXAMPLES)).to.have.members(ROWS.map(({ kind }) => kind));
  });

  for (const [kind, examples] of Object.entries(EXAMPLES)) {
    it(`finds ${kind}, alone, with a cause and a remedy, and says what clients notice when they suffer`, () => {
      for (const seen of examples) {
        const findings = diagnose({ ...WELL, ...seen }, () => SEEN_AT, ROWS);
        expect(findings.map((finding) => finding.kind)).to.deep.equal([kind]);
        const [finding] = findings;
        for (const text of [finding?.object, finding?.cause, finding?.remedy]) {
          expect(text)
            .to.match(/^[^\s].*[^.\s]$/)
            .and.not.match(/undefined|NaN|\[object/);
        }
        if (finding?.severity === "failing") expect(finding.impact).to.match(/\w/);
      }
    });
  }

  it("is what docs/symptoms/findings.md shows: `bun scripts/findings-page.ts` writes it", () => {
    const page = readFileSync(new URL("../../../docs/symptoms/findings.md", import.meta.url), "utf8");
    expect(page).to.equal(findingsPage());
  });
});
