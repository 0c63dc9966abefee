import { expect } from "chai";
import { readJson } from "../../../../agent/http/body.ts";
import { readDocument, readDocuments } from "../../../../lib/formats/document.ts";
import { DocumentError } from "../../../../lib/formats/encoding.ts";

const MESSAGE = "values can be nested at most 200 levels deep";
const nest = (depth: number) => `${'{"a":'.repeat(depth)}1${"}".repeat(depth)}`;

describe("deeply nested input", () => {
  it("is accepted up to the limit, and brackets in strings do not count", () => {
    for (const text of [nest(200), JSON.stringify([`"${"[".repeat(300)}`])])
      for (const syntax of ["json", "yaml"] as const)
        expect(JSON.stringify(readDocument(text, syntax).value)).to.equal(text);
  });

  for (const depth of [201, 30_000]) {
    it(`is rejected in files at a depth of ${depth}`, () => {
      for (const text of [nest(depth), "[".repeat(depth)])
        expect(() => readDocument(text, "json")).to.throw(DocumentError, MESSAGE);
      for (const text of [nest(depth), `a: ${"[".repeat(depth)}${"]".repeat(depth)}`, `${"- ".repeat(depth)}x\n- y`]) {
        expect(() => readDocument(text, "yaml")).to.throw(DocumentError, MESSAGE);
        expect(() => readDocuments(text)).to.throw(DocumentError, MESSAGE);
      }
    });
  }

  it("is rejected in API requests", async () => {
    const headers = { "Content-Type": "application/json" };
    const request = new Request("http://localhost/v1/pools", { method: "POST", headers, body: nest(30_000) });
    const error = await readJson(request, "POST /v1/pools").catch((each) => each);
    expect(error).to.include({ status: 400 }).and.have.property("reason").that.includes(MESSAGE);
  });
});
