import { expect } from "chai";
import { encodePem, parsePemBlocks, splitPem } from "../../../../l7lb/tls/pem.ts";

const CERTIFICATE = encodePem("CERTIFICATE", new Uint8Array(100).fill(7));
const KEY = encodePem("EC PRIVATE KEY", new Uint8Array(50).fill(9));

describe("PEM parsing", () => {
  it("ignores surrounding text and blank lines, and accepts any line ending", () => {
    const text = `subject=CN = shop\n${CERTIFICATE.replaceAll("\n", "\r\n\r\n")}Bag Attributes\n  ${KEY.replaceAll("\n", "\n  ")}`;
    expect(parsePemBlocks(text)).to.deep.equal([
      { label: "CERTIFICATE", text: CERTIFICATE },
      { label: "EC PRIVATE KEY", text: KEY },
    ]);
  });

  it("ignores a truncated block", () => {
    expect(parsePemBlocks(KEY + CERTIFICATE.slice(0, -20)).map(({ label }) => label)).to.deep.equal(["EC PRIVATE KEY"]);
    expect(parsePemBlocks(`${CERTIFICATE.slice(0, 60)}\n${KEY}`).map(({ label }) => label)).to.deep.equal([
      "EC PRIVATE KEY",
    ]);
  });

  it("accepts certificates and the key in any order", () => {
    expect(splitPem(KEY + CERTIFICATE + CERTIFICATE)).to.deep.equal({ chain: CERTIFICATE + CERTIFICATE, key: KEY });
  });
});
