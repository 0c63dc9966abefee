import { expect } from "chai";
import { backedBy, valueBytes } from "../../../gossip/log-entry.ts";

const entryOf = (json: string) => ({ key: "k", version: 7, value: new TextEncoder().encode(json) });

describe("a log entry backed by a decoded object", () => {
  it("reproduces its bytes without storing them", () => {
    const entry = entryOf('{"name":"größer"}');
    const backed = backedBy(entry, { name: "größer" });
    expect(Object.keys(backed)).not.to.include("value");
    expect([backed.key, backed.version, backed.value, valueBytes(backed)]).to.deep.equal(["k", 7, entry.value, 19]);
  });

  it("keeps its bytes if decoding dropped or reordered fields", () => {
    const entry = entryOf('{"a":1,"newer":2}');
    for (const decoded of [{ a: 1 }, { newer: 2, a: 1 }]) expect(backedBy(entry, decoded)).to.equal(entry);
  });
});
