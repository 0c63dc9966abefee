import { expect } from "chai";
import * as fc from "fast-check";
import { TYPE } from "../../../dns/codes.ts";
import { Names } from "../../../dns/names.ts";
import { formatRecordData } from "../../../dns/record.ts";
import { reverseName } from "../../../dns/reverse.ts";
import { FactView } from "../../../facts/view.ts";
import { parsePrefix } from "../../../lib/address.ts";
import { nodeFact, sampleTask, taskFact } from "../../support/cluster/facts.ts";

const NODE_ZONE = "node.dcos.thisdcos.directory";

/** A fixture that applies node, task, virtual IP and range updates to one node's zones. */
class Reported {
  readonly view = new FactView();
  readonly names: Names;
  #version = 0;

  constructor(ranges: readonly string[] = [], forwarded: readonly string[] = []) {
    const nothing = { publicAddresses: [], custom: [], zones: [] };
    this.names = new Names({ node: "n0", ranges: ranges.map(parsePrefix), forwarded, ...nothing });
    this.names.begin(this.view.snapshot());
    this.view.subscribe((delta, snapshot) => this.names.change(delta, snapshot));
  }

  node(owner: string, addresses: readonly string[]): void {
    const fact = nodeFact(owner, {}, ++this.#version);
    this.view.apply([{ type: "put", fact: { ...fact, body: { ...fact.body, addresses } } }]);
  }

  gone(owner: string): void {
    this.view.apply([{ type: "owner", owner, liveness: "forgotten" }]);
  }

  task(number: number, address: string, name = `app-${number}`): void {
    const task = sampleTask({ id: `app.${number}`, name, addresses: [{ address }] });
    this.view.apply([{ type: "put", fact: taskFact(`t${number}`, task, ++this.#version) }]);
  }

  vip(number: number, address: string | undefined): void {
    const vip =
      address === undefined ? undefined : { label: `/v${number}`, framework: "marathon", addresses: [address] };
    this.names.vips([{ key: String(number), vip }]);
  }

  ranges(list: readonly string[]): void {
    this.names.ranges(list.map(parsePrefix));
    this.names.finishRanges();
  }

  /** Looks up an address's PTR records. Returns undefined if the query would be forwarded. */
  nameOf(address: string): readonly string[] | undefined {
    const { zones } = this.names;
    const name = reverseName(address);
    if (zones.zoneOf(name) === undefined) return undefined;
    const sets = zones.get(name)?.sets ?? [];
    return sets
      .filter(({ type }) => type === TYPE.PTR)
      .flatMap(({ records }) => records.map(({ data }) => formatRecordData(data)));
  }

  zones(): string[] {
    return this.names.zones
      .zones()
      .map(({ name, countedAs }) => `${name} ${countedAs ?? ""}`)
      .sort();
  }

  content(): string[] {
    const all = [...this.names.zones].flatMap(({ data }) => data.sets.flatMap(({ records }) => records));
    return all.map(({ name, data }) => `${name} ${data.type} ${formatRecordData(data)}`).sort();
  }
}

const containerName = (number: number) =>
  RegExp(`^app-${number}-\\w{5}-s0\\.marathon\\.containerip\\.dcos\\.thisdcos\\.directory\\.$`);

describe("reverse lookups", () => {
  it("of a replica lead back to that replica alone", () => {
    const reported = new Reported(["10.128.0.0/16"]);
    reported.task(1, "10.128.0.1");
    reported.task(2, "10.128.0.2", "app-1");
    const name = reported.nameOf("10.128.0.2")?.[0]?.slice(0, -1);
    const records = reported.content().filter((line) => line.startsWith(`${name} A `));
    expect(records.map((line) => line.split(" ")[2])).to.have.members(["10.128.0.2"]);
  });

  it("are answered only within the overlay and virtual IP ranges", () => {
    const reported = new Reported();
    reported.task(1, "10.128.3.4");
    reported.vip(1, "10.64.0.9");
    expect([reported.nameOf("10.128.3.4"), reported.nameOf("10.64.0.9")]).to.deep.equal([undefined, undefined]);
    reported.ranges(["10.128.0.0/9", "10.64.0.0/24"]);
    expect(String(reported.nameOf("10.128.3.4"))).to.match(containerName(1));
    expect(reported.nameOf("10.64.0.9")).to.deep.equal(["v1.marathon.l4lb.thisdcos.directory."]);
    expect([reported.nameOf("10.255.0.1"), reported.nameOf("10.64.1.0"), reported.nameOf("10.127.0.1")]).to.deep.equal([
      [],
      undefined,
      undefined,
    ]);
    reported.ranges([]);
    expect([reported.nameOf("10.128.3.4"), reported.nameOf("10.64.0.9")]).to.deep.equal([undefined, undefined]);
  });

  it("are the only records that a new range sends to the DNS process", () => {
    const reported = new Reported();
    const { zones } = reported.names;
    const sent: string[] = [];
    reported.task(1, "10.128.3.4");
    zones.observe((table, key) => {
      if (table === "records") sent.push(...(zones.recordsOf(key) ?? []).map(({ data }) => data.type));
    });
    reported.ranges(["10.128.0.0/16"]);
    expect(sent).to.have.members(["PTR", "SOA", "NS"]);
  });

  it("are forwarded until a new zone has the records of all tasks, which may change in between", () => {
    const reported = new Reported();
    const numbers = [1, 2, 3, 4, 5, 6];
    for (const number of numbers) reported.task(number, `10.128.0.${number}`);
    const steps = reported.names.ranges([parsePrefix("10.128.0.0/16")]);
    steps.next();
    steps.next();
    for (const number of [1, 2, 3]) reported.task(number, `10.128.1.${number}`);
    reported.gone("t4");
    reported.task(7, "10.128.0.7");
    expect(reported.nameOf("10.128.0.5")).to.equal(undefined);
    while (!steps.next().done);
    const fresh = new Reported(["10.128.0.0/16"]);
    for (const number of [1, 2, 3, 5, 6, 7]) fresh.task(number, `10.128.${number < 4 ? 1 : 0}.${number}`);
    expect(String(reported.nameOf("10.128.0.5"))).to.match(containerName(5));
    expect(reported.content()).to.deep.equal(fresh.content());
    for (const number of [...numbers, 7]) reported.gone(`t${number}`);
    expect(reported.content()).to.deep.equal(new Reported(["10.128.0.0/16"]).content());
  });

  it("return forward-confirmed node names for IPv4 and IPv6", () => {
    const reported = new Reported();
    reported.node("n1", ["172.16.5.1", "fd00::51"]);
    for (const address of ["172.16.5.1", "fd00::51"]) {
      expect(reported.nameOf(address)).to.deep.equal([`n1-example.${NODE_ZONE}.`]);
    }
    const addresses = reported.names.zones.get(`n1-example.${NODE_ZONE}`)?.sets.map(({ type }) => type);
    expect(addresses).to.deep.equal([TYPE.A, TYPE.AAAA]);
    reported.node("n1", ["172.16.5.2"]);
    expect([reported.nameOf("172.16.5.1"), reported.nameOf("fd00::51")]).to.deep.equal([undefined, undefined]);
    expect(reported.nameOf("172.16.5.2")).to.deep.equal([`n1-example.${NODE_ZONE}.`]);
  });

  it("are forwarded for a node's neighbors and for nodes in a forward zone", () => {
    const reported = new Reported([], ["16.172.in-addr.arpa", ""]);
    reported.node("n1", ["172.16.5.1"]);
    reported.node("n2", ["172.17.5.1"]);
    expect([reported.nameOf("172.16.5.1"), reported.nameOf("172.17.5.2"), reported.nameOf("172.17.5.0")]).to.deep.equal(
      [undefined, undefined, undefined],
    );
    expect(reported.nameOf("172.17.5.1")).to.deep.equal([`n2-example.${NODE_ZONE}.`]);
  });

  it("use the range's zone for a node inside a range", () => {
    const reported = new Reported(["172.16.0.0/16"]);
    reported.node("n1", ["172.16.5.1"]);
    expect(reported.nameOf("172.16.5.1")).to.deep.equal([`n1-example.${NODE_ZONE}.`]);
    expect(reported.nameOf("172.16.5.2")).to.deep.equal([]);
  });

  it("depend only on the final state, not on earlier updates", async () => {
    const address = fc.constantFrom("10.1.2.3", "10.1.2.4", "10.9.0.1", "fd00::1", "fd00::1:1", "192.168.0.1");
    const number = fc.integer({ min: 0, max: 2 });
    const range = fc.constantFrom("10.0.0.0/8", "10.1.0.0/16", "10.1.2.0/23", "10.1.2.3/32", "fd00::/64", "fd00::/126");
    const reported = (key: string, apply: (names: Reported) => void) => ({ key, apply });
    const list = fc.uniqueArray(address, { minLength: 1, maxLength: 2 });
    const step = fc.oneof(
      fc.uniqueArray(range, { maxLength: 3 }).map((ranges) => reported("ranges", (names) => names.ranges(ranges))),
      fc.uniqueArray(range, { maxLength: 3 }).map((ranges) =>
        // The following steps find this change half done.
        reported("ranges", ({ names }) => void names.ranges(ranges.map(parsePrefix)).next()),
      ),
      fc.tuple(number, list).map(([n, own]) => reported(`node ${n}`, (names) => names.node(`n${n}`, own))),
      number.map((n) => reported(`node ${n}`, (names) => names.gone(`n${n}`))),
      fc.tuple(number, address).map(([n, one]) => reported(`task ${n}`, (names) => names.task(n, one))),
      fc
        .tuple(number, fc.option(address, { nil: undefined }))
        .map(([n, one]) => reported(`vip ${n}`, (names) => names.vip(n, one))),
    );
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 20 }), (steps) => {
        const [long, fresh] = [new Reported(), new Reported()];
        for (const { apply } of steps) apply(long);
        for (const { apply } of new Map(steps.map((each) => [each.key, each])).values()) apply(fresh);
        for (const { names } of [long, fresh]) names.finishRanges();
        expect(long.zones()).to.deep.equal(fresh.zones());
        expect(long.content()).to.deep.equal(fresh.content());
        expect(long.names.zones.counts()).to.deep.equal(fresh.names.zones.counts());
      }),
      { numRuns: 300 },
    );
  });
});
