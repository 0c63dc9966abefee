import { expect } from "chai";
import { hkdf } from "../../../gossip/key.ts";

describe("HKDF", () => {
  for (const [section, salt, info, output] of [
    [
      "A.1",
      "000102030405060708090a0b0c",
      "f0f1f2f3f4f5f6f7f8f9",
      "3cb25f25faacd57a90434f64d0362f2a2d2d0a90cf1a5a4c5db02d56ecc4c5bf34007208d5b887185865",
    ],
    ["A.3", "", "", "8da4e775a563c18f715f802a063c5a31b8a11f5c5ee1879ec3454e5f3c738d2d9d201395faa4b61a96c8"],
  ] as const) {
    it(`matches RFC 5869 appendix ${section}`, () => {
      const material = new Uint8Array(22).fill(0x0b);
      expect(hkdf(material, Uint8Array.fromHex(salt), Uint8Array.fromHex(info), 42).toHex()).to.equal(output);
    });
  }
});
