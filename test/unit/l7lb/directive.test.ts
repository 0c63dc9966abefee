import { expect } from "chai";
import { directive, literal, trustRawLine, word } from "../../../l7lb/directive.ts";

/** Decodes one word by HAProxy's quoting rules. Fails at an unquoted separator, comment, variable or stray quote. */
function unquote(text: string): string {
  const parts = [...text.matchAll(/'([^']*)'|\\(')|([^\s'"\\#$])/gy)];
  expect(parts).not.to.have.lengthOf(0);
  expect(parts.map(([part]) => part).join("")).to.equal(text);
  return parts.map(([, quoted, escaped, plain]) => quoted ?? escaped ?? plain).join("");
}

describe("HAProxy directives", () => {
  it("encode any combination of special characters as exactly one word", () => {
    const characters = ["", ..."a '\"\\#$%{é"];
    for (const text of characters.flatMap((a) => characters.flatMap((b) => characters.map((c) => a + b + c)))) {
      expect(unquote(directive`${word(text)}`)).to.equal(text);
    }
  });

  it("escape every percent sign in a literal", () => {
    expect(unquote(directive`${literal("%[src] '%ci'")}`)).to.equal("%%[src] '%%ci'");
  });

  it("reject control characters, even in trusted lines", () => {
    for (const encode of [word, literal, trustRawLine]) {
      for (const character of "\n\r\t\0\x7f\x85") expect(() => encode(`a${character}b`)).to.throw(Error);
    }
  });
});
