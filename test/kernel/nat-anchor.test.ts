import { expect } from "chai";
import { openNatAnchor } from "../../kernel/packet-path/nat-anchor.ts";
import { NamespaceLab } from "../support/kernel/namespace-lab.ts";
import { hasProtectedTables } from "../support/kernel/release.ts";
import { Ruleset } from "../support/kernel/ruleset.ts";
import { needsRoot, skipBecause } from "../support/needs-root.ts";
import { getTraffic } from "../support/policy/traffic.ts";

const REDIRECT = `table inet published {
  chain output { type nat hook output priority -100; tcp dport 8080 redirect to :80; }
}`;

describe("the NAT anchor", () => {
  let lab: NamespaceLab;
  before(needsRoot);
  beforeEach(() => {
    lab = new NamespaceLab();
  });
  afterEach(() => lab?.close());

  function setUp(test: Mocha.Context) {
    const { kernel } = lab.open("host");
    kernel.apply([{ do: "link.set", dev: "lo", set: { up: true } }]);
    const ruleset = new Ruleset(kernel);
    ruleset.load(REDIRECT);
    if (!hasProtectedTables()) skipBecause(test, "the anchor accompanies protected tables, which need Linux 6.9");
    const release = openNatAnchor(kernel);
    return { kernel, ruleset, release };
  }

  for (const address of ["127.0.0.1", "::1"]) {
    it(`keeps a connection to ${address} translated after a flush, until it is released`, async function () {
      const { kernel, ruleset, release } = setUp(this);
      const host = { kernel, addresses: [address] };
      const open = await getTraffic(lab).converse("tcp", host, { kernel, address, port: 80 }, { address, port: 8080 });
      ruleset.load("flush ruleset");
      for (const end of ["server", "client"] as const) expect(await open.carries(end, true), end).to.equal(true);
      release();
      expect(lab.run("host", "nft list tables")).to.equal("");
      expect(await open.carries("client", false)).to.equal(false);
    });
  }

  it("has a name that nft can list", function () {
    const { release } = setUp(this);
    expect(lab.run("host", "nft list tables")).to.match(/^table inet dcos_nat_anchor$/m);
    expect(lab.run("host", "nft list table inet dcos_nat_anchor")).to.include("hook input");
    release();
  });

  it("does not keep a ruleset with a table named dcos_nat from loading", function () {
    const { ruleset, release } = setUp(this);
    ruleset.load("flush ruleset\ntable inet dcos_nat  {\n flags owner\n chain tracking { ct status dnat; }\n}");
    release();
    expect(lab.run("host", "nft list tables")).to.equal("");
  });
});
