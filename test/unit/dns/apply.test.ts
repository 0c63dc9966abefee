import { expect } from "chai";
import { DnsReconciler } from "../../../dns/apply.ts";
import { NOTRACK_TABLE } from "../../../dns/notrack.ts";
import { parseIp } from "../../../lib/address.ts";
import { openFake } from "../../fake-kernel/kernel.ts";
import { dnsReconcilerSuite } from "../../support/dns/dns-reconciler-suite.ts";

const ADDRESSES = ["198.51.100.1", "fd01:d::c633:6401"].map(parseIp);

describe("DNS reconciliation on the fake kernel", () => {
  dnsReconcilerSuite(() => ({ kernel: openFake(), close: () => {} }));
});

describe("DNS reconciliation with kernel limitations and failures", () => {
  const parts = { device: "spartan", addresses: ADDRESSES, untracked: ADDRESSES, port: 53 };

  for (const [dummy, kind] of [
    [true, "dummy"],
    [false, "bridge"],
  ] as const) {
    it(`creates a ${kind} link if the kernel ${dummy ? "has" : "lacks"} dummy devices`, () => {
      const kernel = openFake({ dummy });
      const reconciler = new DnsReconciler({ kernel, ...parts });
      reconciler.pass();
      expect([reconciler.kind, kernel.link("spartan")?.kind]).to.deep.equal([kind, kind]);
    });
  }

  for (const point of ["link.add", "address.add", "nftables"] as const) {
    it(`completes the other steps if ${point} fails, then throws and retries in the next pass`, () => {
      const kernel = openFake();
      const reconciler = new DnsReconciler({ kernel, ...parts });
      kernel.failNext("EPERM", point);
      expect(() => reconciler.pass()).to.throw("EPERM");
      const isLater = point !== "nftables";
      expect(kernel.nftables.table("inet", NOTRACK_TABLE) !== undefined).to.equal(isLater);
      reconciler.pass();
      expect(kernel.addresses("spartan").filter(({ scope }) => scope === "global")).to.have.length(2);
      expect(kernel.nftables.table("inet", NOTRACK_TABLE)).to.include("notrack");
      expect(reconciler.pass()).to.deep.equal([]);
    });
  }
});
