import { expect } from "chai";
import * as fc from "fast-check";
import { cString, equalBytes, fromCString } from "../../../../lib/formats/bytes.ts";

describe("byte helpers", () => {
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
        expect(equalBytes(a, b)).to.equal(a.toHex() === b.toHex());
        expect(equalBytes(a, Uint8Array.from(a))).to.equal(true);
      }),
    );
  });
});
