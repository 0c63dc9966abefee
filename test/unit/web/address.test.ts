import { expect } from "chai";
import { linkTo, readAddress } from "../../../web/address.ts";

describe("web UI URLs", () => {
  it("round-trip arbitrary names", () => {
    const names = ["a/b?c#d&e", "q\"'<script>", "שלום", "100%", "x".repeat(200), "..", " "];
    for (const name of names) {
      const { view, parts, query } = readAddress(linkTo(["vips", name, "tcp"], { search: name, from: 100 }));
      expect([view, ...parts]).to.deep.equal(["vips", name, "tcp"]);
      expect(query.get("search")).to.equal(name);
      expect(query.get("from")).to.equal("100");
    }
  });

  it("tolerate manually entered input", () => {
    expect(readAddress("").view).to.equal("");
    expect(readAddress("#nodes")).to.deep.include({ view: "nodes", parts: [] });
    expect(readAddress("#/vips/100%/tcp").parts).to.deep.equal(["100%", "tcp"]);
  });
});
