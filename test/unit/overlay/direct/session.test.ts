import { expect } from "chai";
import { type Probe, ProbeSession, readProbe, writeProbe } from "../../../../overlay/direct/session.ts";

/** Two nodes. With `isAligned`, both send before either receives, which is the slowest timing. */
class Pair {
  readonly a = new ProbeSession(0xffff_fffe);
  readonly b = new ProbeSession(77);
  readonly #isAligned: boolean;
  #inFlight: Probe | undefined;

  constructor(isAligned: boolean) {
    this.#isAligned = isAligned;
  }

  tick(loses: "nothing" | "from a" | "from b" = "nothing"): void {
    const sent = this.a.advance();
    const probe = loses === "from a" ? undefined : sent;
    const arriving = this.#isAligned ? this.#inFlight : probe;
    this.#inFlight = probe;
    if (arriving !== undefined) this.b.receive(arriving);
    const answer = this.b.advance();
    if (loses !== "from b") this.a.receive(answer);
  }

  /** Returns the number of ticks until both nodes use the path, or until neither does if probes are lost. */
  settle(loses?: "from a" | "from b"): number {
    for (let ticks = 1; ticks < 1000; ticks++) {
      this.tick(loses);
      if ([this.a, this.b].every(({ state }) => (state === "direct") === (loses === undefined))) return ticks;
    }
    throw new Error("the nodes never agree");
  }

  breakDown(): void {
    for (let tick = 0; tick < 6; tick++) this.tick("from a");
  }
}

for (const isAligned of [false, true]) {
  describe(`the probes of a direct path with ${isAligned ? "aligned" : "alternating"} ticks`, () => {
    it("start to use the path within a few ticks", () => {
      expect(new Pair(isAligned).settle()).to.be.within(3, 6);
    });

    for (const direction of ["from a", "from b"] as const) {
      it(`stop both nodes within four ticks if the probes ${direction} are lost`, () => {
        const pair = new Pair(isAligned);
        pair.settle();
        expect(pair.settle(direction)).to.be.at.most(4);
      });

      it(`tolerate single losses ${direction}`, () => {
        const pair = new Pair(isAligned);
        pair.settle();
        for (let tick = 0; tick < 50; tick++) {
          pair.tick(tick % 5 === 0 ? direction : "nothing");
          expect([pair.a.state, pair.b.state]).to.deep.equal(["direct", "direct"]);
        }
      });
    }

    it("name the direction that fails", () => {
      const pair = new Pair(isAligned);
      pair.breakDown();
      expect([pair.a.state, pair.b.state]).to.deep.equal(["one-way", "silent"]);
    });

    it("wait longer after each failure, until the path has been stable", () => {
      const pair = new Pair(isAligned);
      pair.settle();
      const expectHold = (ticks: number) => {
        pair.breakDown();
        expect(pair.settle()).to.be.within(ticks, ticks + 3);
      };
      for (const ticks of [10, 20, 40, 80, 160, 320, 320]) expectHold(ticks);
      for (let tick = 0; tick < 600; tick++) pair.tick();
      expectHold(10);
    });
  });
}

describe("a probe", () => {
  it("confirms nothing unless it repeats a recent number", () => {
    const session = new ProbeSession(1000);
    const { number: first } = session.advance();
    for (let tick = 0; tick < 20; tick++) {
      const { number } = session.advance();
      for (const echo of [0, 1000, first, number + 1]) session.receive({ number: 5, echo, isReady: true });
      expect(session.state).not.to.equal("direct");
    }
  });

  it("has a fixed wire format", () => {
    const probe = { number: 0xfffe_0001, echo: 2, isReady: true };
    const datagram = new Uint8Array(12);
    writeProbe(datagram, probe);
    expect(datagram.toHex()).to.equal("0101fffe0001000000020000");
    expect(readProbe(datagram)).to.deep.equal(probe);
    expect([readProbe(datagram.subarray(0, 9)), readProbe(datagram.with(0, 2))]).to.deep.equal([undefined, undefined]);
  });
});
