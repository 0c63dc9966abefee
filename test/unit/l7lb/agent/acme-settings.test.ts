import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { expect } from "chai";
import type { Config } from "../../../../agent/config/config.ts";
import { SCHEMA } from "../../../../cli/features.ts";
import { checkAcmeSettings } from "../../../../l7lb/agent/acme-settings.ts";
import { SILENT_LOG } from "../../../support/cluster/definition.ts";

const DEFAULTS = Object.fromEntries(Object.entries(SCHEMA).map(([key, { fallback }]) => [key, fallback])) as Config;

function listWarnings(settings: Partial<Config>): string[] {
  const warnings: string[] = [];
  const config = { ...DEFAULTS, l7_acme: "staging", l7_acme_names: "a.example", ...settings };
  checkAcmeSettings({
    config,
    log: { ...SILENT_LOG, warn: (_, fields) => void warnings.push(JSON.stringify(fields)) },
  });
  return warnings;
}

describe("ACME settings check", () => {
  it("warns about each invalid name", () => {
    expect(listWarnings({ l7_acme_names: "A.example, *.b.example *.test,xn--bcher-kva.example," })).to.deep.equal([]);
    expect(listWarnings({ l7_acme_names: "*" })).to.deep.equal([]);
    const invalid = [
      "shop",
      "*example",
      "a.*.example",
      "a.example.",
      "a.example:443",
      "10.0.0.1",
      "fd00::1",
      "bücher.example",
    ];
    for (const entry of [...invalid, `${"a.".repeat(130)}example`]) {
      const warnings = listWarnings({ l7_acme_names: `a.example,${entry}` });
      expect(warnings, entry).to.have.length(1);
      expect(warnings[0]).to.include(entry.slice(0, 100));
    }
    expect(listWarnings({ l7_acme_names: "" })[0]).to.include("no effect");
  });

  it("rejects half of an account binding", () => {
    expect(() => listWarnings({ l7_acme_eab_key_id: "1" })).to.throw("set both settings");
    expect(() => listWarnings({ l7_acme_eab_key_file: "/key" })).to.throw("set both settings");
  });

  it("warns about an unusable key file without quoting it", () => {
    const directory = mkdtempSync(`${tmpdir()}/eab-`);
    const settings = { l7_acme_eab_key_id: "1", l7_acme_eab_key_file: `${directory}/key` };
    try {
      expect(listWarnings(settings)[0]).to.include("does not exist");
      writeFileSync(`${directory}/key`, "hmac: c2VjcmV0\n");
      expect(listWarnings(settings)[0]).to.include("only the HMAC key").and.not.include("c2VjcmV0");
      writeFileSync(`${directory}/key`, "c2VjcmV0\r\n");
      expect(listWarnings(settings)).to.deep.equal([]);
    } finally {
      rmSync(directory, { recursive: true });
    }
  });
});
