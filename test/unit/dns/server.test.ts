import { expect } from "chai";
import { createClientNames, createClientWait } from "../../../dns/client-names.ts";
import { generateRecords } from "../../../dns/naming.ts";
import { addressData } from "../../../dns/record.ts";
import { RecordWaits } from "../../../dns/record-waits.ts";
import { DnsServer } from "../../../dns/server.ts";
import { ShortNames } from "../../../dns/short-names.ts";
import { parseIp } from "../../../lib/address.ts";
import { systemClock } from "../../../lib/clock.ts";
import { SHORT_NAME_DOMAIN } from "../../../lib/host/container-records.ts";
import { sampleContainer } from "../../support/cluster/endpoints.ts";
import { decoded, localZones, queryBytes, taskWith } from "../../support/dns/messages.ts";
import { fakeClock } from "../../support/fake-clock.ts";

const NAME = "myapp-mygroup.marathon.containerip.dcos.thisdcos.directory";
const PRELOADED_NAMES = 100;

describe("the server", () => {
  const zones = localZones();
  const warnings: string[] = [];
  const silentLog = { debug() {}, info() {}, warn: (event: string) => void warnings.push(event), error: console.error };
  let server: DnsServer;
  let port = 0;
  let isLoading = (): boolean => false;
  let skippedMs = 0;

  before(() => {
    zones.put("task", generateRecords({ kind: "task", task: taskWith() }));
    server = new DnsServer({
      // The last address is reserved for documentation (RFC 5737), so it cannot be bound.
      listen: ["127.0.0.1", "127.0.0.2", "192.0.2.1"].map((text) => ({ ip: parseIp(text), port: 0 })),
      zones,
      authority: { aliases: [], isLoading: () => isLoading() },
      forward: undefined,
      workers: 2,
      tableBytes: 1 << 22,
      preloadedNames: PRELOADED_NAMES,
      clock: { ...systemClock, monotonic: () => systemClock.monotonic() + skippedMs },
      log: silentLog,
    });
    port = server.bound()[0]?.udpPort ?? 0;
  });

  after(() => server.stop());

  /** Sends datagrams and returns the responses in order of arrival. */
  async function overUdp(messages: readonly Uint8Array[], answers: number): Promise<Uint8Array[]> {
    const received: Uint8Array[] = [];
    const all = Promise.withResolvers<void>();
    const socket = await Bun.udpSocket({
      connect: { hostname: "127.0.0.1", port },
      socket: {
        data(_, data) {
          received.push(Uint8Array.from(data));
          if (received.length === answers) all.resolve();
        },
      },
    });
    for (const message of messages) socket.send(message);
    await all.promise;
    socket.close();
    return received;
  }

  /** Sends data over TCP and collects responses until enough arrive or the server closes the connection. */
  async function overTcp(bytes: readonly Uint8Array[], answers: number): Promise<Uint8Array[]> {
    const received: Uint8Array[] = [];
    let rest = Buffer.alloc(0);
    const all = Promise.withResolvers<void>();
    const socket = await Bun.connect({
      hostname: "127.0.0.1",
      port,
      socket: {
        data(_, data) {
          rest = Buffer.concat([rest, data]);
          while (rest.length >= 2 && rest.length >= rest.readUInt16BE(0) + 2) {
            received.push(rest.subarray(2, rest.readUInt16BE(0) + 2));
            rest = rest.subarray(rest.readUInt16BE(0) + 2);
          }
          if (received.length === answers) all.resolve();
        },
        close: () => all.resolve(),
      },
    });
    for (const part of bytes) {
      socket.write(part);
      await Bun.sleep(5);
    }
    await all.promise;
    socket.end();
    return received;
  }

  const framed = (message: Uint8Array): Uint8Array => Uint8Array.of(0, message.length, ...message);
  const addressOf = (message: Uint8Array | undefined) => message && decoded(message).answers?.[0];

  it("answers from workers and the main thread, even after malformed input", async () => {
    const garbage = [new Uint8Array(0), Uint8Array.of(1, 2, 3), new Uint8Array(4000), new Uint8Array(1200).fill(0xff)];
    const answers = await overUdp([...garbage, queryBytes(NAME, "A", 5), queryBytes(NAME, "ANY", 6)], 2);
    expect(answers.map((message) => decoded(message).id).sort()).to.deep.equal([5, 6]);
    for (const message of answers) expect(addressOf(message)).to.deep.include({ data: "9.0.2.5" });
    expect(server.fastPath().answered).to.equal(1);
  });

  it("passes a name beyond the preloaded ones to the workers with its first query, and keeps it current", async () => {
    const names = Array.from({ length: 2 * PRELOADED_NAMES }, (_, index) => `many${index}.zk`);
    const publish = (addresses: readonly string[]): void => {
      zones.put(
        "many",
        addresses.flatMap((address) => names.map((name) => ({ name, ttl: 5, data: addressData(address) }))),
      );
      server.publish();
    };
    const query = async () => addressOf((await overUdp([queryBytes(names.at(-1) ?? "", "A")], 1))[0]);
    const before = server.fastPath().names;
    publish(["10.0.0.1"]);
    expect(server.fastPath().names).to.equal(PRELOADED_NAMES);
    expect(await query()).to.deep.include({ data: "10.0.0.1" });
    expect(server.fastPath().names).to.equal(PRELOADED_NAMES + 1);
    publish(["10.0.0.2"]);
    expect(await query()).to.deep.include({ data: "10.0.0.2" });
    publish([]);
    expect(await query()).to.equal(undefined);
    expect(server.fastPath().names).to.equal(before);
  });

  it("answers fragmented, pipelined queries", async () => {
    const stream = Uint8Array.from([1, 2, 3].flatMap((id) => [...framed(queryBytes(NAME, "A", id))]));
    const answers = await overTcp([stream.subarray(0, 1), stream.subarray(1, 50), stream.subarray(50)], 3);
    expect(answers.map((message) => decoded(message).id)).to.deep.equal([1, 2, 3]);
  });

  it("closes a connection that does not carry DNS", async () => {
    expect(await overTcp([new TextEncoder().encode("\0\x04GET / HTTP/1.1\r\n\r\n")], 1)).to.deep.equal([]);
  });

  it("serves changes immediately", async () => {
    zones.put("task", generateRecords({ kind: "task", task: taskWith({ addresses: [{ address: "9.0.2.6" }] }) }));
    server.publish();
    const [answer] = await overUdp([queryBytes(NAME, "A", 7)], 1);
    expect(addressOf(answer)).to.deep.include({ data: "9.0.2.6" });
  });

  it("keeps running if one address cannot be bound", () => {
    expect(warnings).to.deep.equal(["cannot listen yet"]);
    expect(server.bound().length).to.equal(2);
  });

  for (const [transport, send] of [
    ["UDP", (query: Uint8Array) => overUdp([query], 1)],
    ["TCP", (query: Uint8Array) => overTcp([Uint8Array.of(0, query.length), query], 1)],
  ] as const) {
    it(`denies no name over ${transport} until its records have loaded`, async () => {
      const name = `late-${transport.toLowerCase()}.marathon.containerip.dcos.thisdcos.directory`;
      const rcodeOf = async (each: string) => decoded((await send(queryBytes(each, "A")))[0] ?? Buffer.alloc(0)).rcode;
      try {
        isLoading = () => {
          skippedMs += 1000;
          return true;
        };
        expect([await rcodeOf(NAME), await rcodeOf(name)]).to.deep.equal(["NOERROR", "SERVFAIL"]);
        let polls = 0;
        isLoading = () => {
          if (++polls === 3) zones.put(name, [{ name, ttl: 5, data: addressData("9.0.0.9") }]);
          return polls < 3;
        };
        expect([await rcodeOf(name), await rcodeOf(`no.${name}`)]).to.deep.equal(["NOERROR", "NXDOMAIN"]);
      } finally {
        isLoading = () => false;
      }
    });
  }

  it("holds a container's first query until the container is known, and answers within its networks", async () => {
    const endpoints = [
      { owner: "here", body: sampleContainer("web", { overlay: "shop", addresses: ["127.0.0.1"] }) },
      { owner: "there", body: sampleContainer("db", { overlay: "shop", addresses: ["9.0.2.2"] }) },
      { owner: "there", body: sampleContainer("mail", { overlay: "blog", addresses: ["9.1.2.2"] }) },
    ];
    const shortNames = new ShortNames(
      { self: "here", isClosed: () => true },
      endpoints.map((fact) => [fact.body.id, fact]),
    );
    const clock = fakeClock();
    const layout = { ranges: [{ overlay: "shop", subnet: "9.0.0.0/16" }], gateways: [], hasPeers: true };
    const sources = { shortNames, settings: () => ({ layout }), isLive: () => true };
    const waits = new RecordWaits({ ...sources, hasRecord: () => false, clock });
    const options = { ...sources, waits, isLoading: () => false, serves: () => true };
    const known = createClientNames(options);
    const empty = new ShortNames({ self: "here", isClosed: () => true });
    const unknown = createClientNames({ ...options, shortNames: empty });
    server.setClientNames((...words) => {
      server.setClientNames(known);
      return unknown(...words);
    });
    const resolve = async (name: string, type = "A") => {
      const [reply = new Uint8Array()] = await overUdp([queryBytes(`${name}.${SHORT_NAME_DOMAIN}`, type)], 1);
      const { rcode, answers = [] } = decoded(reply);
      return [rcode, ...answers.map((answer) => "data" in answer && answer.data)];
    };
    expect(await resolve("db")).to.deep.equal(["NOERROR", "9.0.2.2"]);
    expect(await resolve("db", "AAAA")).to.deep.equal(["NOERROR"]);
    expect(await resolve("mail")).to.deep.equal(["NXDOMAIN"]);

    // The record arrives during the wait.
    const wait = createClientWait(options, () => undefined);
    server.setClientNames(known, (...words) => {
      const waited = wait(...words);
      shortNames.set("late", {
        owner: "there",
        body: sampleContainer("late", { overlay: "shop", addresses: ["9.0.2.3"] }),
      });
      void clock.advance(100);
      return waited;
    });
    expect(await resolve("late")).to.deep.equal(["NOERROR", "9.0.2.3"]);
    expect(await resolve("example.com")).to.deep.equal(["NXDOMAIN"]);
  });
});
