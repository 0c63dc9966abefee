import { expect } from "chai";
import { readConfig } from "../../../../agent/config/config.ts";
import { readJson } from "../../../../agent/http/body.ts";
import { SCHEMA } from "../../../../cli/features.ts";
import { parseClusterBackup } from "../../../../cluster/backup/format.ts";
import { parseModel } from "../../../../containers/compose/model.ts";
import { findDuplicateKeys, readDocument, readDocuments } from "../../../../lib/formats/document.ts";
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

const repeat = (count: number, item: (index: number) => string, separator = "") =>
  Array.from({ length: count }, (_, index) => item(index)).join(separator);

describe("oversized input", () => {
  // The second document would be reported instead if the whole text were parsed first.
  const YAML: readonly (readonly [string, string, string])[] = [
    ["brackets", `a: ${"[".repeat(300)}`, `line 1, column 203: ${MESSAGE}`],
    ["block lists", "- ".repeat(300), `line 1, column 401: ${MESSAGE}`],
    [
      "keys",
      `a:\n${repeat(10_002, (n) => ` k${n}:\n`)}`,
      "line 2, column 2: a YAML mapping can have at most 10000 keys",
    ],
    ["items", `a: [${"b,".repeat(20_002)}`, "line 1, column 4: a YAML list can have at most 20000 items"],
    ["values", `- [${"a,".repeat(200)}]\n`.repeat(5000), "at most 1000000 lines and values"],
    ["blank lines", `a:${"\n".repeat(10_001)}`, "too many blank lines"],
    ["characters", "a".repeat(4 << 20), "at most 4194304 characters"],
  ];
  for (const [title, text, message] of YAML) {
    it(`is rejected while YAML with too many ${title} is read`, () => {
      expect(() => readDocument(`${text}\n---\n]`, "yaml")).to.throw(DocumentError, message);
    });
  }

  it("is rejected in a stream with too many documents or aliases in total", () => {
    expect(() => readDocuments("---\n".repeat(5001))).to.throw(
      "line 5001, column 1: a YAML file can have at most 5000",
    );
    const document = `---\n- &a0 x\n${repeat(17, (n) => `- &a${n + 1} [*a${n}, *a${n}]\n`)}`;
    expect(readDocuments(document)).to.have.length(1);
    expect(() => readDocuments(document.repeat(2))).to.throw("the aliases of a file");
  });

  it("is rejected in JSON before a later syntax error is found", () => {
    const list = (count: number) => `[${repeat(count, () => "0", ",")}]`;
    expect(readDocument(list(100_000), "json").value).to.have.length(100_000);
    expect(() => readDocument(`${list(100_001)}?`, "json")).to.throw("at most 100000 entries");
    expect(() => readDocument(`[${`${list(1000)},`.repeat(1001)}?`, "json")).to.throw("at most 1000000 values");
  });

  it("is rejected in backups and Compose projects", () => {
    expect(() => parseClusterBackup(Buffer.from("[".repeat(300)), "backup")).to.throw(MESSAGE);
    expect(() => parseModel(`a: ${"[".repeat(300)}`)).to.throw(MESSAGE);
  });

  it("does not include tab-indented keys that belong to different mappings", () => {
    const text = repeat(101, (n) => `m${n}:\n${repeat(100, (key) => `\tk${key}:\n`)}`);
    expect(Object.keys(readDocument(text, "yaml").value as object)).to.have.length(101);
  });
});

describe("the report about a file with many errors", () => {
  it("lists only the first duplicate keys", () => {
    const warnings = findDuplicateKeys(`{${repeat(1000, () => '"a": 1', ",\n")}}`, "x.json");
    expect(warnings).to.have.length(21);
    expect(warnings.at(-1)).to.equal("x.json, line 22, column 1: further duplicate keys are not listed");
  });

  it("lists only the first unknown settings", () => {
    const text = `{${repeat(1000, (n) => `"k${n}": 1`, ",")}}`;
    expect(() => readConfig(SCHEMA, { text, file: "x.json", env: {} })).to.throw(
      /"k19"[^;]*; x.json: 980 more settings/,
    );
  });

  it("does not quote a long word in full", () => {
    const word = "a".repeat(10_000);
    for (const text of [`{"a": 1, ${word}: ]`, `a: *${word}`, `a: 1\n]${word}`])
      expect(() => readDocument(text, "yaml")).to.throw(DocumentError, /^.{1,250}$/);
  });

  it("locates entries of JSON after nested values, and the last of duplicate keys", () => {
    const { positionOf } = readDocument('{"a": 0,\n"a": [[1, {"b": "]"}], [],\n {"b": 1,\n  "c": 2}]}', "json");
    const places = ["a", "a[1][0]", "a[2].c", "a[2].b.x"].map((key) => Object.values(positionOf(key)).join(":"));
    expect(places).to.deep.equal(["2:1", "2:24", "4:3", "3:3"]);
  });
});
