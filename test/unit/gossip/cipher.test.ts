import { expect } from "chai";
import { openWith, sealWith } from "../../../gossip/cipher.ts";

const KEY = new Uint8Array(32);
const EMPTY = new Uint8Array(0);

describe("AES-256-GCM", () => {
  // McGrew and Viega, "The Galois/Counter Mode of Operation", appendix B. These cases have a zero nonce (counter 0).
  for (const [number, length, sealed] of [
    [13, 0, "530f8afbc74536b9a963b4f1c4cb738b"],
    [14, 16, "cea7403d4d606b6e074ec5d3baf39d18d0d1c8a799996bf0265b98b5d48ab919"],
  ] as const) {
    it(`matches test case ${number} of the GCM specification`, () => {
      expect(sealWith(KEY, 0, EMPTY, new Uint8Array(length)).toHex()).to.equal(sealed);
      expect(openWith(KEY, 0, EMPTY, Uint8Array.fromHex(sealed))?.toHex()).to.equal("00".repeat(length));
    });
  }

  it("uses every bit of the counter in the nonce", () => {
    const counters = [0, ...Array.from({ length: 53 }, (_, bit) => 2 ** bit)];
    const keystreams = counters.map((counter) => sealWith(KEY, counter, EMPTY, KEY).subarray(0, KEY.length).toHex());
    expect(new Set(keystreams).size).to.equal(counters.length);
  });

  it("rejects a change to any byte of the key, header, ciphertext or tag, and any truncation", () => {
    const head = Buffer.from("head");
    const sealed = sealWith(KEY, 1, head, Buffer.from("hello"));
    const variants = (bytes: Uint8Array): Uint8Array[] => Array.from(bytes, (byte, at) => bytes.with(at, byte ^ 1));
    for (const key of variants(KEY)) expect(openWith(key, 1, head, sealed)).to.equal(undefined);
    for (const other of variants(head)) expect(openWith(KEY, 1, other, sealed)).to.equal(undefined);
    for (const other of variants(sealed)) expect(openWith(KEY, 1, head, other)).to.equal(undefined);
    for (const end of sealed.keys()) expect(openWith(KEY, 1, head, sealed.subarray(0, end))).to.equal(undefined);
  });
});
