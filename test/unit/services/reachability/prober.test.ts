import { expect } from "chai";
import type { Echo } from "../../../../kernel/sockets/echo.ts";
import { formatIp, type Ip, parseIp } from "../../../../lib/address.ts";
import { startTimer } from "../../../../lib/scheduling/controller.ts";
import { decodeProbePayload, encodeProbePayload } from "../../../../services/reachability/payload.ts";
import { type EchoPort, MAX_PEERS_PER_ROUND, PathProber, TICK_MS } from "../../../../services/reachability/prober.ts";
import { type FakeClock, fakeClock } from "../../../support/fake-clock.ts";
import { seededRandom } from "../../../support/random.ts";

const FULL = 1450;

/** A simulated network with configurable ping responses. */
class FakeNetwork implements EchoPort {
  readonly #clock: FakeClock;
  #received: Echo[] = [];
  readonly sizes: number[] = [];
  passes: (bytes: number, to: string) => boolean = () => true;
  delayMs = 3;

  constructor(clock: FakeClock) {
    this.#clock = clock;
  }

  send(to: Ip, identifier: number, content: Uint8Array, bytes: number): undefined {
    this.sizes.push(bytes);
    if (this.passes(bytes, formatIp(to)))
      this.#received.push({ type: "reply", from: to, identifier, content, at: this.#clock.now() + this.delayMs });
  }

