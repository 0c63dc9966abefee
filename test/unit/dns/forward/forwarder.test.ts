import { expect } from "chai";
import * as packet from "dns-packet";
import { Forwarder } from "../../../../dns/forward/forwarder.ts";
import { decodeQuery, type Query } from "../../../../dns/message.ts";
import { encode } from "../../../../dns/respond.ts";
import type { Zones } from "../../../../dns/zones.ts";
import { decoded, queryBytes } from "../../../support/dns/messages.ts";
import { a, answerTo, endpoint, type Received, ScriptedNetwork, soa } from "../../../support/dns/upstream.ts";
import { type FakeClock, fakeClock } from "../../../support/fake-clock.ts";

const NAME = "www.example.org";
const [FIRST, SECOND, THIRD] = [1, 2, 3].map((last) => `192.0.2.${last}:53`);

describe("the forwarder", () => {
  let clock: FakeClock;
  let network: ScriptedNetwork;
  let forwarder: Forwarder;
  let events: string[];

  beforeEach(async () => {
    clock = fakeClock();
    network = new ScriptedNetwork();
    events = [];
    await start();
  });

  afterEach(() => forwarder.stop());

  async function start(cacheBytes = 1 << 20): Promise<void> {
    const log = { debug() {}, info: note, warn: note, error: note };
    const random = seeded();
    const upstreams = [1, 2, 3].map((last) => endpoint(`192.0.2.${last}`));
    const zones = [{ zone: "", upstreams }];
    forwarder = new Forwarder({ zones, own: [endpoint("198.51.100.1")], cacheBytes, network, clock, random, log });
    await clock.advance(0);
  }

  function note(event: string): void {
    events.push(event);
  }

  function query(name = NAME, type = "A", edns?: number): Query {
    const read = decodeQuery(queryBytes(name, type, 7, edns));
    if (read.outcome !== "query") throw new Error(read.outcome);
    return read.query;
  }

  /** Sends a query and returns the decoded response. */
  async function resolve(sent = query(), transport: "udp" | "tcp" = "udp") {
    const reply = await forwarder.forward(sent, transport);
    const authority = { zones: undefined as unknown as Zones, aliases: [], recursion: true };
    return decoded(reply instanceof Uint8Array ? reply : encode(sent, reply, transport, authority));
  }

  /** Completes a mixed-case query to prevent lowercase retries. */
  async function whereCaseIsKnown(): Promise<void> {
    network.onMessage = good;
    await resolve(query("example.net"));
    network.received.length = 0;
  }

  /** Advances the clock until the response arrives. */
  async function within<T>(ms: number, promise: Promise<T>): Promise<{ value: T; afterMs: number }> {
    const startedAt = clock.monotonic();
    let done: { value: T; afterMs: number } | undefined;
    void promise.then((value) => {
      done = { value, afterMs: clock.monotonic() - startedAt };
    });
    for (let passed = 0; done === undefined && passed < ms; passed++) await clock.advance(1);
    if (done === undefined) throw new Error(`nothing in ${ms} ms`);
    return done;
  }

  const good = (received: Received): void =>
    received.answer(answerTo(received.message, { answers: [a(received.name, "192.0.2.80")] }));
  const extendedError = (message: packet.DecodedPacket): { code: number; text: string } | undefined => {
    const [opt] = message.additionals ?? [];
    const data =
      opt?.type === "OPT" ? (opt.options as unknown as { code: number; data: Buffer }[])[0]?.data : undefined;
    return data && { code: data.readUInt16BE(0), text: data.subarray(2).toString() };
  };

  it("caps cache lifetimes and client TTLs at the zone's limit, including for negative responses", async () => {
    network.onMessage = ({ name, message, answer }) =>
      answer(
        name.startsWith("leader")
          ? answerTo(message, { answers: [a(name, `192.0.2.${network.received.length}`)] })
          : answerTo(message, { rcode: "NXDOMAIN", authorities: [soa("mesos", 60, 60)] }),
      );
    forwarder.setZones([{ zone: "mesos", upstreams: [endpoint("192.0.2.1")], maxTtlSeconds: 5 }]);
    const first = await resolve(query("leader.mesos"));
    expect(first.answers?.[0]).to.include({ type: "A", ttl: 5 });
    const nothing = await resolve(query("web.mesos"));
    expect(nothing.authorities?.[0]).to.include({ type: "SOA", ttl: 5 });
    const sent = network.received.length;
    await clock.advance(4000);
    for (const name of ["leader.mesos", "web.mesos"]) await resolve(query(name));
    expect(network.received.length).to.equal(sent);
    await clock.advance(2000);
    for (const name of ["leader.mesos", "web.mesos"]) await resolve(query(name));
    expect(network.received.length).to.equal(sent + 2);
  });

  it("relays a response in the client's letter case and caches it", async () => {
    network.onMessage = good;
    const first = await resolve(query("wWw.eXample.org"));
    expect(first).to.deep.include({ id: 7, flag_ra: true, flag_aa: false, rcode: "NOERROR" });
    expect(first.questions?.[0]?.name).to.equal("wWw.eXample.org");
    await clock.advance(100_000);
    const second = await resolve();
    expect(second.answers?.[0]).to.deep.include({ name: NAME, data: "192.0.2.80", ttl: 200 });
    expect(network.received.length).to.equal(1);
    expect(forwarder.status().counters).to.deep.include({ queries: 2, hits: 1, asked: 1 });
    expect(forwarder.explain(NAME, 1)?.kept).to.deep.include({ ageSeconds: 100, lifetimeSeconds: 300, expired: false });
  });

  it("merges identical concurrent queries", async () => {
    const all = [resolve(), resolve(), resolve(query(NAME.toUpperCase()))];
    await clock.advance(1);
    network.received.forEach(good);
    expect((await Promise.all(all)).map(({ answers }) => answers?.length)).to.deep.equal([1, 1, 1]);
    expect(network.received.length).to.equal(1);
    expect(forwarder.status().counters.joined).to.equal(2);
  });

  it("does not rate an upstream by a slow query that precedes its first probe response", async () => {
    network.probes = false;
    network.onMessage = (received) => void clock.schedule(900, () => good(received));
    forwarder.setZones([{ zone: "", upstreams: [endpoint("192.0.2.9")] }]);
    const readStatus = () => forwarder.status().zones[0]?.upstreams[0];
    expect((await within(1800, resolve())).value.rcode).to.equal("NOERROR");
    expect(readStatus()).to.include({ health: "good", latencyMs: undefined });
    network.probes = true;
    await clock.advance(10_000);
    expect(readStatus()).to.include({ health: "good", latencyMs: 0 });
  });

  it("prefers a valid response to an earlier error", async () => {
    network.onMessage = (received) => {
      if (network.received.length < 3) received.answer(answerTo(received.message, { rcode: "SERVFAIL" }));
      else good(received);
    };
    expect((await within(1800, resolve())).value.rcode).to.equal("NOERROR");
    expect(network.received.map(({ to }) => to).sort()).to.deep.equal([FIRST, SECOND, THIRD]);
  });

  it("relays the error if all upstreams return one", async () => {
    network.onMessage = (received) => received.answer(answerTo(received.message, { rcode: "REFUSED" }));
    expect((await within(100, resolve())).value.rcode).to.equal("REFUSED");
  });

  it("fails by the deadline and reports each upstream's error", async () => {
    network.onMessage = (received) => {
      if (received.to === FIRST) received.fail("ECONNREFUSED");
    };
    const { value, afterMs } = await within(30_001, resolve(query(NAME, "A", 1232)));
    expect(value.rcode).to.equal("SERVFAIL");
    expect(afterMs).to.be.within(30_000, 30_001);
    expect(extendedError(value)?.code).to.equal(22);
    expect(extendedError(value)?.text).to.match(/192.0.2.1:53 ECONNREFUSED; 192.0.2.2:53 .*; 192.0.2.3:53/);
  });

  it("ignores responses that do not match the query", async () => {
    network.onMessage = (received) => {
      received.answer(answerTo(received.message, { id: 1, answers: [a(NAME, "203.0.113.1")] }));
      received.answer(answerTo(received.message, { question: "example.com", answers: [a(NAME, "203.0.113.2")] }));
      received.answer(new Uint8Array(40));
      good(received);
    };
    expect((await resolve()).answers?.[0]).to.deep.include({ data: "192.0.2.80" });
  });

  it("abandons an upstream that floods it with mismatched responses", async () => {
    network.onMessage = (received) => {
      if (received.to === network.received[0]?.to)
        for (let index = 0; index < 100; index++) received.answer(new Uint8Array(40));
      else good(received);
    };
    expect((await within(5, resolve())).value.rcode).to.equal("NOERROR");
  });

  it("retries over TCP after a truncated response", async () => {
    network.onMessage = (received) => {
      if (received.over === "tcp") good(received);
      else received.answer(answerTo(received.message, { flags: packet.TRUNCATED_RESPONSE }));
    };
    expect((await resolve()).answers?.length).to.equal(1);
    expect(network.received.map(({ over }) => over)).to.deep.equal(["udp", "tcp"]);
  });

  it("retries without EDNS if the upstream does not support it", async () => {
    network.onMessage = (received) => {
      const edns = (packet.decode(Buffer.from(received.message)).additionals ?? []).length > 0;
      if (edns) received.answer(answerTo(received.message, { rcode: "FORMERR" }));
      else good(received);
    };
    expect((await resolve()).answers?.length).to.equal(1);
    expect(network.received.length).to.equal(2);
  });

  it("caches negative responses according to the SOA record", async () => {
    await whereCaseIsKnown();
    network.onMessage = (received) =>
      received.answer(answerTo(received.message, { rcode: "NXDOMAIN", authorities: [soa("example.org", 600, 60)] }));
    expect((await resolve()).rcode).to.equal("NXDOMAIN");
    await clock.advance(59_000);
    await resolve();
    expect(network.received.length).to.equal(1);
    await clock.advance(2000);
    await resolve();
    expect(network.received.length).to.equal(2);
  });

  it("switches to lowercase queries for a case-sensitive upstream", async () => {
    network.onMessage = (received) => {
      const [question] = packet.decode(Buffer.from(received.message)).questions ?? [];
      if (question?.name === question?.name.toLowerCase()) good(received);
      else received.answer(answerTo(received.message, { rcode: "NXDOMAIN" }));
    };
    expect((await resolve()).answers?.length).to.equal(1);
    const known = network.received.length;
    const { to } = network.received[known - 1] as Received;
    network.onMessage = (received) => {
      if (received.to === to) good(received);
    };
    expect((await within(1000, resolve(query(`other.${NAME}`)))).value.answers?.length).to.equal(1);
    const again = network.received.filter((received) => received.to === to).at(-1);
    expect(again?.name).to.equal(`other.${NAME}`);
  });

  it("switches to lowercase queries if the upstream does not preserve case and has no TCP", async () => {
    network.onMessage = (received) => {
      if (received.over === "tcp") received.fail("ECONNREFUSED");
      else received.answer(answerTo(received.message, { question: NAME, answers: [a(NAME, "192.0.2.80")] }));
    };
    expect((await resolve()).answers?.length).to.equal(1);
    expect(network.received.map(({ over }) => over)).to.deep.equal(["udp", "tcp", "udp"]);
  });

  it("caches failures briefly and detects recovery", async () => {
    network.onMessage = (received) => received.answer(answerTo(received.message, { rcode: "SERVFAIL" }));
    expect((await resolve()).rcode).to.equal("SERVFAIL");
    const sent = network.received.length;
    await clock.advance(500);
    expect((await resolve()).rcode).to.equal("SERVFAIL");
    expect(network.received.length).to.equal(sent);
    network.onMessage = good;
    await clock.advance(600);
    expect((await resolve()).answers?.length).to.equal(1);
  });

  it("retries within seconds after a single failure causes a stale response", async () => {
    network.onMessage = good;
    await resolve();
    await clock.advance(400_000);
    network.onMessage = (received) => received.answer(answerTo(received.message, { rcode: "SERVFAIL" }));
    expect((await resolve()).answers?.[0]).to.deep.include({ data: "192.0.2.80" });
    network.onMessage = (received) =>
      received.answer(answerTo(received.message, { answers: [a(received.name, "192.0.2.99")] }));
    await clock.advance(1100);
    await resolve();
    await clock.advance(1);
    expect((await resolve()).answers?.[0]).to.deep.include({ data: "192.0.2.99" });
  });

  it("serves a stale response with its age if no upstream responds", async () => {
    network.onMessage = good;
    await resolve();
    network.onMessage = () => {};
    network.probes = false;
    await clock.advance(400_000);
    const stale = await within(1000, resolve(query(NAME, "A", 1232)));
    expect(stale.value.answers?.[0]).to.deep.include({ data: "192.0.2.80", ttl: 30 });
    expect(extendedError(stale.value)).to.deep.include({ code: 3 });
    expect(extendedError(stale.value)?.text).to.match(/cached from \S+ 400 s ago with TTL 300 s/);
    await clock.advance(2000);
    const sent = network.received.length;
    expect((await within(2, resolve())).value.answers?.length, "immediate response after a recent failure").to.equal(1);
    expect(network.received.length).to.equal(sent);
    expect(forwarder.status().counters.stale).to.equal(2);
  });

  it("retries as soon as an upstream recovers", async () => {
    network.onMessage = good;
    await resolve();
    network.onMessage = () => {};
    network.probes = false;
    await clock.advance(400_000);
    for (let index = 0; index < 4; index++) await within(2000, resolve(query(`${index}.${NAME}`)));
    await within(2000, resolve());
    expect(events).to.include("upstream is down");
    network.probes = true;
    network.onMessage = good;
    await clock.advance(31_000);
    expect(events).to.include("upstream answers again");
    // A stale response would have a TTL of 30.
    const [answer] = (await within(10, resolve())).value.answers ?? [];
    expect(answer?.type === "A" ? answer.ttl : 0).to.be.within(260, 300);
  });

  it("prefetches popular names before they expire", async () => {
    network.onMessage = good;
    for (let index = 0; index < 5; index++) await resolve();
    await resolve(query(`seldom.${NAME}`));
    await clock.advance(290_000);
    expect(network.received.map(({ name }) => name.toLowerCase())).to.deep.equal([NAME, `seldom.${NAME}`, NAME]);
    expect(forwarder.status().counters.prefetched).to.equal(1);
  });

  it("does not forward unsupported queries", async () => {
    expect((await resolve(query(NAME, "AXFR"), "tcp")).rcode).to.equal("REFUSED");
    expect(await resolve(query(NAME, "ANY"))).to.deep.include({ flag_tc: true, rcode: "NOERROR" });
    expect((await resolve({ ...query(), flags: 0 })).rcode).to.equal("REFUSED");
    expect(network.received).to.deep.equal([]);
  });

  it("truncates oversized responses at a record boundary", async () => {
    const many = Array.from({ length: 60 }, (_, index) => a(NAME, `192.0.2.${index}`));
    network.onMessage = (received) => received.answer(answerTo(received.message, { answers: many }));
    const cut = await resolve();
    expect(cut.flag_tc).to.equal(true);
    expect(cut.answers?.length).to.be.within(10, 30);
    expect((await resolve(query(), "tcp")).answers?.length).to.equal(60);
  });

  it("warns about an assumed upstream only after it has answered", async () => {
    const fail = async () => {
      network.onMessage = () => {};
      network.probes = false;
      for (let index = 0; index < 4; index++) await within(3600, resolve(query(`${index}.${clock.monotonic()}.mesos`)));
    };
    network.probes = false;
    forwarder.setZones([{ zone: "mesos", upstreams: [endpoint("192.0.2.9", 61053)], assumed: true }]);
    await fail();
    expect(events).to.deep.equal([]);

    network.probes = true;
    await clock.advance(600_000);
    expect(forwarder.status().zones[0]?.upstreams.map(({ health }) => health)).to.deep.equal(["good"]);
    events.length = 0;
    await fail();
    expect(events).to.deep.equal(["upstream is down"]);
  });

  describe("rates an assumed upstream that stops", () => {
    const setAnnounced = (isAnnounced: boolean) => {
      const unannounced = isAnnounced ? [] : ["192.0.2.9:61053"];
      forwarder.setZones([{ zone: "mesos", upstreams: [endpoint("192.0.2.9", 61053)], assumed: true, unannounced }]);
    };
    const health = () => forwarder.status().zones[0]?.upstreams[0]?.health;

    /** Lets the upstream answer for some time, and returns its health an hour after it has stopped. */
    async function stopAfter(seconds: number) {
      network.probes = true;
      await clock.advance(seconds * 1000);
      expect(health()).to.equal("good");
      network.onMessage = () => {};
      network.probes = false;
      await clock.advance(3_600_000);
      return health();
    }

    it("as down if its node announces it", async () => {
      setAnnounced(true);
      expect(await stopAfter(10)).to.equal("down");
    });

    it("as unknown if its node has just withdrawn the announcement", async () => {
      setAnnounced(true);
      await clock.advance(3_595_000);
      setAnnounced(false);
      expect(await stopAfter(10)).to.equal("unknown");
      expect(events).not.to.include("upstream is down");
    });

    it("as unknown if it was turned off while this forwarder started", async () => {
      setAnnounced(false);
      expect(await stopAfter(10)).to.equal("unknown");
    });

    it("as down if it has kept answering without an announcement, like a separate program", async () => {
      setAnnounced(false);
      expect(await stopAfter(60)).to.equal("down");
      setAnnounced(false);
      expect(health()).to.equal("down");
    });
  });

  it("detects a forwarding loop and stops using the upstream", async () => {
    forwarder.stop();
    network.probes = false;
    const probes: string[] = [];
    const udp = network.udp;
    const watching = {
      tcp: network.tcp,
      udp: (...[to, message, replies]: Parameters<typeof udp>) => {
        probes.push(`${packet.decode(Buffer.from(message)).questions?.[0]?.name} ${to.port}`);
        return udp(to, message, replies);
      },
    };
    const log = { debug() {}, info: note, warn: note, error: note };
    const zones = [{ zone: "", upstreams: [endpoint("192.0.2.1"), endpoint("192.0.2.2", 54)] }];
    forwarder = new Forwarder({ zones, own: [], cacheBytes: 0, network: watching, clock, random: seeded(), log });
    const [name = ""] = (probes.find((each) => each.endsWith(" 53")) ?? "").split(" ");
    expect((await resolve(query(name.toLowerCase()))).rcode).to.equal("REFUSED");
    expect(events).to.deep.equal(["upstream is down"]);
    expect(forwarder.status().zones[0]?.upstreams.map(({ health }) => health)).to.deep.equal(["loop", "unknown"]);
    network.onMessage = good;
    await within(100, resolve());
    expect(network.received.map(({ to }) => to)).to.deep.equal(["192.0.2.2:54"]);
  });

  it("rejects its own address as an upstream at startup and on reconfiguration", () => {
    const loop = [{ zone: "", upstreams: [endpoint("198.51.100.1")] }];
    expect(() => forwarder.setZones(loop)).to.throw(/create a forwarding loop/);
    expect(forwarder.status().zones[0]?.upstreams.length).to.equal(3);
  });

  it("switches upstreams and clears the cache when the zones change", async () => {
    network.onMessage = good;
    await resolve();
    forwarder.setZones([{ zone: "org", upstreams: [endpoint("192.0.2.9")] }]);
    await resolve();
    expect(network.received.map(({ to }) => to)[1]).to.equal("192.0.2.9:53");
    expect((await resolve(query("example.com"))).rcode).to.equal("REFUSED");
  });

  it("reports response times and failures by longest matching zone", async () => {
    const upstreams = [endpoint("192.0.2.9")];
    forwarder.setZones([
      { zone: "", upstreams },
      { zone: "corp.example", upstreams },
    ]);
    const seen = (zone: string) => {
      const times = forwarder.times().get(zone);
      return [times?.durations.cumulative.at(-1), times?.failures];
    };
    network.onMessage = (received) => {
      const rcode = received.name.startsWith("bad") ? "SERVFAIL" : "NXDOMAIN";
      clock.schedule(20, () => received.answer(answerTo(received.message, { rcode })));
    };
    await within(100, resolve());
    await within(100, resolve(query("a.corp.example")));
    await within(5000, resolve(query("bad.corp.example")));
    expect([seen(""), seen("corp.example")]).to.deep.equal([
      [1, 0],
      [2, 1],
    ]);
    expect(forwarder.times().get("")?.durations.sum).to.be.within(0.02, 0.1);
    forwarder.setZones([{ zone: "", upstreams }]);
    await within(100, resolve(query("b.corp.example")));
    expect([seen(""), seen("corp.example")]).to.deep.equal([
      [2, 0],
      [2, 1],
    ]);
  });

  it("keeps the cache within its size limit", async () => {
    forwarder.stop();
    await start(50_000);
    network.onMessage = good;
    for (let index = 0; index < 200; index++) await resolve(query(`${index}.example.org`));
    const { bytes, entries, evicted } = forwarder.status().cache;
    expect(bytes).to.be.at.most(50_000);
    expect(entries + evicted).to.equal(200);
    expect(entries).to.be.greaterThan(20);
  });
});

/** A deterministic random number generator. */
function seeded(): () => number {
  let state = 1;
  return () => {
    state = (Math.imul(state, 1_103_515_245) + 12_345) >>> 0;
    return state / 2 ** 32;
  };
}
