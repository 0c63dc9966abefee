import { expect } from "chai";
import type { ClusterSource } from "../../cluster/source.ts";
import { FactView } from "../../facts/view.ts";
import { TRANSIT_TABLE } from "../../firewall/forwarding/record.ts";
import { TransitFilter } from "../../firewall/forwarding/transit-filter.ts";
import type { Cancel } from "../../lib/clock.ts";
import { Retries } from "../../lib/scheduling/retries.ts";
import { TransitReconciler } from "../../overlay/agent/transit/reconciler.ts";
import { FakeDisk } from "../fake-kernel/files.ts";
import { readConfig } from "../support/agent/settings.ts";
import { SILENT_LOG } from "../support/cluster/definition.ts";
import { nodeFact, sampleTask, taskFact } from "../support/cluster/facts.ts";
import { fakeClock } from "../support/fake-clock.ts";
import { needsRoot } from "../support/needs-root.ts";
import { openRealFixture } from "./fixture.ts";

const RULE = "ip daddr 172.17.0.2 tcp dport 80 accept";
const BACKEND = sampleTask({ runtime: "docker", mode: "bridge", addresses: [{ address: "172.17.0.2" }] });

describe("the transit filter of a host with `host_firewall off`", () => {
  before(needsRoot);

  function startAgent(cleanup: DisposableStack) {
    const fixture = openRealFixture();
    cleanup.defer(() => fixture.close());
    const { kernel } = fixture;
    kernel.setSysctl("net/ipv4/ip_forward", "0");
    const files = { ...new FakeDisk().files(), lock: () => ({ release() {} }) };
    const [view, clock, log] = [new FactView(), fakeClock(), SILENT_LOG];
    view.apply([{ type: "put", fact: nodeFact("n1") }]);
    const source = { self: { addresses: BACKEND.agent.addresses }, facts: { view } } as unknown as ClusterSource;
    const { config } = readConfig({ text: '{ "host_firewall": "off" }', file: "test", env: {} });
    const own = (...cancels: readonly Cancel[]) => {
      for (const cancel of cancels) cleanup.defer(cancel);
    };
    const retries = new Retries(clock, log);
    const start = () => {
      const reconciler = new TransitReconciler({ config, kernel, files, log, clock, retries, own, source });
      cleanup.defer(() => reconciler.stop());
      return reconciler;
    };
    start().enableForwarding(4);
    return {
      start,
      readTable: () => kernel.nftables.table("ip", TRANSIT_TABLE),
      plugin: new TransitFilter({ kernel, files, family: 4, lockWaitMs: 0, note() {} }),
      async report(state: "running" | "terminal", version: number) {
        view.apply([{ type: "put", fact: taskFact("n1", { ...BACKEND, state }, version) }]);
        await clock.advance(100);
      },
    };
  }

  it("admits a virtual IP's backend on Docker's default bridge while it runs", async () => {
    using cleanup = new DisposableStack();
    const { readTable, report } = startAgent(cleanup);
    expect(readTable()).not.to.include(RULE);
    await report("running", 1);
    expect(readTable()).to.include(RULE);
    await report("terminal", 2);
    expect(readTable()).not.to.include(RULE);
  });

  it("keeps the backend if a plugin rebuilds the table, or if the agent restarts", async () => {
    using cleanup = new DisposableStack();
    const { readTable, report, plugin, start } = startAgent(cleanup);
    await report("running", 1);
    plugin.enable("cni-new");
    expect(readTable()).to.include("cni-new").and.include(RULE);
    start();
    expect(readTable()).to.include(RULE);
  });
});
