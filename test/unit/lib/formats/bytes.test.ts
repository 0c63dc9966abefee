import { expect } from "chai";
import * as fc from "fast-check";
import { cString, equalBytes, fromCString, fromHex, toHex } from "../../../../lib/formats/bytes.ts";

describe("byte helpers", () => {
  it("round-trip through hexadecimal", async () => {
    await fc.assert(
      fc.property(fc.uint8Array(), (bytes) => {
        expect(fromHex(toHex(bytes))).to.deep.equal(bytes);
      }),
    );
  });

  it("reject odd-length or non-hexadecimal input", () => {
    for (const text of ["0", "0g", "zz", "00 11"]) expect(() => fromHex(text)).to.throw(SyntaxError);
  });

  it("terminate C strings with NUL and stop reading at NUL", async () => {
    expect(cString("eth0")).to.deep.equal(Uint8Array.of(101, 116, 104, 48, 0));
    expect(fromCString(Uint8Array.of(101, 0, 116))).to.equal("e");
    expect(fromCString(Uint8Array.of(101, 116))).to.equal("et");
    const texts = fc.string({ unit: "grapheme" }).filter((text) => !text.includes("\0"));
    await fc.assert(
      fc.property(texts, (text) => {
        expect(fromCString(cString(text))).to.equal(text);
      }),
    );
  });

  it("compare length and content", async () => {
    await fc.assert(
      fc.property(fc.uint8Array(), fc.uint8Array(), (a, b) => {
        expect(equalBytes(a, b)).to.equal(toHex(a) === toHex(b));
        expect(equalBytes(a, Uint8Array.from(a))).to.equal(true);
      }),
    );
  });
});
