import { expect } from "chai";
import { MAX_UPTIME_MS } from "../hosts/host.ts";
import type { QemuHost } from "../hosts/qemu-host.ts";
import { describePeer } from "../support/peer-needs.ts";
import { bootWithPrograms, QEMU_NEEDS } from "./guest-programs.ts";

describePeer("the flow cache on Debian's stock kernel", QEMU_NEEDS, function () {
  this.timeout(MAX_UPTIME_MS);
  let vm: QemuHost;

  before(async () => {
    vm = await bootWithPrograms(["flow-cache-guest.ts"]);
  });
  after(() => vm?.stop());

  it("passes the checks of packets, firewalls and the lifecycle", async () => {
    // The suite takes longer than one script may, so it runs in the background.
    await vm.must(`
      modprobe br_netfilter; chmod 755 /suite/bun; uname -r >/run/suite.log
      export DCOS_NET_EXECUTABLE=$(command -v dcos-net)
      (set +e; /suite/bun /suite/flow-cache-guest.ts; echo $? >/run/suite.status) >>/run/suite.log 2>&1 &`);
    let [output, status] = ["", ""];
    while (status === "") {
      status = await vm.must("sleep 20; cat /run/suite.status 2>/dev/null || true");
      const log = await vm.must("cat /run/suite.log");
      process.stdout.write(log.slice(output.length));
      output = log;
    }
    expect(status, output).to.equal("0");
    expect(output).to.match(/ [1-9]\d* passing/);
  });
});
