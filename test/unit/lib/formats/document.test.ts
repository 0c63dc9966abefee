import { expect } from "chai";
import * as fc from "fast-check";
import { findDuplicateKeys, readDocument, syntaxForPath } from "../../../../lib/formats/document.ts";
import { DocumentError } from "../../../../lib/formats/encoding.ts";

const FILE = '{\n  "name": "café",\n  "ports": [80, 443]\n}\n';
const VALUE = { name: "café", ports: [80, 443] };
const YAML = "name: café\nports:\n  - 80\n  - 443\n";

/** Encodes text as an editor on another operating system would. */
function utf16(text: string, order: "le" | "be", mark: boolean): Uint8Array {
  const units = [...(mark ? "\uFEFF" : ""), ...text].map((unit) => unit.charCodeAt(0));
  return Uint8Array.from(units.flatMap((unit) => (order === "le" ? [unit & 255, unit >> 8] : [unit >> 8, unit & 255])));
}
const utf8 = (text: string) => new TextEncoder().encode(text);

function errorIn(content: Uint8Array | string, syntax: "json" | "yaml" = "json"): DocumentError {
  try {
    readDocument(content, syntax);
  } catch (error) {
    if (error instanceof DocumentError) return error;
    throw error;
  }
  throw new Error("it was accepted");
}

