import { expect } from "chai";
import { readChoice, readNumber, readQuery } from "../../../../agent/http/query.ts";
import { NetError } from "../../../../lib/error.ts";

const read = (text: string) => readQuery(new URLSearchParams(text), ["name", "limit"]);

describe("query parsing", () => {
  it("returns decoded parameters", () => {
    expect(read("name=a%2Fb+c")).to.deep.equal({ name: "a/b c" });
    expect(read("")).to.deep.equal({});
  });

  for (const [text, message] of [
    ["nmae=x", "use one of name, limit"],
    ["name=a&name=b", "is repeated"],
    [`name=${"x".repeat(1101)}`, "exceeds 1100 characters"],
    ["__proto__=x", "is unknown"],
  ] as const) {
    it(`rejects ${text.slice(0, 20)}`, () => {
      expect(() => read(text))
        .to.throw(NetError, message)
        .that.includes({ code: "invalid" });
    });
  }

  it("checks numeric bounds and applies the default", () => {
    const bounds = { min: 1, max: 10, fallback: 5 };
    expect(readNumber("limit", "10", bounds)).to.equal(10);
    expect(readNumber("limit", undefined, bounds)).to.equal(5);
    for (const text of ["0", "11", "-1", "1.5", "1e1", "", "٣", "9".repeat(30)]) {
      expect(() => readNumber("limit", text, bounds), text).to.throw(NetError, "from 1 to 10");
    }
  });

  it("accepts only the listed choices", () => {
    expect(readChoice("kind", "b", ["a", "b"])).to.equal("b");
    expect(() => readChoice("kind", "c", ["a", "b"])).to.throw(NetError, "must be one of a, b");
  });
});
