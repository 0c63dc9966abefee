import { expect } from "chai";
import { SystemdNotifier } from "../../../../../diagnosis/agent/systemd/notifier.ts";
import { createJsonLog } from "../../../../../lib/log.ts";
import { fakeClock } from "../../../../support/fake-clock.ts";

/** Runs a notifier for a minute, and returns the times at which it sent a message. Conditions hold from given times. */
async function timesOf(prefix: string, { synced = 0, serving = 0, accepted = 0, watchdogMs = 0 }): Promise<number[]> {
  const clock = fakeClock();
  const start = clock.monotonic();
  const elapsed = () => clock.monotonic() - start;
  const times: number[] = [];
  const notifier = new SystemdNotifier({
    clock,
    log: createJsonLog(
      "test",
      "error",
      () => new Date(0),
      () => {},
    ),
    watchdogMs,
    send(message) {
      if (elapsed() < accepted) throw new Error("EAGAIN");
      if (message.startsWith(prefix)) times.push(elapsed());
    },
    isSynced: () => elapsed() >= synced,
    isServing: () => elapsed() >= serving,
  });
  notifier.ready();
  await clock.advance(60_000);
  notifier.stop();
  await clock.advance(60_000);
  return times;
}

describe("systemd notifications", () => {
  const never = Number.POSITIVE_INFINITY;
  for (const [when, conditions, expectedMs] of [
    ["after the initial sync", { synced: 15_000 }, 15_000],
    ["when names resolve", { synced: 1000, serving: 2000 }, 2000],
    ["despite a lasting problem", { synced: 1000, serving: never }, 11_000],
    ["if the initial sync never completes", { synced: never, serving: never }, 40_000],
    ["after systemd's queue has drained", { accepted: 500 }, 500],
  ] as const) {
    it(`report readiness once, ${when}`, async () => {
      expect(await timesOf("READY=1", conditions)).to.deep.equal([expectedMs]);
    });
  }

  it("ping an enabled watchdog until the agent stops", async () => {
    expect(await timesOf("WATCHDOG=1", { watchdogMs: 60_000 })).to.have.length(6);
    expect(await timesOf("WATCHDOG=1", {})).to.deep.equal([]);
  });
});
