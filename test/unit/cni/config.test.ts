import { expect } from "chai";
import * as fc from "fast-check";
import { parseConfig, parseObject } from "../../../cni/config.ts";
import { cniErrorOf } from "../../support/cni/host.ts";

const bytes = (text: string) => new TextEncoder().encode(text);

describe("parseConfig", () => {
  it("preserves the raw text for delegated plugins", () => {
    const text = ' {"name": "n",\n "unknown": [1, {"A": null}]} ';
    const parsed = parseConfig(bytes(text));
    expect(parsed.text).to.equal(text);
    expect(parsed.config.fields["unknown"]).to.deep.equal([1, { A: null }]);
  });

  const bad = [
    "",
    " ",
    "nul",
    "null",
    "[]",
    '"x"',
    "5",
    "true",
    "{",
    '{"a":1} x',
    '{"a":1}{}',
    "{'a':1}",
    "\0",
    '{"a":}',
  ];
  for (const text of bad) {
    it(`rejects ${JSON.stringify(text)} with code 6`, () => {
      const error = cniErrorOf(() => parseConfig(bytes(text)));
      expect(error.code).to.equal(6);
      expect(error.message).to.match(/^cannot decode network config: /);
    });
  }

  it("rejects excessive nesting at any depth", () => {
    for (const depth of [33, 10_000, 400_000]) {
      const text = `{"a":${"[".repeat(depth)}${"]".repeat(depth)}}`;
      expect(cniErrorOf(() => parseConfig(bytes(text))).code).to.equal(6);
    }
    expect(parseConfig(bytes(`{"a":${"[".repeat(31)}${"]".repeat(31)}}`)).config.fields).to.have.property("a");
  });

  it("throws only code 6 for arbitrary input", async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 200 }), (random) => {
        expect(cniErrorOf(() => parseConfig(new Uint8Array([0x7b, ...random, 0x22]))).code).to.equal(6);
      }),
    );
  });

  it("reads invalid UTF-8 as replacement characters, as Go does", () => {
    const text = new Uint8Array([...bytes('{"a":"'), 0xff, ...bytes('"}')]);
    expect(parseConfig(text).config.fields["a"]).to.equal("\ufffd");
  });
});

describe("parseObject", () => {
  it("identifies the input in decoding errors", () => {
    expect(cniErrorOf(() => parseObject("[]", "the result of x")).message).to.equal(
      "cannot decode the result of x: [] is not an object",
    );
  });
});
