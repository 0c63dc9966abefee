import { diagnose } from "../../../agent/health/diagnose.ts";
import { RULES } from "../agent/features.ts";
import { EXAMPLES, HEALTHY_NODE, SEEN_AT } from "./examples/all.ts";
import { listCommands } from "./remedies.ts";

/** Every command that the example findings print. */
export function listPrintedCommands(): { readonly kind: string; readonly command: string }[] {
  return Object.values(EXAMPLES)
    .flat()
    .flatMap((seen) => diagnose({ ...HEALTHY_NODE, ...seen }, () => SEEN_AT, RULES))
    .flatMap(({ kind, remedy }) => listCommands(remedy).map((command) => ({ kind, command })));
}

/** Commands that only show information. test/cluster/faults.test.ts runs each one as printed, on a healthy lab. */
export const INSPECTIONS =
  /^(?:dcos-net (?:status|ps|preflight|config check|\w+ (?:ls|show))|ip (?:r\w+|-br address|-s link)|ss .*|lslocks)$/;

/** A finding's kind, and the beginning of a command that it prints. */
type Printed = readonly [kind: string, command: string];

/** Commands that a fault in faults.ts takes from the finding and runs. The fault's test asserts this. */
export const RUN_BY_FAULT: readonly (readonly [...Printed, fault: string])[] = [
  ["elsewhere", "nft insert", "another program's rule drops tunnel traffic"],
  ["dropped", "nft insert", "a firewall drops gossip"],
  ["tunnel-lossy", "dcos-net trace", "the network has partial packet loss"],
  ["tunnel-lossy", "dcos-net trace", "a default-deny chain accepts only some tunnel packets"],
  ["node-address-local", "ip address del", "another node's address is assigned to this host"],
  ["detour", "ip rule add", "a VPN routing rule captures overlay traffic"],
  ["detour", "ip rule add", "a VPN also captures the tunnel endpoints"],
  ["detour", "ip rule add", "a VPN captures only the tunnel endpoints"],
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
  ["claim-refused", "dcos-net binding set", "two frameworks claim one virtual IP"],
  ["node-missing", "dcos-net node forget", "a host was decommissioned"],
  ["no-master", "dcos-net node promote", "the only master is lost"],
];

