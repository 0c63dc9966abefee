import { expect } from "chai";
import { parseSystemdUnit } from "../../../../agent/host/port-holder.ts";

describe("systemd service lookup", () => {
  it("finds the service and ignores cgroups created by a container", () => {
    expect(parseSystemdUnit("0::/system.slice/dnsmasq.service")).to.equal("dnsmasq.service");
    expect(parseSystemdUnit("0::/system.slice/system-getty.slice/getty@tty1.service/x")).to.equal("getty@tty1.service");
    expect(parseSystemdUnit("12:pids:/\n1:name=systemd:/system.slice/named.service\n")).to.equal("named.service");
    expect(parseSystemdUnit("0::/machine.slice/libpod-5.scope/container/ssh.service")).to.equal(undefined);
    expect(parseSystemdUnit("0::/system.slice/x;reboot.service")).to.equal(undefined);
    expect(parseSystemdUnit("0::/")).to.equal(undefined);
  });
});
