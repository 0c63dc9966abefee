import type { Mac } from "../kernel/kernel.ts";
import type { FirewallEntry, FirewallTable } from "./commands.ts";
import type { Owner } from "./owner.ts";

/** Implements `macspoofchk`: a protected bridge port may send frames only from its container's MAC address. */
export const MAC_SPOOF: FirewallTable = {
  family: "bridge",
  name: "dcos_macspoof",
  since: "eb7dac5",
  sets: [
    { name: "guarded", kind: "set", type: "ifname" },
    { name: "allowed", kind: "set", type: "ifname . ether_addr" },
  ],
  chains: [
    {
      name: "prerouting",
      hook: "type filter hook prerouting priority -300;",
      rules: ["iifname @guarded iifname . ether saddr != @allowed drop"],
    },
  ],
  describe: ({ key: [port] }) => `MAC spoofing protection for bridge port ${port}`,
};

/** Returns the entry that restricts the host-side veth `port` to the source address `mac`. */
export function buildMacSpoofEntry(owner: Owner, port: string, mac: Mac): FirewallEntry {
  return {
    table: MAC_SPOOF,
    owner,
    chains: [],
    elements: [
      { set: "guarded", key: [port], data: [] },
      { set: "allowed", key: [port, mac], data: [] },
    ],
    addresses: [port],
    conflicts: [],
  };
}
