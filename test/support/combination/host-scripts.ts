import { CANARY_PORT } from "../../../diagnosis/canary/agent/echo.ts";
import { CANARY_VIP } from "../../../lib/dcos/names.ts";
import { OUTSIDER } from "../traffic/encrypted-lab.ts";
import type { Combination, EncryptionMode, Firewall, Uplink } from "./draw.ts";
import { getNodeAddress, type NodeNumber, PORTS, SECOND_ADDRESS, TENANT_RANGES } from "./topology.ts";

// The shell scripts with which an operator or a network manager changes a host.

const VLAN = 7;
/** The canary reports a firewall that closes the default ports of the layer 7 load balancer. */
const LAYER7_PORTS = [80, 443, 9090, 9091];
const UPLINK_NAMES: Readonly<Record<Uplink, string>> = {
  plain: "eth0",
  bond: "bond0",
  vlan: "vlan0",
  "vlan on bond": "vlan0",
};

type HostNetwork = Pick<Combination, "uplink" | "hasSecondAddress">;

/** Builds the uplink on top of `eth0`. */
export function buildLinkScript(uplink: Uplink): string {
  const hasBond = uplink.includes("bond");
  const bond = `
    ip link add name bond0 type bond mode active-backup
    ip link set eth0 down; ip link set eth0 master bond0; ip link set bond0 up`;
  const vlan = `ip link add link ${hasBond ? "bond0" : "eth0"} name vlan0 type vlan id ${VLAN}`;
  return ["ip link set eth0 up", hasBond ? bond : "", uplink.includes("vlan") ? vlan : ""].join("\n");
}

/** Replaces the uplink of an earlier combination, with its addresses and qdiscs. */
export function buildNodeScript(node: NodeNumber, network: HostNetwork): string {
  return `
    for link in vlan0 bond0; do ip link delete $link 2>/dev/null || true; done
    for link in eth0 vtep1024; do
      for qdisc in root clsact; do tc qdisc delete dev $link $qdisc 2>/dev/null || true; done
    done
    ip address flush dev eth0 scope global
    ${buildLinkScript(network.uplink)}
    ${buildAddressScript(node, network)}`;
}

/** Moves the outside machine to the nodes' segment. */
export function buildOutsideScript(uplink: Uplink): string {
  const hasVlan = uplink.includes("vlan");
  const link = hasVlan ? "vlan0" : "underlay";
  return `
    ip link delete vlan0 2>/dev/null || true
    ip address flush dev underlay scope global
    ${hasVlan ? `ip link add link underlay name vlan0 up type vlan id ${VLAN}` : ""}
    ip address add ${OUTSIDER[4]}/24 dev ${link}; ip address add ${OUTSIDER[6]}/64 dev ${link} nodad`;
}

/** The link loses its IPv6 addresses and its routes, which a network manager then restores. */
export function buildUplinkRestartScript(node: NodeNumber, network: HostNetwork): string {
  return `ip link set ${UPLINK_NAMES[network.uplink]} down\n${buildAddressScript(node, network)}`;
}

/** Without default routes, a packet that misses the tunnel would never appear on the underlay. */
function buildAddressScript(node: NodeNumber, { uplink, hasSecondAddress }: HostNetwork): string {
  const link = UPLINK_NAMES[uplink];
  const second = hasSecondAddress && node === 2 ? [SECOND_ADDRESS] : [];
  const first = { 4: getNodeAddress(node, 4), 6: getNodeAddress(node, 6) };
  // A node advertises the first address that the kernel lists: the oldest for IPv4, and the newest for IPv6.
  return `
    ip link set ${link} up
    ${[first, ...second].map((each) => `ip address replace ${each[4]}/24 dev ${link}`).join("\n")}
    ${[...second, first].map((each) => `ip address replace ${each[6]}/64 dev ${link} nodad`).join("\n")}
    ip route replace default via ${OUTSIDER[4]}; ip route replace default via ${OUTSIDER[6]}`;
}

/** Adds a traffic shaper whose limit the test never reaches, and another program's filter that passes everything. */
export function buildQdiscScript(uplink: Uplink, encryption: EncryptionMode): string {
  // A node that requires encryption has no VXLAN device.
  const tunnel = encryption === "required" ? "dcos-wg" : "vtep1024";
  return `
    for link in ${UPLINK_NAMES[uplink]} ${tunnel}; do
      tc qdisc replace dev $link root tbf rate 10gbit burst 10m limit 10m
      tc qdisc show dev $link | grep -q clsact || tc qdisc add dev $link clsact
      tc filter replace dev $link ingress pref 9 handle 1 bpf bytecode '1,6 0 0 0'
    done`;
}

/** Adds or removes a rule without touching the other tables. */
export function buildUserRuleScript(isPresent: boolean): string {
  const rules = [
    `ip saddr ${TENANT_RANGES[4]} ip daddr ${TENANT_RANGES[4]}`,
    `ip6 saddr ${TENANT_RANGES[6]} ip6 daddr ${TENANT_RANGES[6]}`,
  ]
    .map((match) => `${match} meta l4proto { tcp, udp } drop;`)
    .join(" ");
  return isPresent
    ? `nft 'table inet user { chain forward { type filter hook forward priority filter; ${rules} }; }'`
    : "nft delete table inet user";
}

/**
 * Loads a ruleset as Debian's nftables.service does. The rules follow "Firewall" in docs/start/install.md. With
 * `ct state new`, they admit no untracked packet except DNS and ICMP, for which `dcos-net status` demands rules.
 */
export function buildFirewallScript(firewall: Firewall): string {
  const isNew = firewall === "ct state new" ? "ct state new" : "";
  const start = "policy drop; ct state established,related accept; ct state invalid drop";
  const toBridges = ["iifname", "oifname"].flatMap((key) => ["m-*", "d-*"].map((name) => `${key} "${name}"`));
  const table = `
    table inet filter {
      chain input {
        type filter hook input priority filter; ${start}
        iifname "lo" accept
        meta l4proto { icmp, icmpv6 } accept
        meta l4proto { tcp, udp } th dport 53 accept
        ${isNew} meta l4proto { tcp, udp } th dport { 62501, 64000, 64001 } accept
        ${isNew} meta l4proto { tcp, udp } th dport { ${[...Object.values(PORTS), ...LAYER7_PORTS].join(", ")} } accept
        ${isNew} ip daddr ${CANARY_VIP} tcp dport ${CANARY_PORT} accept
      }
      chain forward {
        type filter hook forward priority filter; ${start}
        meta l4proto icmpv6 accept
        ${toBridges.map((match) => `${isNew} ${match} accept`).join("\n")}
      }
    }`;
  return `nft -f - <<'RULES'\nflush ruleset\n${firewall === "none" ? "" : table}\nRULES`;
}
