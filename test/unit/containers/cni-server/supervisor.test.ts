import { expect } from "chai";
import type { CniServerStatus } from "../../../../containers/cni-server/rules.ts";
import { CniServerSupervisor, type SupervisorOptions } from "../../../../containers/cni-server/supervisor.ts";
import { ListenerStats } from "../../../../lib/listeners/stats.ts";
import { Retries } from "../../../../lib/scheduling/retries.ts";
import { fakeClock } from "../../../support/fake-clock.ts";
import { silentLog } from "../../cluster/allocation/fixture.ts";

const NEVER = new Promise<never>(() => {});
const STATUS = {
  listener: new ListenerStats("cni").report(0),
  calls: { served: 0, declined: 0, other_mount_namespace: 0 },
};

/** Only the first server has the fault. No server ever exits, like a process that is blocked in the kernel. */
function supervise(fault?: "hung" | "never ready", readStatus = (): CniServerStatus => STATUS) {
  const clock = fakeClock();
  const retries = new Retries(clock, silentLog);
  const events: string[] = [];
  const spawn: SupervisorOptions["spawn"] = (onStatus) => {
    const ownFault = events.length === 0 ? fault : undefined;
    return {
      pid: events.push("spawn"),
      ready: ownFault === "never ready" ? NEVER : Promise.resolve(),
      exited: NEVER,
      requestStatus: () => ownFault ?? onStatus(readStatus()),
      isSuspended: () => false,
      requestExit() {},
      kill: () => events.push("kill"),
    };
  };
  return { clock, retries, events, supervisor: new CniServerSupervisor({ spawn, retries, clock, log: silentLog }) };
}

describe("the CNI server supervisor", () => {
  it("replaces a hung server and reports the restart for ten minutes", async () => {
    const { clock, events, supervisor } = supervise("hung");
    await clock.advance(13_000);
    expect(supervisor.report().recentFailure).to.equal("the process did not respond for 10 s");
    await clock.advance(600_000);
    expect(supervisor.report()).to.include({ restarts: 1, recentFailure: undefined });
    expect(events).to.deep.equal(["spawn", "kill", "spawn"]);
  });

  it("reports a caller in another mount namespace until the server that saw it withdraws it", async () => {
    const declined = { ...STATUS, calls: { ...STATUS.calls, other_mount_namespace: 1 } };
    let status: CniServerStatus = STATUS;
    const { clock, supervisor } = supervise(undefined, () => status);
    const report = async (next: CniServerStatus) => {
      status = next;
      await clock.advance(4000);
      return supervisor.report().recentIsolatedCaller;
    };
    expect(await report({ ...declined, isolatedCaller: "/shop.service" })).to.equal("/shop.service");
    expect(await report(STATUS), "from a new server").to.equal("/shop.service");
    expect(await report(declined)).to.equal(undefined);
  });

  it("replaces a server that never becomes ready", async () => {
    const { clock, events, retries } = supervise("never ready");
    await clock.advance(30_000);
    await clock.advance(500);
    expect(retries.list()[0]?.problem).to.include("did not start within 30 s");
    await clock.advance(1000);
    expect(events).to.deep.equal(["spawn", "kill", "spawn"]);
  });

  it("tolerates a pause of the agent, and stops even if the server does not exit", async () => {
    const { clock, events, supervisor } = supervise();
    await clock.advance(2000);
    clock.spend(60_000);
    await clock.advance(2000);
    await Promise.all([supervisor.stop(), clock.advance(3000)]);
    expect([events, clock.pending()]).to.deep.equal([["spawn", "kill"], 0]);
  });
});
