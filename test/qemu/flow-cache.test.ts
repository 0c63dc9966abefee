import { MAX_UPTIME_MS } from "../hosts/host.ts";
import type { QemuHost } from "../hosts/qemu-host.ts";
import { QEMU_NEEDS } from "../hosts/serial-shell.ts";
import { describePeer } from "../support/machine/needs.ts";
import { bootWithPrograms, expectGuestSuites } from "./guest-programs.ts";

describePeer("the flow cache on Debian's stock kernel", QEMU_NEEDS, function () {
  this.timeout(MAX_UPTIME_MS);
  let vm: QemuHost;

  before(async () => {
    vm = await bootWithPrograms(["flow-cache-guest.ts"]);
  });
  after(() => vm?.stop());

  it("passes the checks of packets, firewalls and the lifecycle", () =>
    expectGuestSuites(vm, "flow-cache-guest.ts", "modprobe -a br_netfilter nf_conntrack"));
});
