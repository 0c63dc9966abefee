import { expect } from "chai";
import { equalData } from "../../../../lib/collections/equal-data.ts";

describe("equalData", () => {
  it("agrees with a strict deep comparison for plain data", () => {
    const build = (): unknown[] => [
      ...[undefined, null, 0, 1, "", "1", false],
      ...[[], [1], [1, 2], [2, 1], [undefined], [[1]], [{}]],
      ...[{}, { 0: 1 }, { length: 0 }, { a: 1 }, { b: 1 }, { a: undefined }, { b: undefined }, { a: null }],
      ...[{ a: 1, b: 2 }, { b: 2, a: 1 }, { a: { b: [1] } }, { a: { b: [2] } }, JSON.parse('{"__proto__":{}}')],
    ];
    for (const a of build())
      for (const b of build()) expect(equalData(a, b), Bun.inspect([a, b])).to.equal(Bun.deepEquals(a, b, true));
  });

  it("takes no other object for an empty one", () => {
    for (const other of [new Map([[1, 2]]), new Date(0), Object.create({ a: 1 })]) {
      expect(equalData({}, other)).to.equal(false);
      expect(equalData(other, {})).to.equal(false);
    }
  });
});
