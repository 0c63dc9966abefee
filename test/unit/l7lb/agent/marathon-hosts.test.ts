import { expect } from "chai";
import { HostAddresses } from "../../../../l7lb/agent/marathon-hosts.ts";
import { fakeClock } from "../../../support/fake-clock.ts";

function create(lookup: () => Promise<string>, saved: Record<string, string> = {}) {
  const [clock, state] = [fakeClock(), { saved, changes: 0 }];
  const hosts = new HostAddresses({
    clock,
    lookup,
    saved,
    save: (addresses) => void Object.assign(state, { saved: addresses }),
    onChange: () => void Object.assign(state, { changes: state.changes + 1 }),
  });
  return { hosts, clock, state };
}

describe("HostAddresses", () => {
  const AGENT = new Set(["agent"]);
  const fail = (): Promise<string> => Promise.reject(new Error("ENOTFOUND"));

  it("keeps the last address if lookups fail, even after a restart", async () => {
    let lookup = (): Promise<string> => Promise.resolve("10.0.0.1");
    const { hosts, clock, state } = create(() => lookup());
    await hosts.track(AGENT);
    lookup = fail;
    await clock.advance(120_000);
    expect(hosts.addressOf("agent")).to.equal("10.0.0.1");
    hosts.stop();
    expect(clock.pending()).to.equal(0);
    const restarted = create(fail, state.saved).hosts;
    await restarted.track(AGENT);
    expect(restarted.addressOf("agent")).to.equal("10.0.0.1");
  });

  it("waits 2 seconds for a new hostname, and reports a later address", async () => {
    const answer = Promise.withResolvers<string>();
    const { hosts, clock, state } = create(() => answer.promise);
    const tracking = hosts.track(AGENT);
    await clock.advance(2000);
    await tracking;
    expect(hosts.addressOf("agent")).to.equal(undefined);
    answer.resolve("10.0.0.2");
    await clock.advance(0);
    expect([hosts.addressOf("agent"), state.changes]).to.deep.equal(["10.0.0.2", 1]);
  });
});