/** Commands that another test takes from the finding with `Remedies`, by test file. */
export const RUN_BY_FILE: Readonly<Record<string, readonly Printed[]>> = {
  "test/cluster/canary-clients.test.ts": [["local-rule-missing", "ip rule add"]],
  "test/cluster/container-faults.test.ts": [
    ["container-mtu", "nsenter"],
    ["container-ports-exhausted", "nsenter"],
  ],
  "test/cluster/firewall-remedies.test.ts": [
    ["dns-dropped", "nft"],
    ["drop-predicted", "nft insert"],
  ],
  "test/cluster/workload-remedies.test.ts": [
    ["vip-closed", "dcos-net config set"],
    ["vips-failing", "dcos-net config set"],
  ],
  "test/cluster/dns-mesos-remedies.test.ts": [
    ["mesos-executor-refused", "dcos-net config set"],
    ["mesos-flags-refused", "dcos-net config set"],
    ["mesos-zone", "dcos-net config set"],
  ],
  "test/cluster/mesos-outages.test.ts": [["mesos-dns-single", "dcos-net config set"]],
  "test/docker/transit.test.ts": [["transit-dropped", "echo"]],
  "test/cluster/l7-remedies.test.ts": [["admin-router", "dcos-net config set"]],
  "test/cluster/changes.test.ts": [["change-discarded", "dcos-net conflict accept"]],
  "test/cluster/engines.test.ts": [["no-master", "dcos-net store move"]],
  "test/docker/compose-order.test.ts": [["compose-unplaced", "dcos-net compose prepare"]],
  "test/docker/compose-placement.test.ts": [
    ["compose-divided", "dcos-net compose prepare"],
    ["compose-local-bridge", "dcos-net compose prepare"],
  ],
  "test/docker/compose-projects.test.ts": [["compose-unprepared", "dcos-net compose prepare"]],
  "test/docker/services.test.ts": [
    ["label-shared", "dcos-net binding add"],
    ["name-taken", "dcos-net binding set"],
  ],
  "test/systemd/remedies.test.ts": [
    ["agent-absent", "dcos-net init"],
    ["agent-absent", "dcos-net join"],
    ["agent-absent", "systemctl enable"],
    ["agent-ended", "dcos-net config check && systemctl"],
    ["agent-ended", "journalctl"],
    ["agent-ended", "systemctl restart"],
    ["agent-hung", "kill -KILL"],
    ["dns-address", "systemctl disable"],
    ["dns-problem", "journalctl"],
    ["dns-process", "journalctl"],
    ["l7-failing", "journalctl"],
    ["leave-unfinished", "dcos-net leave"],
    ["network-file-not-applied", "systemctl reload"],
    ["node-copied", "systemctl restart"],
    ["node-missing", "systemctl restart"],
    ["node-untrusted", "dcos-net join"],
    ["node-untrusted", "dcos-net leave"],
    ["setting-ignored", "dcos-net config set"],
    ["setting-ignored", "dcos-net config unset"],
    ["settings-invalid", "systemctl reload"],
    ["settings-need-restart", "systemctl restart"],
    ["source-failing", "systemctl restart docker"],
    ["source-failing", "timeout 5 docker"],
    ["upstream", "dcos-net config set --local"],
    ["upstreams-dead", "dcos-net config set --local"],
    ["upstreams-none", "dcos-net config set"],
    ["upstreams-none", "dcos-net config set --local"],
  ],
  "test/systemd/dcos.test.ts": [
    ["migration-outdated", "dcos-net migrate apply"],
    ["migration-refresh-failed", "systemctl restart"],
    ["publisher-down", "dcos-net migrate finish"],
    ["publisher-down", "journalctl"],
    ["publisher-down", "systemctl start"],
  ],
  "test/cluster/promotion.test.ts": [
    ["network-conflict", "dcos-net network rm"],
    ["overlay-refused", "dcos-net node forget"],
    ["subnet-conflict", "dcos-net node forget"],
    ["subnet-conflict", "dcos-net node renumber"],
  ],
  "test/cluster/certificates.test.ts": [["certificate-refused", "dcos-net certificate renew"]],
  "test/cluster/degraded-agent.test.ts": [["internal-error", "dcos-net report"]],
  "test/qemu/remedies.test.ts": [
    ["conntrack-full", "sysctl -w"],
    ["disk", "dmesg"],
    ["neighbors-full", "sysctl -w"],
    ["policy-failed", "modprobe"],
  ],
  "test/qemu/clock.test.ts": [["clock", "timedatectl"]],
  "test/peers/firewalls.test.ts": [
    ["dropped", "firewall-cmd"],
    ["l7-port-closed", "ufw allow"],
  ],
  "test/support/diagnosis/faults.ts": [["changed-by-others", "grep -rs"]],
};

/** Commands that a test takes from the finding in its own way. */
export const RUN_DIRECTLY: readonly (readonly [...Printed, file: string])[] = [
  ["encryption-slow", "ip link delete", "test/kernel/wireguard-version.test.ts"],
  ["client-fails", "dcos-net trace", "test/cluster/canary-clients.test.ts"],
  ["claim-refused", "dcos-net binding add", "test/unit/services/claims/losses.test.ts"],
  ["name-taken", "dcos-net binding add", "test/unit/services/claims/losses.test.ts"],
  ["docker-network-local", "docker network rm", "test/docker/docker-lab.test.ts"],
  ["docker-network-shared", "docker network rm", "test/docker/docker-lab.test.ts"],
  ["dropped", "iptables -A", "test/kernel/diagnosis.test.ts"],
  ["node-missing", "dcos-net trace", "test/cluster/canary-clients.test.ts"],
  ["l7-backend-unreachable", "dcos-net trace", "test/cluster/l7.test.ts"],
  ["overlay-missing", "journalctl", "test/systemd/remedies.test.ts"],
  ["podman-network-local", "dcos-net network inspect", "test/peers/podman5.test.ts"],
  ["policy-refuses", "dcos-net policy denied", "test/cluster/policy-notices.test.ts"],
  ["mesos-executor-refused", "dcos-net policy denied", "test/cluster/dns-mesos-remedies.test.ts"],
  ["traffic-fails", "nft insert rule", "test/cluster/canary-faults.test.ts"],
];

/** The kinds of findings whose remedy no test follows, with the reason. */
export const NOT_FOLLOWED: Readonly<Record<string, string>> = {
  "definition-record-ignored": "only a future release can write a record that this release rejects",
  "encryption-slow": "a test host with Debian 12's wireguard-go has neither a newer one nor the kernel module",
  "overlay-missing": "it ends with the overlay's first pass, before `status` can be sure to see it",
};
