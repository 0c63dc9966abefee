import { expect } from "chai";
import { type Case, ClientMonitor, type Outcome } from "../../../../diagnosis/canary/clients.ts";
import { fakeClock } from "../../../support/fake-clock.ts";

const PATH = { protocol: "tcp", client: "9.0.0.2", destination: "11.0.0.1", port: 80, backend: "9.0.1.2" } as const;
const SILENCE = { ...PATH, attempts: 2, accepted: 0, resets: 0 };
const FAULT: Outcome = {
  client: PATH.client,
  name: "11.0.0.1:80",
  subjects: [],
  severity: "failing",
  traits: { hasWorked: true, client: "container", server: "container", isVip: true },
  explanation: { kind: "rule", cause: "a rule drops the request", notes: [] },
};

function setUp(outcome: Outcome) {
  const clock = fakeClock();
  const monitor = new ClientMonitor(clock);
  const captured: Case[] = [];
  /** Runs one poll for every 2 seconds. */
  const runFor = async (seconds: number, observe: (second: number) => void = () => {}) => {
    for (let second = 0; second < seconds; second += 2) {
      await clock.advance(2000);
      observe(second);
      monitor.finishReading();
      await monitor.examine((path) => async () => {
        captured.push(path);
        return outcome;
      });
    }
  };
  return { monitor, captured, runFor };
}

describe("the monitor of real clients", () => {
  it("captures a path after two failed readings, and clears it with the first success", async () => {
    const { monitor, captured, runFor } = setUp(FAULT);
    await runFor(2, () => monitor.count({ ...SILENCE, accepted: 2 }));
    await runFor(2, () => monitor.count(SILENCE));
    expect(captured).to.deep.equal([]);
    await runFor(2, () => monitor.count(SILENCE));
    expect(captured).to.deep.equal([{ ...PATH, worked: "translated", hasResets: false, hasDrops: false }]);
    expect(monitor.failures()).to.have.length(1);
    monitor.count({ ...SILENCE, accepted: 2 });
    expect(monitor.failures()).to.deep.equal([]);
  });

  it("discards a capture that a repair has overtaken, and reports a path that still fails afterwards", async () => {
    const { monitor, runFor } = setUp(FAULT);
    await runFor(4, () => monitor.count(SILENCE));
    monitor.forget(({ port }) => port === 81);
    expect(monitor.failures()).to.have.length(1);
    monitor.fail(PATH, "drop");
    await monitor.examine(() => async () => {
      monitor.forget(({ port }) => port === 80);
      return FAULT;
    });
    expect(monitor.failures()).to.deep.equal([]);
    await runFor(4, () => monitor.count(SILENCE));
    expect(monitor.failures()).to.have.length(1);
  });

  it("captures a single unanswered attempt only on a path that worked", async () => {
    const { monitor, captured, runFor } = setUp("unseen");
    monitor.count({ ...SILENCE, accepted: 2 });
    for (const port of [80, 81]) monitor.count({ ...SILENCE, port });
    await runFor(20);
    expect(captured.map(({ port }) => port)).to.deep.equal([80]);
  });

  it("does not capture a busy path with attempts in flight", async () => {
    const { monitor, captured, runFor } = setUp(FAULT);
    await runFor(20, () => monitor.count({ ...SILENCE, attempts: 50, accepted: 49 }));
    await runFor(20, (second) => second === 0 && monitor.count({ ...SILENCE, attempts: 0, accepted: 1 }));
    expect(captured).to.deep.equal([]);
  });

  it("clears a path that goes quiet, and needs a new capture if it fails again", async () => {
    const { monitor, runFor } = setUp(FAULT);
    await runFor(4, () => monitor.fail(PATH, "drop"));
    await runFor(12);
    expect(monitor.failures()).to.have.length(1);
    await runFor(2);
    expect(monitor.failures()).to.deep.equal([]);
    monitor.fail(PATH, "drop");
    expect(monitor.failures()).to.deep.equal([]);
  });

  it("ignores a scan, and UDP that never had a reply", async () => {
    const { monitor, captured, runFor } = setUp(FAULT);
    await runFor(60, (second) => {
      monitor.count({ ...SILENCE, protocol: "udp" });
      for (let port = 0; port < 500; port++) monitor.count({ ...SILENCE, port: second * 500 + port });
    });
    expect(captured).to.deep.equal([]);
  });

  it("captures a harmless failure less and less often", async () => {
    const { monitor, captured, runFor } = setUp("harmless");
    await runFor(600, () => monitor.count(SILENCE));
    expect(captured).to.have.length(5);
  });

  it("limits captures, and keeps room for a path that worked", async () => {
    const { monitor, captured, runFor } = setUp("harmless");
    const deny = () => {
      for (let port = 1000; port < 2000; port++) monitor.fail({ ...PATH, port }, "drop");
    };
    monitor.count({ ...SILENCE, accepted: 2 });
    await runFor(300, deny);
    expect(captured).to.have.length(13);
    await runFor(4, () => {
      deny();
      monitor.count(SILENCE);
    });
    expect(captured.at(-1)).to.include({ port: 80 });
  });
});
