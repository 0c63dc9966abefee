import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { expect } from "chai";
import { CertificateReader, scanDirectory } from "../../../../l7lb/agent/certificate-files.ts";

describe("certificate directory scan", () => {
  let directory: string;
  beforeEach(() => {
    directory = mkdtempSync(`${tmpdir()}/certificates-`);
  });
  afterEach(() => rmSync(directory, { recursive: true, force: true }));

  it("reports files beyond the limit, and lets no other file displace a certificate", () => {
    mkdirSync(`${directory}/z`);
    for (const file of ["a", "b", "c", "x.pem", "y.pem", "z/1.pem", "z/2.pem"])
      writeFileSync(`${directory}/${file}`, "");
    const { signatures, problems } = scanDirectory(directory, 2);
    expect([...signatures.keys()]).to.deep.equal(["a", "b", "x.pem", "y.pem"]);
    expect(problems.map(({ file, isNotice }) => [file, isNotice])).to.deep.equal([
      ["z/1.pem", false],
      ["c", true],
    ]);
    expect(problems[0]?.problem).to.include("2 files are not read");
  });

  it("reports circular links and devices", () => {
    symlinkSync("loop.pem", `${directory}/loop.pem`);
    symlinkSync("/dev/null", `${directory}/device.pem`);
    expect(Object.fromEntries(new CertificateReader(directory).read(scanDirectory(directory)))).to.deep.equal({
      "device.pem": { problem: "the path is a device" },
      "loop.pem": { problem: "ELOOP" },
    });
  });

  it("reports a path that is not a directory, but not a missing directory", () => {
    writeFileSync(`${directory}/file`, "");
    expect(scanDirectory(`${directory}/file`).problems[0]?.problem).to.match(/^ENOTDIR/);
    expect(scanDirectory(`${directory}/missing`).problems).to.deep.equal([]);
  });
});
