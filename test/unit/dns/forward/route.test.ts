import { expect } from "chai";
import * as fc from "fast-check";
import { Routes, rejectSelfForwarding } from "../../../../dns/forward/route.ts";
import { isUnder } from "../../../../dns/name.ts";
import { endpoint } from "../../../support/dns/upstream.ts";

const name = fc.array(fc.constantFrom("a", "b", "corp"), { maxLength: 4 }).map((labels) => labels.join("."));

describe("forward zone routing", () => {
  it("selects the longest matching zone regardless of order", async () => {
    const property = fc.property(fc.uniqueArray(name, { maxLength: 40 }), name, (zones, queriedName) => {
      const routes = new Routes(zones.map((zone) => ({ zone, upstreams: [endpoint("192.0.2.1")] })));
      const over = zones.filter((zone) => isUnder(queriedName, zone));
      const longest = over.reduce<string | undefined>(
        (a, b) => (a === undefined || b.length > a.length ? b : a),
        undefined,
      );
      expect(routes.routeOf(queriedName)?.zone).to.equal(longest);
    });
    await fc.assert(property);
  });

  it("does not forward names in a zone without upstreams", () => {
    const routes = new Routes([
      { zone: "", upstreams: [endpoint("192.0.2.1")] },
      { zone: "internal", upstreams: [] },
    ]);
    expect(routes.routeOf("x.internal")).to.equal(undefined);
    expect(routes.routeOf("x.example")?.zone).to.equal("");
  });

  it("rejects the server's own endpoints as upstreams", () => {
    const own = [endpoint("198.51.100.1"), endpoint("fd01::1")];
    expect(() => rejectSelfForwarding([{ zone: "", upstreams: [endpoint("198.51.100.1")] }], own)).to.throw(
      /198.51.100.1:53/,
    );
    expect(() => rejectSelfForwarding([{ zone: "a", upstreams: [endpoint("fd01::1")] }], own)).to.throw(
      /\[fd01::1\]:53/,
    );
    rejectSelfForwarding([{ zone: "", upstreams: [endpoint("198.51.100.1", 5353)] }], own);
  });

  it("limits the number of upstreams per zone", () => {
    const upstreams = Array.from({ length: 17 }, (_, index) => endpoint(`192.0.2.${index}`));
    expect(() => new Routes([{ zone: "a", upstreams }])).to.throw(/17 upstreams/);
  });
});
