import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { gatherCertificates } from "../../../../agent/l7lb/marathon-lb.ts";

describe("marathon-lb certificates", () => {
  let directory: string;

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), "marathon-lb-"));
  });
  afterEach(() => rmSync(directory, { recursive: true, force: true }));

  it("keep the file names that labels use and have escaped newlines expanded", () => {
    const into = join(directory, "into");
    const texts = new Map([["cert.pem", "one\\ntwo\n"]]);
    const file = join(directory, "site.pem");
    writeFileSync(file, "old");
    expect(gatherCertificates(into, { texts, paths: [file, "/etc/ssl/cert.pem"] })).to.equal(true);
    expect(readdirSync(into).sort()).to.deep.equal(["1-cert.pem", "cert.pem", "site.pem"]);
    expect(readFileSync(join(into, "cert.pem"), "utf8")).to.equal("one\ntwo\n");
    writeFileSync(file, "renewed");
    expect(readFileSync(join(into, "site.pem"), "utf8")).to.equal("renewed");
  });

  it("are removed when they are no longer configured", () => {
    const into = join(directory, "into");
    gatherCertificates(into, { texts: new Map([["cert.pem", "one"]]), paths: [] });
    expect(gatherCertificates(into, { texts: new Map(), paths: [] })).to.equal(false);
    expect(readdirSync(into)).to.deep.equal([]);
  });
});
