import type { Mac } from "../kernel/kernel.ts";
import { HOOKS } from "../kernel/packet-path/hooks.ts";
import { INPUT_LINK, SOURCE_MAC } from "../kernel/packet-path/rules/fields.ts";
import { drop, inSet, notInSet } from "../kernel/packet-path/rules/statements.ts";
import type { FirewallEntry, FirewallTable } from "./commands.ts";
import type { Owner } from "./owner.ts";

/** Implements `macspoofchk`: a protected bridge port may send frames only from its container's MAC address. */
export const MAC_SPOOF: FirewallTable = {
  family: "bridge",
  name: "dcos_macspoof",
  sets: [
    { name: "guarded", key: ["ifname"] },
    { name: "allowed", key: ["ifname", "ether_addr"] },
  ],
  listChains: () => [
    {
      name: "prerouting",
      hook: HOOKS.macSpoofing.prerouting,
      rules: [[inSet([INPUT_LINK], "guarded"), notInSet([INPUT_LINK, SOURCE_MAC], "allowed"), drop]],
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
