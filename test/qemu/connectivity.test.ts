import { readdirSync } from "node:fs";
import { join } from "node:path";
import { MAX_UPTIME_MS } from "../hosts/host.ts";
import type { QemuHost } from "../hosts/qemu-host.ts";
import { QEMU_NEEDS } from "../hosts/serial-shell.ts";
import { describePeer } from "../support/machine/needs.ts";
import { bootWithPrograms, expectGuestSuites } from "./guest-programs.ts";

const RECORDINGS = join(import.meta.dir, "../golden/nomad");

describePeer("the connectivity matrix on Debian's stock kernel", QEMU_NEEDS, function () {
  this.timeout(MAX_UPTIME_MS);
  let vm: QemuHost;

  before(async () => {
    // The bundled stand-in for Nomad looks for its recordings relative to /suite.
    const recordings = readdirSync(RECORDINGS).map((name) => [
      `/golden/nomad/${name}`,
      Bun.file(join(RECORDINGS, name)),
    ]);
    vm = await bootWithPrograms(["connectivity-guest.ts"], Object.fromEntries(recordings));
  });
  after(() => vm?.stop());

  it("holds with IPVS", () => {
    // The name servers of a Mesos task extend the host's resolv.conf, which the image lacks.
    const setup = `
      modprobe --all br_netfilter ip_vs overlay
      touch /etc/resolv.conf
      export TEST_LEVEL=full`;
    return expectGuestSuites(vm, "connectivity-guest.ts", setup);
  });
});
