import { expect } from "chai";
import { TrieIndex } from "../../../../lib/collections/trie-index.ts";

describe("TrieIndex", () => {
  it("removes one occurrence at a time, and leaves earlier versions unchanged", () => {
    const full = TrieIndex.EMPTY.with("k", "a").with("k", "b").with("k", "a");
    expect(full.without("k", "a").get("k")).to.deep.equal(["b", "a"]);
    expect(full.without("k", "c")).to.equal(full);
    expect([...full.without("k", "a").without("k", "a").without("k", "b").keys()]).to.deep.equal([]);
    expect(full.get("k")).to.deep.equal(["a", "b", "a"]);
  });
});
