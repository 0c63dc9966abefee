import { expect } from "chai";
import { parseHandover } from "../../../../dns/agent/handover.ts";
import { createDcosZone } from "../../../../dns/zone.ts";
import { SERVER_SETTINGS } from "../../../support/dns/dns-service.ts";

const { failover, logLevel } = SERVER_SETTINGS;
const SERVER = {
  aliases: [{ from: "thisdcos.global", to: "thisdcos.directory" }],
  listen: ["198.51.100.1:53"],
  forwardZones: [{ zone: "", upstreams: ["[fd00::53]:5353"] }],
  cacheBytes: 1000,
  workers: 2,
};
const ZONE = createDcosZone("spartan");
const RECORD = { name: "ready.spartan", ttl: 5, data: { type: "A", address: "127.0.0.1" } };

const parse = (...lines: object[]) =>
  parseHandover(lines.map((line) => `${JSON.stringify(line)}\n`).join(""), { failover, logLevel });

describe("the DNS handover of an earlier release", () => {
  it("becomes the records, zones and settings of a DNS process", () => {
    const { updates, isComplete } = parse({ ...SERVER, zones: [ZONE] }, RECORD);
    expect(isComplete).to.equal(true);
    expect(updates).to.deep.equal([
      { table: "records", key: "handover", entry: [RECORD] },
      { table: "zones", key: "spartan", entry: ZONE },
      { table: "settings", key: "", entry: { ...SERVER, failover, logLevel, node: "", shortNames: undefined } },
    ]);
  });

  it("includes the containers and short names of release 0.3.0", () => {
    const container = { endpointId: "e", namespacePath: "/run/docker/netns/1", network: "shop", addresses: [] };
    const facts = { endpoints: [{ key: "near" }], lostEndpoints: [{ key: "far" }] };
    const sandboxes = {
      self: "m1",
      closedOverlays: ["shop"],
      endpoints: [container],
      runtimeRoot: "/proc/8/root",
      facts,
    };
    const { updates, ...rest } = parse({ ...SERVER, zones: [], isPartial: true, sandboxes });
    expect(rest).to.deep.equal({ isComplete: false, runtimeRoot: "/proc/8/root" });
    expect(updates.slice(0, 3).map(({ table, key }) => `${table} ${key}`)).to.deep.equal([
      "containers e",
      "endpoints near",
      "endpoints far",
    ]);
    expect(updates.at(-1)?.entry).to.deep.include({
      node: "m1",
      shortNames: { closedOverlays: ["shop"], dockerSocket: "" },
    });
  });

  it("is rejected if it is empty", () => {
    expect(() => parse()).to.throw("the DNS handover is empty");
  });
});