describe("document parser", () => {
  const SAVED: readonly (readonly [string, (text: string) => Uint8Array])[] = [
    ["UTF-8", utf8],
    ["UTF-8 with a byte-order mark", (text) => utf8(`\uFEFF${text}`)],
    ["UTF-16 as Windows writes it", (text) => utf16(text, "le", true)],
    ["UTF-16 with the high byte first", (text) => utf16(text, "be", true)],
    ["lines that end as on Windows", (text) => utf8(text.replaceAll("\n", "\r\n"))],
    ["lines that end in a carriage return alone", (text) => utf8(text.replaceAll("\n", "\r"))],
    ["no end of the last line", (text) => utf8(text.trimEnd())],
    ["tabs instead of spaces", (text) => utf8(text.replaceAll("  ", "\t"))],
  ];
  for (const [title, save] of SAVED) {
    it(`reads ${title}`, () => {
      expect(readDocument(save(FILE), "json").value).to.deep.equal(VALUE);
      expect(readDocument(save(FILE), "yaml").value).to.deep.equal(VALUE);
      expect(readDocument(save(YAML), "yaml").value).to.deep.equal(VALUE);
    });
  }

  it("warns about duplicate keys in JSON and rejects them in YAML", () => {
    const text = '{\n "a": 1, "b": {"a": ":"},\n "a": 2,\n "c": [{"d": 1,\n  "d": 2}]}';
    expect(readDocument(text, "json").value).to.deep.include({ a: 2 });
    expect(findDuplicateKeys(text, "/x.json")).to.deep.equal([
      '/x.json, line 3, column 2: "a" is already defined on line 2; the last value is used',
      '/x.json, line 5, column 3: "d" is already defined on line 4; the last value is used',
    ]);
    expect(findDuplicateKeys(FILE, "/x.json")).to.deep.equal([]);
    expect(errorIn("a: 1\na: 2\n", "yaml").position).to.deep.equal({ line: 2, column: 1 });
  });

  it("detects YAML by file extension, ignoring case", () => {
    expect(["a.yaml", "a.YML", "A.Yaml", "a.json", "yaml", "a.yaml.bak"].map(syntaxForPath)).to.deep.equal([
      "yaml",
      "yaml",
      "yaml",
      "json",
      "json",
      "json",
    ]);
  });

  const INVALID_DOCUMENTS: readonly (readonly [string, string | Uint8Array, number, number, RegExp])[] = [
    ["a comma after the last entry", '{\n "a": 1,\n "b": 2,\n}', 3, 8, /trailing comma/],
    ["a comma after the last element", '{"a": [1,\n 2 , ]}', 2, 4, /trailing comma/],
    ["a missing comma", '{\n "a": 1\n "b": 2\n}', 2, 7, /missing comma/],
    ["a missing colon", '{ "a" 1 }', 1, 5, /missing colon/],
    ["a comment at the end of a line", '{\n "a": 1 // one\n}', 2, 9, /does not allow comments/],
    ["a comment before it", "/* mine */ {}", 1, 1, /does not allow comments/],
    ["a comment as in YAML", '{\n# mine\n"a": 1}', 2, 1, /does not allow comments/],
    ["a key without quotes", "{ node: 1 }", 1, 3, /enclose the key node in double quotes/],
    ["single quotes", "{ 'a': 1 }", 1, 3, /double quotes/],
    ["quotes of a word processor", "{ “a”: 1 }", 1, 3, /typographic quote/],
    ["a no-break space", '{\u00a0"a": 1 }', 1, 2, /U\+00A0/],
    ["a value without quotes", '{ "a": on }', 1, 8, /on is not a valid value/],
    ["another spelling of true", '{ "a": True }', 1, 8, /written as true/],
    ["a quote that is missing", '{ "a": "b\n}', 1, 8, /unterminated string/],
    ["a path of Windows", '{ "a": "C:\\data" }', 1, 8, /backslash/],
    ["a file that was cut", '{ "a": [1, 2', 1, 13, /unexpected end of file/],
    ["a bracket too many", '{ "a": 1 }}', 1, 11, /after the end of the document/],
    ["an empty file", "", 1, 1, /empty/],
    ["a page of HTML", "<!doctype html>", 1, 1, /HTML/],
    ["YAML", "# mine\nnode: a\nrole: master\n", 2, 1, /YAML.*\.yaml/],
    ["an INI file", "[node]\nname = a\n", 1, 1, /INI/],
    ["lines of variables", "NODE=a\n", 1, 1, /KEY=VALUE/],
    ["the frame of a copied example", '\n```json\n{ "a": 1 }\n```\n', 2, 1, /remove this line/],
    ["a code page", Uint8Array.of(0x7b, 0x0a, 0x22, 0xe9, 0x22), 2, 2, /invalid UTF-8/],
    ["an archive", Uint8Array.of(0x1f, 0x8b, 8, 0), 1, 2, /plain text in UTF-8/],
    ["UTF-32", Uint8Array.of(0xff, 0xfe, 0, 0, 0x7b, 0, 0, 0), 1, 1, /plain text in UTF-8/],
    ["UTF-16 without a mark", utf16("{}", "le", false), 1, 2, /plain text in UTF-8/],
    ["UTF-16 without a mark, the high byte first", utf16("{}", "be", false), 1, 1, /plain text in UTF-8/],
    ["UTF-16 that was cut", utf16("{}", "le", true).subarray(0, -1), 1, 2, /plain text in UTF-8/],
    ["UTF-16 with half a character", utf16("{\uD83D}", "le", true), 1, 2, /plain text in UTF-8/],
  ];
  for (const [title, content, line, column, message] of INVALID_DOCUMENTS) {
    it(`rejects ${title} with the position and cause`, () => {
      const error = errorIn(content);
      expect(error.reason).to.match(message);
      expect(error.position).to.deep.equal({ line, column });
    });
  }

  it("reports JSON syntax errors for JSON content in a YAML file", () => {
    expect(errorIn('{ "a": 1, // one\n "b": 2 }', "yaml").message).to.match(
      /^line 1, column 11: JSON does not allow comments/,
    );
  });

  it("rejects ambiguous tabs and multiple documents in YAML", () => {
    expect(errorIn("a:\n  - b: 1\n\t  c: 2\n", "yaml").message).to.match(/^line 3, .*tab/);
    expect(errorIn("a: 1\n---\nb: 2\n", "yaml").message).to.match(/second document/);
  });

  it("reports an invisible character that breaks YAML but preserves one inside a string", () => {
    expect(errorIn("a:\u00a01\nb: 2\n", "yaml").message).to.match(/^line 1, column 3: .*U\+00A0/);
    expect(readDocument("a: b\u00a0c\n", "yaml").value).to.deep.equal({ a: "b\u00a0c" });
  });

  it("locates a key or its nearest existing ancestor", () => {
    for (const [text, syntax] of [
      ['{"a": 1,\n "b": [1, {\n "c": 2}]}', "json"],
      ["a: 1\nb: [1, {\n c: 2}]", "yaml"],
    ] as const) {
      const { positionOf } = readDocument(text, syntax);
      expect([
        positionOf("b").line,
        positionOf("b[1].c").line,
        positionOf("b[1].d").line,
        positionOf("x").line,
      ]).to.deep.equal([2, 3, 2, 1]);
    }
  });

  it("matches JSON.parse or reports a position within the text for any input", async () => {
    const json = fc
      .json()
      .chain((text) => fc.nat(text.length).map((cut) => [text, text.slice(0, cut) + text.slice(cut + 1)]));
    await fc.assert(
      fc.property(fc.oneof(json, fc.tuple(fc.string(), fc.string())), (texts) => {
        for (const text of texts) {
          let wanted: unknown;
          try {
            wanted = JSON.parse(text);
          } catch {
            const { line, column } = errorIn(text).position;
            expect(line).to.be.within(1, text.split("\n").length);
            expect(column).to.be.greaterThan(0);
            continue;
          }
          expect(readDocument(text, "json").value).to.deep.equal(wanted);
        }
      }),
      { numRuns: 300 },
    );
  });
});
