import { diagnose } from "../../diagnosis/diagnose.ts";
import { EXAMPLES, HEALTHY_NODE, SEEN_AT } from "./diagnosis-examples.ts";
import { RULES } from "./features.ts";

/** Returns the commands in a remedy. An option in backticks, such as `--force`, is not a command. */
export function listCommands(remedy: string): string[] {
  return Array.from(remedy.matchAll(/`([^`-][^`]*)`/g), ([, command = ""]) => command);
}

/** Every command that the example findings print. */
export function listPrintedCommands(): { readonly kind: string; readonly command: string }[] {
  return Object.values(EXAMPLES)
    .flat()
    .flatMap((seen) => diagnose({ ...HEALTHY_NODE, ...seen }, () => SEEN_AT, RULES))
    .flatMap(({ kind, remedy }) => listCommands(remedy).map((command) => ({ kind, command })));
}

/** Commands that only show information. test/cluster/faults.test.ts runs each one as printed, on a healthy lab. */
export const INSPECTIONS =
  /^(?:dcos-net (?:status|preflight|config check|\w+ (?:ls|show))|ip (?:route|-br address|-s link)|ss .*|lslocks)$/;

/** A finding's kind, and the beginning of a command that it prints. */
type Printed = readonly [kind: string, command: string];

/** Commands that a fault in test/support/faults.ts takes from the finding and runs. The fault's test asserts this. */
export const RUN_BY_FAULT: readonly (readonly [...Printed, fault: string])[] = [
  ["elsewhere", "nft insert", "another program's rule drops tunnel traffic"],
  ["dropped", "iptables -I", "a FORWARD rule drops container traffic"],
  ["dropped", "nft insert", "a firewall drops gossip"],
  ["tunnel-lossy", "dcos-net trace", "the network has partial packet loss"],
  ["detour", "ip rule add", "a VPN routing rule captures overlay traffic"],
  ["detour", "ip route del", "a more specific route overrides the overlay route"],
  ["link-dead", "ip link set", "the link is down"],
  ["agent-hung", "kill -CONT", "the agent is suspended"],
  ["address-twice", "nsenter", "two containers have the same address"],
  ["disk", "du -ax", "a full disk prevents writing leases"],
  ["disk", "mount -o", "a file system is mounted read-only"],
  ["descriptors", "prlimit", "the agent runs out of file descriptors"],
  ["dns-address", "kill", "another program is bound to port 53"],
  ["addresses-exhausted", "dcos-net ipam gc", "leaked leases fill the CNI addresses"],
  ["upstreams-dead", "dcos-net config set", "the only upstream answers SERVFAIL to every query"],
  ["upstream", "dcos-net config set", "one of two upstreams is down"],
  ["label-shared", "dcos-net binding add", "two frameworks claim one virtual IP"],
  ["node-missing", "dcos-net node forget", "a host was decommissioned"],
  ["no-master", "dcos-net node promote", "the only master is lost"],
];

/** Commands that another test takes from the finding and runs. */
export const RUN_BY_FILE: readonly (readonly [...Printed, file: string])[] = [
  ["client-fails", "nft delete rule", "test/cluster/canary-clients.test.ts"],
  ["dns-dropped", "nft 'insert", "test/kernel/diagnosis.test.ts"],
  ["drop-predicted", "nft insert", "test/cluster/firewall-remedies.test.ts"],
  ["l7-backend-unreachable", "dcos-net trace", "test/cluster/l7.test.ts"],
  ["traffic-fails", "nft delete rule", "test/cluster/canary-faults.test.ts"],
];

/** Programs that no test runs as printed, with the reason. */
export const UNAVAILABLE_PROGRAMS: Readonly<Record<string, string>> = {
  systemctl: "labs do not run systemd",
  journalctl: "labs do not run systemd",
  timedatectl: "labs do not run systemd",
  "firewall-cmd": "labs do not run firewalld",
  modprobe: "it changes the kernel of the machine that runs the tests",
  dmesg: "it reads the kernel log of the machine that runs the tests",
};

/** The remaining commands that no test takes from the finding. Do not add to this list: write a fault instead. */
export const NOT_RUN: readonly Printed[] = [
  // These limits apply to the whole machine that runs the tests.
  ["conntrack-full", "sysctl -w"],
  ["neighbors-full", "sysctl -w"],
  ["agent-absent", "dcos-net init"],
  ["agent-absent", "dcos-net join"],
  ["agent-ended", "dcos-net config check && systemctl"],
  ["agent-hung", "kill -KILL"],
  ["leave-unfinished", "dcos-net leave"],
  ["node-untrusted", "dcos-net leave"],
  ["node-untrusted", "dcos-net join"],
  ["overlay-refused", "dcos-net node forget"],
  ["changed-by-others", "grep -rs"],
  ["subnet-conflict", "dcos-net node renumber"],
  ["subnet-conflict", "dcos-net node forget"],
  ["tunnel-narrow", "dcos-net config set"],
  ["source-failing", "timeout 5 docker"],
  ["publisher-down", "dcos-net migrate finish"],
  ["migration-outdated", "dcos-net migrate apply"],
  ["upstreams-none", "dcos-net config set"],
  ["policy-labels", "dcos-net task show"],
  ["setting-ignored", "dcos-net config set"],
  ["network-conflict", "dcos-net network rm"],
];
