import { randomBytes } from "node:crypto";
import { createConnection } from "node:net";
import { expect } from "chai";
import { parseEndpoint } from "../../../gossip/endpoint.ts";
import { deriveClusterKey, type KeyRing } from "../../../gossip/key.ts";
import { memberRecord } from "../../../gossip/member.ts";
import { GossipNode } from "../../../gossip/node.ts";
import { DatagramSealer, SESSION_BYTES } from "../../../gossip/seal.ts";
import { STREAM_NONCE_BYTES, StreamSeal } from "../../../gossip/stream-seal.ts";
import { startTransport, type Transport } from "../../../gossip/transport.ts";
import { systemClock } from "../../../lib/clock.ts";
import { LISTENER_LIMITS } from "../../../lib/listeners/limits.ts";
import { createJsonLog, type Fields } from "../../../lib/log.ts";
import { SILENT_LOG } from "../../support/cluster/definition.ts";
import { encodePreviousPacket } from "../../support/cluster/previous-gossip.ts";
import { fakeClock } from "../../support/fake-clock.ts";
import { seededRandom } from "../../support/random.ts";
import { SEED } from "../../support/seed.ts";
import { openIdleConnections } from "../../support/traffic/idle-connections.ts";
import { until } from "../../support/wait.ts";

const random = seededRandom(SEED);

interface Running {
  readonly node: GossipNode;
  readonly transport: Transport;
  readonly address: string;
  readonly logged: Fields[];
}

const SECRET = Buffer.from("a secret of sixteen");

/** Returns a currently free loopback port. */
function freeAddress(): string {
  const listener = Bun.listen({ hostname: "127.0.0.1", port: 0, socket: { data: () => {} } });
  const { port } = listener;
  listener.stop(true);
  return `127.0.0.1:${port}`;
}

async function start(name: string, seeds: readonly string[], keys: KeyRing, address = freeAddress()): Promise<Running> {
  const logged: Fields[] = [];
  const options = { name, address, seeds, clock: systemClock, random, emit: () => {} };
  const node = new GossipNode(options);
  const log = createJsonLog(
    "gossip",
    "warn",
    () => new Date(),
    (line) => logged.push(JSON.parse(line)),
  );
  const transport = await startTransport({ node, listen: address, keys, clock: systemClock, log, randomBytes });
  return { node, transport, address, logged };
}

describe("the transport", () => {
  const running: Running[] = [];
  const keys = { primary: deriveClusterKey(SECRET, "one"), others: [] };

  async function startKept(...args: Parameters<typeof start>): Promise<Running> {
    const started = await start(...args);
    running.push(started);
    return started;
  }

  it("keeps its timer running after a tick has thrown", async () => {
    const clock = fakeClock();
    let ticks = 0;
    const tick = () => {
      if (++ticks === 1) throw new Error("a bug");
      return [];
    };
    const node = { tick, nextWake: () => clock.monotonic() + 1000, receive: () => [], leave: () => [] };
    const transport = await startTransport({ node, listen: freeAddress(), keys, clock, log: SILENT_LOG, randomBytes });
    expect(await clock.advance(1000).catch(String)).to.include("a bug");
    await clock.advance(1100);
    transport.stop(false);
    expect(ticks).to.equal(3);
  });

  afterEach(() => {
    for (const { transport } of running.splice(0)) transport.stop(false);
  });

  it("carries membership, small and large facts, and graceful leaves over real sockets", async () => {
    const first = await startKept("a", [], keys);
    const second = await startKept("b", [first.address], keys);
    const third = await startKept("c", [first.address], keys);
    await until(() => running.every(({ node }) => node.members.present === 3), "the nodes to exchange packets");
    const large = randomBytes(50_000);
    const facts = [...Array(300).keys()].map((index) => ({ key: `k${index}`, value: randomBytes(1000) }));
    second.transport.send(second.node.write([{ key: "small", value: Uint8Array.of(1) }]));
    second.transport.send(second.node.write([{ key: "large", value: large }, ...facts]));
    await until(
      () => third.node.replica.facts("b").length === 302 && first.node.replica.facts("b").length === 302,
      "the nodes to exchange packets",
    );
    expect(Buffer.compare(third.node.replica.get("b", "large") ?? new Uint8Array(0), large)).to.equal(0);
    second.transport.stop(true);
    await until(() => third.node.members.get("b")?.state === "left", "the nodes to exchange packets");
  });

  it("refuses and lists a node that cannot read its packets, until that node is upgraded", async () => {
    const { node, transport, address } = await startKept("a", [], keys);
    const sealer = new DatagramSealer(keys, randomBytes(SESSION_BYTES));
    const sender = memberRecord("old", freeAddress(), 1, 0, "alive");
    const send = (isOutdated: boolean) =>
      transport.sendBytes(address, sealer.seal(encodePreviousPacket({ sender, messages: [], isOutdated })));
    send(true);
    await until(() => transport.listOutdated().includes("old"), "the refusal");
    expect(node.members.present).to.equal(1);
    send(false);
    await until(() => node.members.present === 2, "the upgraded node to join");
    expect(transport.listOutdated()).to.deep.equal([]);
  });

  it("ignores a node from another cluster and logs its address once", async () => {
    const first = await startKept("a", [], keys);
    const foreign = { primary: deriveClusterKey(SECRET, undefined), others: [] };
    const outsider = await startKept("stranger", [first.address], foreign);
    await until(() => first.transport.counts().foreign >= 3, "the nodes to exchange packets");
    expect(first.node.members.present).to.equal(1);
    expect(outsider.node.members.present).to.equal(1);
    expect(first.logged).to.have.length(1);
    expect(String(first.logged[0]?.["address"])).to.contain("127.0.0.1");
    expect(String(first.logged[0]?.["reason"])).to.contain(foreign.primary.fingerprint.toHex());
  });

  it("admits a node while a client holds more idle connections than its quota", async () => {
    const first = await startKept("a", [], keys);
    using idle = await openIdleConnections(Number(first.address.split(":")[1]), 300);
    await until(() => idle.open() <= LISTENER_LIMITS.gossip.perClient, "the excess connections to close");
    first.transport.send(first.node.write([{ key: "large", value: randomBytes(50_000) }]));
    const second = await startKept("b", [first.address], keys);
    await until(() => second.node.replica.facts("a").length === 1, "the fact to arrive over TCP");
  });

  it("accepts no further frame on an open stream after the stream's key is dropped", async () => {
    const { transport, address } = await startKept("a", [], keys);
    const seal = new StreamSeal("initiator", keys, randomBytes(STREAM_NONCE_BYTES));
    const socket = createConnection(parseEndpoint(address));
    socket.on("data", (bytes: Buffer) => seal.receive(bytes)).on("error", () => {});
    socket.write(seal.hello());
    await until(() => seal.isOpen, "the handshake");
    const primary = deriveClusterKey(SECRET, "two");
    transport.useKeys({ primary, others: [keys.primary] });
    socket.write(seal.seal(Uint8Array.of(0)));
    await until(() => transport.counts().receivedFrames === 1, "the first frame");
    transport.useKeys({ primary, others: [] });
    socket.write(seal.seal(Uint8Array.of(0)));
    await until(() => socket.destroyed, "the stream to close");
    expect(transport.counts().receivedFrames).to.equal(1);
  });

  it("reports the cause if the port is in use", async () => {
    const first = await startKept("a", [], keys);
    let output = "";
    try {
      await startKept("b", [], keys, first.address);
    } catch (error) {
      output = String(error);
    }
    expect(output).to.contain(`cannot listen on ${first.address}, UDP and TCP`);
  });
});
