import { expect } from "chai";
import { MAX_UPTIME_MS } from "../hosts/host.ts";
import type { QemuHost } from "../hosts/qemu-host.ts";
import { QEMU_NEEDS } from "../hosts/serial-shell.ts";
import { describePeer } from "../support/machine/needs.ts";
import { describeEncryptedTunnel } from "../support/overlay/encryption/encryption-suite.ts";
import { WIREGUARD_CASES } from "../support/overlay/encryption/wireguard-cases.ts";
import { EncryptedLab } from "../support/traffic/encrypted-lab.ts";
import { bootWithPrograms } from "./guest-programs.ts";

describePeer("the WireGuard module of Debian's stock kernel", QEMU_NEEDS, function () {
  this.timeout(MAX_UPTIME_MS);
  let vm: QemuHost;

  before("boot", async () => {
    vm = await bootWithPrograms(["../support/overlay/encryption/wireguard-cases.ts"]);
    await vm.must("chmod 755 /suite/bun");
  });
  after(() => vm?.stop());

  describe("a device", () => {
    for (const title of Object.keys(WIREGUARD_CASES))
      it(title, async () =>
        expect(await vm.must(`/suite/bun /suite/wireguard-cases.ts "${title}"`)).to.equal("kernel"),
      );
  });

  describe("the encrypted tunnel", () => {
    const options = { directory: "/run/test", executable: "dcos-net", gapSeconds: 0.2 };
    describeEncryptedTunnel("kernel", () => new EncryptedLab(vm, options), true);
  });
});
