import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import type { Kernel } from "../../kernel/kernel.ts";
import { openLinux } from "../../kernel/linux.ts";
import { VipReconciler } from "../../l4lb/apply.ts";
import { openNftablesDataplane } from "../../l4lb/dataplanes/nftables.ts";
import { newVipMetrics } from "../../l4lb/metric.ts";
import { serviceName } from "../../l4lb/service.ts";
import { systemClock } from "../../lib/clock.ts";
import { planeWith } from "../bench/vip-nft-plane.ts";
import { Namespaces } from "../support/kernel/namespaces.ts";
import { type Failure, failingKernel } from "../support/l4lb/failing-kernel.ts";
import { expectConvergence } from "../support/l4lb/vip-refusals.ts";
import { service } from "../support/l4lb/vip-services.ts";
import { restAtFullLevel } from "../support/level.ts";
import { needsRoot } from "../support/needs-root.ts";

restAtFullLevel();

describe("virtual IP reconciler with failing calls to the real kernel", () => {
  const directory = mkdtempSync(join(tmpdir(), "dcos-net-refusals-"));
  const machine = openLinux();
  let count = 0;
  before(needsRoot);
  after(() => {
    machine.close();
    rmSync(directory, { recursive: true });
  });

  function open() {
    const namespaces = new Namespaces(machine, directory);
    const { kernel } = namespaces.open(String(count++));
    kernel.apply([{ do: "link.set", dev: "lo", set: { up: true } }]);
    return { kernel, close: () => namespaces.close() };
  }
  const planeOf = (kernel: Kernel) => openNftablesDataplane(kernel, systemClock);

  it("converges on nftables", async () => {
    const stats = await expectConvergence(open, planeOf, 40);
    expect(stats.failures).to.be.greaterThan(40);
    expect(stats.refusals).to.be.greaterThan(5);
    expect(stats.failedPasses).to.be.greaterThan(5);
  });

  const WEB = [service("tcp 11.0.0.1:80", ["9.0.1.5", "9.0.1.6"]), service("tcp [fd11::1]:80", ["fd01:b::5"])];

  it("installs services if libnftables rejects integer keys", () => {
    const { kernel, close } = open();
    const { run } = kernel.nftables;
    // Newer versions reject this form with the same message.
    const reword = (text: string) => text.replace(/typeof .*;/, "type mark . integer : mark ;");
    // The other commands stay objects, because text would send directly encoded commands through libnftables.
    const refusing: typeof run = (commands) =>
      run(commands.map((each) => (`${each}`.includes("typeof") ? reword(`${each}`) : each)));
    Object.assign(kernel.nftables, { run: refusing });
    try {
      planeWith(kernel, WEB).close();
      expect(kernel.nftables.table("inet", "dcos_l4lb")).to.include(". mark :");
      expect(planeOf(kernel).read()).to.deep.equal(WEB);
    } finally {
      close();
    }
  });

  it("creates a table that nft can restore from its own listing", () => {
    const [saved, booted] = [open(), open()];
    try {
      planeWith(saved.kernel, WEB).close();
      booted.kernel.nftables.run([saved.kernel.nftables.table("inet", "dcos_l4lb") ?? ""]);
      expect(booted.kernel.nftables.rawElements("inet", "dcos_l4lb", "random4_2")).to.have.length(2);
    } finally {
      saved.close();
      booted.close();
    }
  });

  it("adds the chains of the first service in the next pass if the kernel refuses them once", () => {
    const listChains = (failures: Failure[]) => {
      const { kernel, close } = open();
      let isFailing = false;
      const plane = planeOf(failingKernel(kernel, () => (isFailing ? failures.shift() : undefined)));
      const reconciler = new VipReconciler({ dataplane: plane, metrics: newVipMetrics(), monotonic: () => 0 });
      const after = service("tcp 11.0.0.1:80", []);
      try {
        for (let pass = 0; pass < 2; pass++) reconciler.reconcile(new Map(), true);
        isFailing = true;
        reconciler.change([[serviceName(after), { before: undefined, after }]], true);
        reconciler.reconcile(new Map([[serviceName(after), after]]), true);
        return kernel.nftables.chains("inet", "dcos_l4lb");
      } finally {
        plane.close();
        close();
      }
    };
    expect(listChains([{ errno: "ENOBUFS", isDone: false }])).to.deep.equal(listChains([]));
  });

  it("detects an applied change on the next pass after a lost reply and a failed read", () => {
    const { kernel, close } = open();
    const failures: Failure[] = [];
    const plane = planeOf(failingKernel(kernel, () => failures.shift()));
    const reconciler = new VipReconciler({ dataplane: plane, metrics: newVipMetrics(), monotonic: () => 0 });
    try {
      // The first service also creates chains, which would use up the failures.
      reconciler.reconcile(new Map(WEB.map((each) => [serviceName(each), each])), true);
      reconciler.reconcile(new Map(), true);
      failures.push({ errno: "ENOBUFS", isDone: true }, { errno: "ENOBUFS", isDone: false });
      const after = service("tcp [fd11::1]:1", []);
      expect(reconciler.change([[serviceName(after), { before: undefined, after }]], true)).to.have.length(1);
      expect(planeOf(kernel).read().map(serviceName), "what was made").to.deep.equal([serviceName(after)]);
      reconciler.reconcile(new Map(), true);
      expect(planeOf(kernel).read(), "after the pass").to.deep.equal([]);
    } finally {
      plane.close();
      close();
    }
  });
});
