import { expect } from "chai";
import { buildAddCommands } from "../../../firewall/commands.ts";
import { buildMacSpoofEntry, MAC_SPOOF } from "../../../firewall/macspoof.ts";

const OWNER = { network: "dcos", containerId: "web-1", ifname: "eth0" };

describe("MAC spoofing protection", () => {
  it("uses one shared rule and two elements per container", () => {
    const entry = buildMacSpoofEntry(OWNER, "veth01234567", "02:00:00:00:00:05");
    expect(buildAddCommands(entry, undefined).map(String)).to.deep.equal([
      "add table bridge dcos_macspoof",
      "add set bridge dcos_macspoof guarded { type ifname ; }",
      "add set bridge dcos_macspoof allowed { type ifname . ether_addr ; }",
      "add chain bridge dcos_macspoof prerouting { type filter hook prerouting priority -300 ; policy accept ; }",
      "add rule bridge dcos_macspoof prerouting iifname @guarded iifname . ether saddr != @allowed drop",
      'create element bridge dcos_macspoof guarded { "veth01234567" comment "dcos web-1 eth0" }',
      'create element bridge dcos_macspoof allowed { "veth01234567" . 02:00:00:00:00:05 comment "dcos web-1 eth0" }',
    ]);
    const [element] = entry.elements;
    expect(element && MAC_SPOOF.describe(element)).to.equal("MAC spoofing protection for bridge port veth01234567");
  });
});