  request(from: string, clockMs: number): void {
    const content = encodeProbePayload({ session: 9, sequence: 1, bytes: 64, at: this.#clock.now() + clockMs });
    this.#received.push({ type: "request", from: parseIp(from), identifier: 9, content, at: this.#clock.now() });
  }

  receive(): Echo[] {
    const received = this.#received;
    this.#received = [];
    return received;
  }
}

function started(peers = 2) {
  const clock = fakeClock();
  const network = new FakeNetwork(clock);
  const prober = new PathProber({ port: network, clock, random: () => 0.5, full: FULL });
  const all = Array.from({ length: peers }, (_, index) => ({
    node: `n${index + 2}`,
    name: `host${index + 2}`,
    endpoint: parseIp(`44.128.${index >> 7}.${(index & 127) + 2}`),
  }));
  prober.setPeers(all);
  startTimer(clock, "probes", TICK_MS, () => prober.tick());
  return { clock, network, prober };
}

describe("tunnel probes", () => {
  it("measure latency and verify the MTU using a few hundred bytes per second", async () => {
    const { clock, network, prober } = started();
    await clock.advance(20_000);
    const [path] = prober.report();
    expect(path).to.deep.include({ node: "n2", name: "host2", lost: 0 });
    expect(path).to.not.have.property("silentMs");
    expect(path?.delayMs).to.be.closeTo(3, 0.01);
    expect(path?.full).to.deep.equal({ bytes: FULL, passes: true });
    network.sizes.length = 0;
    await clock.advance(60_000);
    expect(network.sizes.reduce((sum, bytes) => sum + bytes, 0) / 60).to.be.below(500);
  });

  it("use the same bandwidth for any number of peers that exceeds one round", async () => {
    for (const peers of [MAX_PEERS_PER_ROUND, 300]) {
      const { clock, network } = started(peers);
      await clock.advance(300_000);
      network.sizes.length = 0;
      await clock.advance(60_000);
      expect(network.sizes.reduce((sum, bytes) => sum + bytes, 0) / 60).to.be.within(1200, 1300);
    }
  });

  it("are unhealthy exactly while a path has losses or a wrong clock", async () => {
    const { clock, network, prober } = started(20);
    const isHealthyAfter = async (change: () => void) => {
      change();
      await clock.advance(20_000);
      return prober.isHealthy;
    };
    expect(await isHealthyAfter(() => {})).to.equal(true);
    expect(await isHealthyAfter(() => (network.passes = (_, to) => to !== "44.128.0.9"))).to.equal(false);
    expect(await isHealthyAfter(() => (network.passes = () => true))).to.equal(true);
    expect(await isHealthyAfter(() => network.request("44.128.0.5", 60_000))).to.equal(false);
    expect(await isHealthyAfter(() => {})).to.equal(false);
    expect(await isHealthyAfter(() => network.request("44.128.0.5", 0))).to.equal(true);
  });

  it("detect an outage, its start time and the recovery within seconds", async () => {
    const { clock, network, prober } = started();
    await clock.advance(10_000);
    network.passes = (_, to) => to !== "44.128.0.2";
    await clock.advance(6000);
    const [dead, alive] = prober.report();
    expect(dead?.silentMs).to.be.within(4000, 6500);
    expect(alive).to.not.have.property("silentMs");
    network.passes = () => true;
    await clock.advance(3000);
    expect(prober.report()[0]).to.not.have.property("silentMs");
  });

  for (const [beforeMs, outageMs] of [
    [0, 1000],
    [10_000, 2000],
    [10_000, 2500],
    [10_000, 3000],
    [10_000, 8000],
  ] as const) {
    it(`report no loss after a ${outageMs} ms outage that starts at ${beforeMs} ms`, async () => {
      const { clock, network, prober } = started();
      await clock.advance(beforeMs);
      network.passes = () => false;
      await clock.advance(outageMs);
      network.passes = () => true;
      await clock.advance(1500);
      for (let turn = 0; turn < 20; turn++) {
        expect(prober.report().map(({ lost }) => lost)).to.deep.equal([0, 0]);
        await clock.advance(500);
      }
    });
  }

  it("speed up on a lossy path to measure the loss ratio within seconds", async () => {
    const { clock, network, prober } = started();
    let count = 0;
    network.passes = (_, to) => to !== "44.128.0.2" || ++count % 5 !== 0;
    await clock.advance(10_000);
    const [path] = prober.report();
    expect(path?.sent).to.equal(40);
    expect(path?.lost).to.be.within(5, 11);
    expect(path).to.not.have.property("silentMs");
  });

  it("keep reporting random loss, and mistake it for neither an outage nor a low MTU", async () => {
    const { clock, network, prober } = started(1);
    const random = seededRandom(30);
    await clock.advance(10_000);
    network.passes = () => random() >= 0.3;
    await clock.advance(20_000);
    for (let second = 0; second < 600; second++) {
      await clock.advance(1000);
      const [path] = prober.report();
      expect(path?.sent, `second ${second}`).to.be.at.least(20);
      expect(path?.lost, `second ${second}`).to.be.at.least(2);
      expect(path?.full?.passes, `second ${second}`).to.not.equal(false);
    }
  });

  it("find the path MTU if full-size packets are lost", async () => {
    const { clock, network, prober } = started();
    network.passes = (bytes) => bytes <= 1350;
    await clock.advance(8000);
    expect(prober.report()[0]?.full).to.deep.equal({ bytes: FULL, passes: false, pathMtu: 1350 });
    network.passes = () => true;
    await clock.advance(30_000);
    expect(prober.report()[0]?.full).to.deep.equal({ bytes: FULL, passes: true });
  });

  it("follow a path that narrows twice, and keep the first limit until the second is known", async () => {
    const { clock, network, prober } = started();
    network.passes = (bytes) => bytes <= 1350;
    await clock.advance(8000);
    network.passes = (bytes) => bytes <= 1200;
    const seen = new Set<number | undefined>();
    for (let second = 0; second < 60; second++) {
      await clock.advance(1000);
      seen.add(prober.report()[0]?.full?.pathMtu);
    }
    expect([...seen]).to.deep.equal([1350, 1200]);
  });

  it("search again once a path on which every size failed carries medium packets", async () => {
    const { clock, network, prober } = started();
    for (const limit of [1350, 1000, 576]) {
      network.passes = (bytes) => bytes < 500;
      await clock.advance(90_000);
      network.passes = (bytes) => bytes <= limit;
      await clock.advance(30_000);
      expect(prober.report()[0]?.full).to.deep.equal({ bytes: FULL, passes: false, pathMtu: limit });
    }
  });

  it("report the peer's last probe and clock skew", async () => {
    const { clock, network, prober } = started();
    network.request("44.128.0.3", 86_400_000);
    network.request("9.9.9.9", 1);
    await clock.advance(1500);
    const [quiet, recordPeerProbe] = prober.report();
    expect(quiet).to.not.have.property("lastProbeAgeMs");
    expect(recordPeerProbe?.lastProbeAgeMs).to.be.within(0, 1500);
    expect(recordPeerProbe?.clockMs).to.equal(86_400_000);
  });
});

describe("the probe payload", () => {
  it("round-trips and is not confused with other pings", () => {
    const word = { session: 2 ** 32 - 1, sequence: 7, bytes: 1450, at: 1_800_000_000_000.25 };
    expect(decodeProbePayload(encodeProbePayload(word))).to.deep.equal(word);
    expect(decodeProbePayload(new Uint8Array(56))).to.equal(undefined);
    expect(decodeProbePayload(new Uint8Array(3))).to.equal(undefined);
  });
});
