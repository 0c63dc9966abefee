import { expect } from "chai";
import { chooseRanges, renderOverlayNetwork } from "../../../../bin/membership/ranges.ts";
import { parseOverlayNetworkText } from "../../../../cluster/allocation/network.ts";
import type { UsedRange } from "../../../../cluster/networks/free-range.ts";
import { formatPrefix, parsePrefix } from "../../../../lib/address.ts";

const used = (...prefixes: readonly string[]): UsedRange[] =>
  prefixes.map((prefix) => ({ prefix: parsePrefix(prefix), by: `a route to ${prefix}` }));

describe("range selection for a new cluster", () => {
  it("uses the DC/OS defaults if they are free", () => {
    const ranges = chooseRanges(used("10.0.0.0/8", "192.168.0.0/16"));
    expect(ranges.reasons).to.deep.equal([]);
    expect(ranges.pool).to.equal("11.0.0.0-11.255.255.255");
    expect(renderOverlayNetwork(ranges)).to.equal(undefined);
  });

  it("replaces conflicting ranges with private ones and explains why", () => {
    const ranges = chooseRanges(used("9.0.0.0/16", "11.1.1.1/32", "44.0.0.0/8", "10.255.0.0/16"));
    expect([ranges.overlay, ranges.endpoints].map(formatPrefix)).to.deep.equal(["10.224.0.0/12", "10.253.240.0/20"]);
    expect(ranges.pool).to.equal("10.254.0.0-10.254.255.255");
    expect(ranges.reasons).to.have.length(3);
    expect(ranges.reasons[0]).to.equal(
      "containers will use 10.224.0.0/12, because 9.0.0.0/8 is used by a route to 9.0.0.0/16",
    );
    const network = parseOverlayNetworkText(renderOverlayNetwork(ranges) ?? "", "it");
    expect(network.overlays.map(({ name }) => name)).to.deep.equal(["dcos", "dcos6"]);
  });

  it("falls back to smaller ranges, and fails if none is free", () => {
    const usedRanges = ["9.0.0.0/8", "10.0.0.0/8", "100.64.0.0/10", "172.16.0.0/13", "172.24.0.0/14", "172.28.0.0/15"];
    expect(formatPrefix(chooseRanges(used(...usedRanges)).overlay)).to.equal("172.31.0.0/16");
    expect(() => chooseRanges(used(...usedRanges, "172.30.0.0/15"))).to.throw("cover all private ranges");
  });
});

describe("the ranges of init --private-ranges", () => {
  function choosePrivate(...used: string[]): string {
    const { overlay, pool, endpoints } = chooseRanges(
      used.map((by) => ({ prefix: parsePrefix(by), by })),
      true,
    );
    return `${formatPrefix(overlay)} ${pool} ${formatPrefix(endpoints)}`;
  }

  it("replace every public default", () => {
    expect(choosePrivate()).to.equal("10.240.0.0/12 10.239.0.0-10.239.255.255 10.238.240.0/20");
  });

  it("are announced without claiming the networks that are created later", () => {
    expect(chooseRanges([], true).reasons).to.deep.equal([
      "containers will use 10.240.0.0/12 on the default network",
      "virtual IPs will use 10.239.0.0/16",
      "tunnel endpoints will use 10.238.240.0/20",
    ]);
  });

  it("avoid the host's routes and Podman's networks", () => {
    expect(choosePrivate("10.128.0.0/9", "10.96.0.0/11")).to.equal(
      "10.64.0.0/12 10.87.0.0-10.87.255.255 10.86.240.0/20",
    );
  });

  it("never fall back to Docker's pools", () => {
    expect(() => choosePrivate("10.0.0.0/8", "100.64.0.0/10")).to.throw("cover all private ranges");
  });
});
