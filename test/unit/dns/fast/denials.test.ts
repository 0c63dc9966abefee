import { expect } from "chai";
import * as fc from "fast-check";
import { Denials } from "../../../../dns/fast/denials.ts";
import { Responder } from "../../../../dns/fast/responder.ts";
import { SharedTable } from "../../../../dns/fast/table.ts";
import { withoutWildcards } from "../../../../dns/mesos/zone.ts";
import { addressData } from "../../../../dns/record.ts";
import { respond } from "../../../../dns/respond.ts";
import { createDcosZone, type Zone } from "../../../../dns/zone.ts";
import { Zones } from "../../../../dns/zones.ts";
import { decoded, queryBytes } from "../../../support/dns/messages.ts";

function zoneWith(name: string, mname: string, rname: string): Zone {
  const zone = createDcosZone(name);
  return { ...zone, soa: { ...zone.soa, mname, rname } };
}

/** The SOA records point to the question, to a parent of the apex, and into themselves. */
const ZONES = [
  zoneWith("test", "ns.test", "root.ns.test"),
  zoneWith("a.test", "b.test", "a.test"),
  zoneWith("b.a.test", "ns.example.org", "root.example.org"),
  createDcosZone("spartan"),
];
const ALL = Number.POSITIVE_INFINITY;

function setUp() {
  const zones = new Zones(ZONES);
  const table = new SharedTable(1 << 20);
  const denials = new Denials(table, zones);
  const responder = new Responder(table.memory, false);
  const output = new Uint8Array(2048);
  const fast = (message: Uint8Array): Uint8Array | undefined => {
    const length = responder.respond(message, 0, message.length, output, 0);
    return length === 0 ? undefined : output.slice(0, length);
  };
  denials.publish(ALL);
  for (const zone of ZONES) denials.enable(zone);
  return {
    zones,
    table,
    denials,
    fast,
    isDenied: (name: string) => fast(queryBytes(name, "A")) !== undefined,
    put: (origin: string, ...names: string[]) =>
      zones.put(
        origin,
        names.map((name) => ({ name, ttl: 5, data: addressData("9.0.0.1") })),
      ),
  };
}

describe("denials on the fast path", () => {
  it("have the same bytes as those of the main thread while names come and go", async () => {
    const label = fc.constantFrom("a", "b", "ns", "root", "*", "x".repeat(63));
    const name = fc
      .tuple(fc.array(label, { maxLength: 3 }), fc.constantFrom("test", "a.test", "spartan", "org"))
      .map(([labels, domain]) => [...labels, domain].join("."));
    const query = fc.record({
      name,
      type: fc.constantFrom("A", "AAAA", "SRV", "SOA", "ANY", "AXFR"),
      edns: fc.constantFrom(undefined, 512, 4096),
      isUpper: fc.boolean(),
    });
    const step = fc.record({
      origin: fc.constantFrom("1", "2", "3"),
      names: fc.array(name, { maxLength: 4 }),
      limit: fc.constantFrom(1, 3, ALL, ALL),
      queries: fc.array(query, { minLength: 5 }),
    });
    let denied = 0;
    const property = fc.property(fc.array(step, { minLength: 3 }), (steps) => {
      const { zones, denials, fast, put } = setUp();
      for (const { origin, names, limit, queries } of steps) {
        put(origin, ...names);
        denials.publish(limit);
        for (const each of [...queries, ...names.map((added) => ({ ...queries[0], name: added }))]) {
          const message = queryBytes(
            each.isUpper ? each.name.toUpperCase() : each.name,
            each.type ?? "A",
            7,
            each.edns,
          );
          const reply = fast(message);
          if (reply === undefined) continue;
          const outcome = respond(message, "udp", { zones, aliases: [], recursion: false, rewrite: withoutWildcards });
          expect(reply.toHex(), each.name).to.equal(outcome.outcome === "reply" && outcome.message.toHex());
          denied++;
        }
      }
    });
    await fc.assert(property);
    expect(denied).to.be.greaterThan(200);
  });

  it("end when a name or a name below it appears, and return when it disappears", () => {
    const { denials, isDenied, put } = setUp();
    const listDenied = () => ["db.shop.test", "shop.test", "other.test"].filter(isDenied);
    expect(listDenied()).to.have.length(3);
    put("task", "db.shop.test");
    expect([denials.publish(1), listDenied()]).to.deep.equal([false, []]);
    expect([denials.publish(ALL), listDenied()]).to.deep.equal([true, ["other.test"]]);
    put("task");
    denials.publish(ALL);
    expect(listDenied()).to.have.length(3);
  });

  it("need no memory, however many names are missing", () => {
    const { table, isDenied } = setUp();
    const before = [table.size, table.bytesUsed];
    const names = Array.from({ length: 5000 }, (_, index) => `missing-${index}.test`);
    expect(names.filter(isDenied)).to.have.length(names.length);
    expect([table.size, table.bytesUsed]).to.deep.equal(before);
  });

  it("follow a zone that is prepared, opened and closed within another", () => {
    const { zones, denials, fast } = setUp();
    const inner = createDcosZone("new.test");
    const findDenyingZone = (): string | undefined => {
      denials.publish(ALL);
      const reply = fast(queryBytes("x.new.test", "A"));
      return reply && decoded(reply).authorities?.[0]?.name;
    };
    zones.prepare(inner);
    expect(findDenyingZone()).to.equal(undefined);
    zones.open(inner);
    expect(findDenyingZone()).to.equal(undefined);
    denials.enable(inner);
    expect(findDenyingZone()).to.equal("new.test");
    zones.close(inner.name);
    expect(findDenyingZone()).to.equal("test");
  });

  it("leave out a domain until its last reservation ends", () => {
    const { denials, isDenied } = setUp();
    const listDenied = () => ["shop.test", "db.shop.test", "myshop.test"].filter(isDenied);
    denials.reserve(["shop.test", "shop.test"], []);
    denials.reserve([], ["shop.test"]);
    expect(listDenied()).to.deep.equal(["myshop.test"]);
    denials.reserve([], ["shop.test"]);
    expect(listDenied()).to.have.length(3);
  });
});
