import { expect } from "chai";
import * as fc from "fast-check";
import { parseLargeJson } from "../../../../lib/formats/large-json.ts";

const encode = (text: string): Uint8Array => new TextEncoder().encode(text);

/** Returns the parsed value, or a marker for a syntax error. */
async function outcomeOf(parse: () => unknown): Promise<unknown> {
  try {
    return { value: await parse() };
  } catch (error) {
    return error instanceof SyntaxError ? "no JSON" : error;
  }
}

describe("parseLargeJson", () => {
  it("matches JSON.parse for any chunk size", async () => {
    const spaced = fc.tuple(fc.json(), fc.constantFrom(undefined, 1, "\t"));
    const pieces = fc.integer({ min: 1, max: 40 });
    await fc.assert(
      fc.property(spaced, pieces, async ([text, indent], size) => {
        const written = JSON.stringify(JSON.parse(text), undefined, indent);
        expect(await parseLargeJson(encode(written), size)).to.deep.equal(JSON.parse(written));
      }),
    );
  });

  it("rejects the same input as JSON.parse", async () => {
    const broken = fc.tuple(fc.json(), fc.nat(), fc.constantFrom("", ",", "]", "}", '"', ":", "x", "\\", " "));
    await fc.assert(
      fc.property(broken, async ([text, position, other]) => {
        const at = position % (text.length + 1);
        const written = text.slice(0, at) + other + text.slice(at + 1);
        const expected = await outcomeOf(() => JSON.parse(written));
        for (const size of [1, 8]) {
          expect(await outcomeOf(() => parseLargeJson(encode(written), size)), written).to.deep.equal(expected);
        }
      }),
    );
  });

  it("matches JSON.parse with the default chunk size", async () => {
    const long = Array.from({ length: 100_000 }, (_, index) => index).join(",");
    for (const text of [`[${long}]`, `{"a":{"__proto__":[${long}]},"b":[1,"]"],"\\u0061":[${long}]} `]) {
      expect(JSON.stringify(await parseLargeJson(encode(text)))).to.equal(JSON.stringify(JSON.parse(text)));
    }
    for (const text of [`{"a":[${long}}`, `{"a":[${long},x]}`, `{"a":[${long}],}`, `{"a":[${long}`, `[${long}`, "{"]) {
      expect(await outcomeOf(() => parseLargeJson(encode(text))), text.slice(-10)).to.equal("no JSON");
    }
  });

  it("handles deep nesting and keys named after Object.prototype properties", async () => {
    const deep = `${"[".repeat(500)}${"]".repeat(500)}`;
    expect(await parseLargeJson(encode(deep), 4)).to.deep.equal(JSON.parse(deep));
    const odd = '{"__proto__": {"a": 1}, "constructor": [2]}';
    expect(JSON.stringify(await parseLargeJson(encode(odd), 4))).to.equal(JSON.stringify(JSON.parse(odd)));
  });
});
