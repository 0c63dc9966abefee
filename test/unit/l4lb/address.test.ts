import { expect } from "chai";
import type { VipPool } from "../../../cluster/networks/vip-pools.ts";
import { computePreferredAddress, nextAddress, poolHas, poolSize } from "../../../l4lb/address.ts";
import { lookup2 } from "../../../l4lb/hash.ts";
import { formatIp, parseIp } from "../../../lib/address.ts";
import vectors from "../../golden/vip-hash-vectors.json";

const pool = (min: string, max: string): VipPool => ({ min: parseIp(min), max: parseIp(max) });
const POOL = pool("11.0.0.0", "11.0.0.254");

describe("firstAddress", () => {
  it("matches the address that DC/OS tries first", () => {
    expect(lookup2("foo.bar")).to.equal(1_166_686_807);
    expect(lookup2("")).to.equal(147_926_629);
    expect(formatIp(computePreferredAddress("foo.bar", POOL))).to.equal("11.0.0.37");
    const whole = pool("11.0.0.0", "11.255.255.255");
    expect(formatIp(computePreferredAddress("app.marathon", whole))).to.equal("11.171.172.79");
    const v6 = pool("fd01:c::", "fd01:c::ffff:ffff:ffff:ffff");
    expect(formatIp(computePreferredAddress("qux.ipv6", v6))).to.equal("fd01:c::6d6d:9c64:fd19:f251");
  });

  it("matches the vectors computed with Erlang's hash function", () => {
    expect(vectors).not.to.deep.equal([]);
    for (const vector of vectors) {
      const at = (min: string, max: string) => formatIp(computePreferredAddress(vector.name, pool(min, max)));
      expect({
        name: vector.name,
        phash2_full: lookup2(vector.name),
        upstream_test_pool: at("11.0.0.0", "11.0.0.254"),
        app_default_pool: at("11.0.0.0", "11.255.255.254"),
        dcos_default_pool: at("11.0.0.0", "11.255.255.255"),
        v6_default_pool: at("fd01:c::", "fd01:c::ffff:ffff:ffff:ffff"),
      }).to.deep.equal(vector);
    }
  });

  it("returns the only address in a single-address pool", () => {
    expect(formatIp(computePreferredAddress("foo.bar", pool("11.0.0.7", "11.0.0.7")))).to.equal("11.0.0.7");
  });
});

describe("virtual IP pool", () => {
  it("wraps around after the last address", () => {
    expect(formatIp(nextAddress(POOL.max, POOL))).to.equal("11.0.0.0");
    expect(formatIp(nextAddress(POOL.min, POOL))).to.equal("11.0.0.1");
  });

  it("includes both bounds and the addresses between them", () => {
    expect(poolSize(POOL)).to.equal(255n);
    const inside = ["11.0.0.0", "11.0.0.254", "11.0.0.255", "10.255.255.255", "::"].map((ip) =>
      poolHas(POOL, parseIp(ip)),
    );
    expect(inside).to.deep.equal([true, true, false, false, false]);
  });

  it("excludes an address of the other family that has the same numeric value", () => {
    expect(poolHas(POOL, parseIp("::b00:1"))).to.equal(false);
    expect(poolHas(pool("::b00:0", "::b00:fe"), parseIp("11.0.0.1"))).to.equal(false);
  });
});
