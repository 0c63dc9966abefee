import { expect } from "chai";
import { parseVipSettings, vipRanges } from "../../../../cluster/networks/vip-pools.ts";
import { formatIp, formatPrefix } from "../../../../lib/address.ts";
import { readConfig } from "../../../support/agent/settings.ts";

function settings(given: Readonly<Record<string, string>>) {
  const { config } = readConfig({ text: JSON.stringify(given), file: "test", env: {} });
  return parseVipSettings(config);
}

describe("vipSettings", () => {
  it("defaults to private pools", () => {
    const { pools, drainMs } = settings({});
    const ends = [pools[4], pools[6]].map((pool) => pool && `${formatIp(pool.min)}-${formatIp(pool.max)}`);
    expect(ends).to.deep.equal(["10.239.0.0-10.239.255.255", "fd01:c::-fd01:c::ffff:ffff:ffff:ffff"]);
    expect(drainMs).to.equal(300_000);
  });

  it("allows an address family to be disabled", () => {
    const { pools } = settings({ l4lb_pool6: "" });
    expect([pools[4] === undefined, pools[6]]).to.deep.equal([false, undefined]);
  });

  it("provides the prefixes that cover the pools", () => {
    const ranges = (given: Readonly<Record<string, string>>) => vipRanges(settings(given)).map(formatPrefix);
    expect(ranges({})).to.deep.equal(["10.239.0.0/16", "fd01:c::/64"]);
    const odd = { l4lb_pool: "10.64.0.0-10.64.1.127", l4lb_pool6: "" };
    expect(ranges(odd)).to.deep.equal(["10.64.0.0/24", "10.64.1.0/25"]);
  });

  for (const pool of ["11.0.0.0", "11.0.0.9-11.0.0.1", "fd01::1-fd01::2", "11.0.0.0-11.0.0.1-11.0.0.2", "a-b"]) {
    it(`rejects the pool ${pool}`, () => {
      expect(() => settings({ l4lb_pool: pool })).to.throw(/l4lb_pool.*not a range of IPv4 addresses/);
    });
  }
});
