import { expect } from "chai";
import { SCHEMA } from "../../../../cli/features.ts";
import { chooseRanges, describeRanges, formatPool, renderOverlayNetwork } from "../../../../cli/membership/ranges.ts";
import { DEFAULT_NETWORK } from "../../../../cluster/allocation/network.ts";
import type { UsedRange } from "../../../../cluster/networks/free-range.ts";
import { formatPrefix, parsePrefix } from "../../../../lib/address.ts";

const used = (...prefixes: readonly string[]): UsedRange[] =>
  prefixes.map((prefix) => ({ prefix: parsePrefix(prefix), by: `a route to ${prefix}` }));

describe("the ranges of a new cluster", () => {
  function choosePrivate(...prefixes: string[]): string {
    return Object.values(chooseRanges(used(...prefixes)))
      .map(formatPrefix)
      .join(" ");
  }

  it("equal the defaults of a hand-written configuration if those are free", () => {
    const ranges = chooseRanges([]);
    expect(JSON.parse(renderOverlayNetwork(ranges) ?? "")).to.deep.equal(DEFAULT_NETWORK);
    expect(ranges.pool && formatPool(ranges.pool)).to.equal(SCHEMA.l4lb_pool.fallback);
  });

  it("are announced without claiming the networks that are created later", () => {
    expect(describeRanges(chooseRanges([]))).to.deep.equal([
      "containers will use 10.240.0.0/12 on the default network",
      "virtual IPs will use 10.239.0.0/16",
      "tunnel endpoints will use 10.238.240.0/20",
    ]);
  });

  it("avoid the host's routes and Podman's networks", () => {
    expect(choosePrivate("10.128.0.0/9", "10.96.0.0/11")).to.equal("10.64.0.0/12 10.87.0.0/16 10.86.240.0/20");
  });

  it("never fall back to Docker's pools", () => {
    expect(() => choosePrivate("10.0.0.0/8", "100.64.0.0/10")).to.throw("cover all private ranges");
  });
});
