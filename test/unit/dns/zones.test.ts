import { expect } from "chai";
import * as fc from "fast-check";
import { addressData, type DnsRecord, formatRecordData, isSendable } from "../../../dns/record.ts";
import { createDcosZone } from "../../../dns/zone.ts";
import { Zones } from "../../../dns/zones.ts";
import { formatIp, parseIp } from "../../../lib/address.ts";

const record = (name: string, number: number): DnsRecord => ({
  name: `${name}.zk`,
  ttl: 5,
  data: { type: "A", address: `10.0.0.${number}` },
});
const ZONE = [createDcosZone("zk")];

function contentOf(zones: Zones): string[] {
  return [...zones.records()].map(({ name, data }) => `${name} ${formatRecordData(data)}`).sort();
}

describe("the zones", () => {
  const name = fc.constantFrom("a", "b.a", "c.b.a", "d");
  const records = fc.array(fc.tuple(name, fc.integer({ min: 0, max: 12 })), { maxLength: 12 });
  const step = fc.tuple(fc.constantFrom("one", "two", "three"), records);

  it("contain exactly the latest records of each origin", async () => {
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 12 }), (steps) => {
        const zones = new Zones(ZONE);
        const last = new Map<string, readonly DnsRecord[]>();
        for (const [origin, list] of steps) {
          const generated = list.map(([owner, number]) => record(owner, number));
          zones.put(origin, generated);
          last.set(origin, generated);
        }
        const fresh = new Zones(ZONE);
        for (const [origin, generated] of last) fresh.put(origin, generated);
        expect(contentOf(zones)).to.deep.equal(contentOf(fresh));
        expect(zones.counts()).to.deep.equal(fresh.counts());
        for (const each of ["a.zk", "b.a.zk", "c.b.a.zk", "d.zk", "b.zk", "zk"])
          expect(zones.exists(each)).to.equal(fresh.exists(each));
      }),
    );
  });

  it("round-trip every record type and free all memory on removal", async () => {
    const [u16, u32] = [fc.nat(0xffff), fc.integer({ min: 0, max: 2 ** 32 - 1 })];
    const target = fc.oneof(fc.constantFrom("", "a.zk", "\\046.example"), fc.domain());
    const data = fc.oneof(
      fc.oneof(fc.ipV4(), fc.ipV6()).map((text) => addressData(formatIp(parseIp(text)))),
      fc.record({ type: fc.constant("SRV"), priority: u16, weight: u16, port: u16, target }),
      fc.record({ type: fc.constantFrom("CNAME", "NS", "PTR"), target }),
      fc.record({
        type: fc.constant("SOA"),
        mname: target,
        rname: target,
        serial: u32,
        refresh: u32,
        retry: u32,
        expire: u32,
        minimum: u32,
      }),
    );
    const any = fc.record({ name: fc.constantFrom("a.zk", "c.b.a.zk"), ttl: fc.constant(2 ** 32 - 1), data });
    const origin = fc.constantFrom("", "one", "größer".repeat(500));
    const textsOf = (all: DnsRecord[]) =>
      all.map(({ name, ttl, data }) => `${name} ${ttl} ${data.type} ${formatRecordData(data)}`).sort();
    await fc.assert(
      fc.property(fc.array(fc.tuple(origin, fc.array(any, { maxLength: 60, size: "max" }))), (steps) => {
        const zones = new Zones(ZONE);
        const [empty, apex] = [zones.bytes, [...zones.records()]];
        const last = new Map();
        for (const [key, list] of steps) {
          zones.put(key, list);
          last.set(key, list.filter(isSendable));
          const wanted = new Set(textsOf([apex, ...last.values()].flat()));
          expect(textsOf([...zones.records()])).to.deep.equal([...wanted]);
        }
        for (const key of [...zones.origins()]) if (last.has(key)) zones.put(key, []);
        zones.settle().toArray();
        expect(zones.bytes).to.equal(empty);
      }),
      { numRuns: 40 },
    );
  });

  it("list each unchanged record once during concurrent updates", () => {
    const zones = new Zones(ZONE);
    for (let index = 0; index < 300; index++) zones.put(`old${index}`, [record(`old${index}`, 1)]);
    const seen = [];
    for (const { name } of zones.records()) {
      if (!name.startsWith("old")) continue;
      seen.push(name);
      for (const more of "abcdefgh") zones.put(`${more}${name}`, [record(`${more}${name}`, 1)]);
      zones.put(`a${name}`, []);
      zones.settle().toArray();
    }
    expect([seen.length, new Set(seen).size]).to.deep.equal([300, 300]);
  });

  it("count names and records by zone, aggregate small zones and use under 100 bytes per record", () => {
    const zones = new Zones(ZONE);
    for (let index = 0; index < 5000; index++) zones.put(`task/${index}`, [record(`app-${index}`, 1)]);
    for (const last of [1, 2, 3])
      zones.open({ ...createDcosZone(`${last}.0.0.10.in-addr.arpa`), countedAs: "in-addr.arpa" });
    expect(Object.fromEntries(zones.counts())).to.deep.equal({
      zk: { names: 5001, records: 5002 },
      "in-addr.arpa": { names: 3, records: 6 },
    });
    expect(zones.bytes / 5000).to.be.below(100);
  });

  it("report only changed names", () => {
    const zones = new Zones(ZONE);
    zones.put("one", [record("a", 1), record("d", 1)]);
    zones.settle();
    zones.put("two", [record("a", 1)]);
    expect([...zones.settle()]).to.deep.equal([]);
    zones.put("one", [record("d", 2)]);
    expect([...zones.settle()]).to.deep.equal(["d.zk"]);
    zones.put("two", []);
    expect([...zones.settle()]).to.deep.equal(["a.zk"]);
  });

  it("answer for a prepared zone only once it is opened", () => {
    const zones = new Zones(ZONE);
    const mesos = createDcosZone("mesos");
    zones.prepare(mesos);
    expect(zones.put("one", [{ ...record("a", 1), name: "a.mesos" }])).to.equal(0);
    expect([zones.zoneOf("b.mesos"), zones.exists("a.mesos")]).to.deep.equal([undefined, true]);
    zones.open(mesos);
    expect(zones.zoneOf("b.mesos")).to.equal(mesos);
  });

  it("skip records that are invalid or outside all zones", () => {
    const zones = new Zones(ZONE);
    const bad = [record("a", 1), { ...record("a", 1), name: "a.example" }, record("x".repeat(64), 1)];
    expect(zones.put("one", bad)).to.equal(2);
    expect(zones.get("a.zk")?.sets.length).to.equal(1);
  });

  it("never mutate data returned by an earlier lookup", () => {
    const zones = new Zones(ZONE);
    zones.put("one", [record("a", 1)]);
    const before = zones.get("a.zk");
    zones.put("one", [record("a", 2)]);
    expect(before?.sets[0]?.records.map(({ data }) => formatRecordData(data))).to.deep.equal(["10.0.0.1"]);
  });
});
