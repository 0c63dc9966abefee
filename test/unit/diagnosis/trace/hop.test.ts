import { expect } from "chai";
import { formatHops, type Hop, summarizeHops } from "../../../../diagnosis/trace/hop.ts";

const ROUTE: Hop = { hop: "route", ok: true, text: "exists" };
const CONNECT: Hop = { hop: "connect", ok: true, text: "accepted", verified: true };
const verdict = (hops: Hop[], ...missing: string[]) => formatHops(summarizeHops(hops, missing)).slice(hops.length);

describe("the verdict of a trace", () => {
  it("is ok only if traffic worked and no evidence is missing", () => {
    expect(verdict([ROUTE, CONNECT])).to.deep.equal(["all hops are ok"]);
    expect(verdict([ROUTE])).to.deep.equal(["no hop failed, but no traffic was seen to reach the destination"]);
    expect(verdict([CONNECT], "n2")).to.deep.equal([
      "missing evidence: n2",
      "the probes succeeded, but the trace is incomplete",
    ]);
  });

  it("names the first warning, unless a hop is broken", () => {
    const warning: Hop = { hop: "connect", ok: true, warning: true, text: "refused" };
    expect(verdict([CONNECT, warning])).to.deep.equal(["first warning: connect: refused"]);
    expect(verdict([warning, { ...ROUTE, ok: false }])).to.deep.equal(["first broken hop: route: exists"]);
  });

  it("is not verified if any hop failed", () => {
    expect(summarizeHops([CONNECT, { ...ROUTE, ok: false }], []).verified).to.equal(false);
  });
});
