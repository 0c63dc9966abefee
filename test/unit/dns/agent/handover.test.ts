import { expect } from "chai";
import { readHandover, writeHandover } from "../../../../dns/agent/handover.ts";
import type { Handover } from "../../../../dns/agent-dns.ts";
import { generateRecords } from "../../../../dns/naming.ts";
import { Zones } from "../../../../dns/zones.ts";
import { parseIp } from "../../../../lib/address.ts";
import { localZones, taskWith } from "../../../support/dns.ts";

const upstream = { ip: parseIp("fd00::53"), port: 5353 };

/** Returns all records sorted by name, preserving their order within a name. */
function contentOf(zones: Zones) {
  return [...zones]
    .sort((a, b) => a.name.localeCompare(b.name))
    .flatMap(({ data: { zone, sets } }) =>
      sets.flatMap(({ records }) => records.map(({ name, ttl, data }) => ({ zone: zone.name, name, ttl, data }))),
    );
}

describe("DNS handover", () => {
  it("preserves records and configuration regardless of chunk boundaries", async () => {
    const zones = localZones();
    for (let index = 0; index < 300; index++) {
      zones.put(
        `task/${index}`,
        generateRecords({ kind: "task", task: taskWith({ id: `t.${index}`, name: `t-${index}` }) }),
      );
    }
    const handover: Handover = {
      zones: zones.zones(),
      aliases: [{ from: "thisdcos.global", to: "thisdcos.directory" }],
      listen: [{ ip: parseIp("198.51.100.1"), port: 53 }, upstream],
      forwardZones: [{ zone: "", upstreams: [upstream] }],
      cacheBytes: 1000,
      workers: 2,
    };
    let text = "";
    await writeHandover(handover, zones, async (part) => {
      text += part;
    });
    async function* pieces() {
      const bytes = new TextEncoder().encode(text);
      for (let at = 0; at < bytes.length; at += 1000) yield bytes.slice(at, at + 1000);
    }
    const read = await readHandover(pieces());
    expect(read.handover).to.deep.equal(handover);
    const copy = new Zones(read.handover.zones);
    copy.put("handed over", read.records);
    expect(contentOf(copy)).to.deep.equal(contentOf(zones));
  });

  it("rejects empty input", async () => {
    const failed = await readHandover((async function* () {})()).catch(String);
    expect(failed).to.include("the DNS handover is empty");
  });
});
