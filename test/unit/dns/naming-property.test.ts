import { expect } from "chai";
import * as fc from "fast-check";
import { answer } from "../../../dns/answer.ts";
import { RCODE, TYPE } from "../../../dns/codes.ts";
import { isUnder, parentName } from "../../../dns/name.ts";
import { buildDomainAliases, generateRecords, LOCAL_ZONES, type Subject } from "../../../dns/naming.ts";
import { recordType } from "../../../dns/record.ts";
import type { Reply } from "../../../dns/reply.ts";
import { createDcosZone } from "../../../dns/zone.ts";
import { Zones } from "../../../dns/zones.ts";
import { taskWith } from "../../support/dns/messages.ts";

const ALIASES = "x.thisdcos.directory";
const word = fc.oneof(
  fc.string({ maxLength: 70 }),
  fc.string({ unit: fc.constantFrom("a", "B", "1", "-", "_", ".", "/", "é"), maxLength: 70 }),
  fc.constantFrom("web", "db", "marathon"),
);
const address = fc.oneof(
  fc.tuple(fc.nat(3), fc.nat(255)).map(([a, b]) => `9.0.${a}.${b}`),
  fc.nat(0xfffe).map((number) => `fd01:b::${(number + 1).toString(16)}`),
);
const addresses = fc.uniqueArray(address, { maxLength: 4 });
const port = fc.record({
  protocol: fc.constantFrom("tcp" as const, "udp" as const),
  container: fc.integer({ min: 1, max: 65_535 }),
  vips: fc.constant([]),
});
const named = fc.tuple(port, fc.option(word), fc.option(fc.integer({ min: 1, max: 65_535 })));
const ports = fc.array(
  named.map(([each, name, host]) => ({ ...each, ...(name !== null && { name }), ...(host !== null && { host }) })),
  { maxLength: 3 },
);
const task = fc.record({
  id: word,
  name: word,
  framework: fc.record({ id: fc.constant("F1"), name: word }),
  addresses: addresses.map((list) => list.map((each) => ({ address: each }))),
  mode: fc.constantFrom("host" as const, "bridge" as const, "container" as const),
  state: fc.constantFrom("running" as const, "running" as const, "terminal" as const),
  ports,
});
const custom = fc.constantFrom("a", "b", "c.a").map((label) => `${label}.${ALIASES}`);
const subject: fc.Arbitrary<Subject> = fc.oneof(
  fc.constant<Subject>({ kind: "fixed" }),
  fc
    .record({ masters: addresses, leader: addresses, node: addresses, publicNode: addresses })
    .map((cluster) => ({ kind: "cluster", cluster }) as const),
  fc.record({ name: word, addresses }).map((node) => ({ kind: "node", node }) as const),
  task.map((changes) => ({ kind: "task", task: taskWith(changes) }) as const),
  fc.record({ label: word, framework: word, addresses }).map((vip) => ({ kind: "vip", vip }) as const),
  fc.tuple(custom, custom).map(([name, target]) => ({ kind: "custom", alias: { name, target } }) as const),
);
/** The known types, one unknown type and the highest non-meta type. */
const TYPES = [...Object.values(TYPE).filter((type) => type < TYPE.OPT || type === TYPE.ANY), 65, 257, 0xfeff];

function namesWithAncestors(zones: Zones): Set<string> {
  const apexes = new Set(zones.zones().map(({ name }) => name));
  const all = new Set<string>();
  for (const { name } of zones) {
    for (let each = name; !all.has(each); each = parentName(each)) {
      all.add(each);
      if (apexes.has(each)) break;
    }
  }
  return all;
}

function resolve(zones: Zones, name: string, type: number, overUdp: boolean): Reply {
  const query = { id: 0, flags: 0, name, type, question: new Uint8Array(0), edns: undefined };
  const reply = answer(query, zones, { aliases: buildDomainAliases(), overUdp });
  if (reply === undefined) throw new Error(`${name} is nowhere`);
  return reply;
}

/** A response must contain either only records of the requested type or only the zone's SOA. */
function checkExists(zones: Zones, name: string, type: number, overUdp: boolean): void {
  const label = `${name} ${type}`;
  const { rcode, authoritative, answers, authority } = resolve(zones, name, type, overUdp);
  const [first] = answers;
  // Custom aliases may loop or point to nonexistent names.
  if (isUnder(name, ALIASES) && (first?.data.type === "CNAME" || rcode === RCODE.SERVFAIL)) return;
  expect([rcode, authoritative], label).to.deep.equal([RCODE.NOERROR, true]);
  for (const { data } of answers) expect([recordType(data), TYPE.ANY], label).to.include(type);
  const soas = authority.map(({ name: owner, ttl, data }) => `${owner} ${ttl} ${data.type}`);
  expect(soas, label).to.deep.equal(first === undefined ? [`${zones.zoneOf(name)?.name} 1 SOA`] : []);
}

describe("generated names and their ancestors", () => {
  it("return either records or NODATA with an SOA for every type", async () => {
    await fc.assert(
      fc.property(fc.array(subject, { minLength: 1, maxLength: 8 }), fc.boolean(), (subjects, overUdp) => {
        const zones = new Zones([...LOCAL_ZONES, "9.in-addr.arpa", "ip6.arpa"].map(createDcosZone));
        for (const [index, each] of subjects.entries()) zones.put(String(index), generateRecords(each));
        for (const name of namesWithAncestors(zones)) {
          for (const type of TYPES) checkExists(zones, name, type, overUdp);
        }
      }),
      { numRuns: 60 },
    );
  });
});
