import type { RetiredSettings } from "../agent/config/retired.ts";

/** The value of `lan_clients` that replaces an open LAN. */
export const ALL_SUBNETS = "0.0.0.0/0,::/0";

/** An agent starts with these keys in its file, and `status` reports the values that it cannot follow. */
export const RETIRED_SETTINGS: RetiredSettings = {
  change_majority: {
    harmless: ["required"],
    behavior: "a cluster-wide change needs a majority of the nodes",
    replacement: "forget the nodes that are lost, or pass --force to the change",
  },
  dns_reverse_name: {
    harmless: ["instance"],
    behavior: "a reverse lookup returns the task's own name",
    replacement: "update the allow lists that expect the name which its replicas share",
  },
  keep_disabled: {
    harmless: [""],
    behavior: "the agent removes the resources of a feature that is off",
    replacement: "turn on the features that you use",
  },
  l7_application_ids: {
    harmless: ["marathon"],
    behavior: "l7_application_port serves only Marathon applications",
    replacement: "give other services a hostname or a service port",
  },
  l7_forwarded_headers: {
    harmless: ["trusted"],
    behavior: "only trusted proxies can pass X-Forwarded-*, Forwarded and X-Real-IP headers",
    replacement: "list your proxies in l7_trusted_proxies",
  },
  l7_group_label: {
    harmless: ["optional"],
    behavior: "outside Mesos, a hostname label without a group label selects the group external",
    replacement: "label the other containers with HAPROXY_0_ENABLED=false",
  },
  lan_access: {
    harmless: ["closed"],
    behavior: "other machines reach only published ports, unless lan_clients lists them",
    replacement: "set lan_clients to the subnets that need more access",
  },
  protect_nat: { behavior: "protect_tables also keeps NAT connections open" },
  secret_passphrase: { behavior: "a new secret that starts with scrypt: is a passphrase, and no key has changed" },
};

/** Returns true for an entry of `join_defaults` that a preset used to write, and that is now a default. */
export function isObsoleteDefault(entry: string): boolean {
  return (
    ["shortcut=on", "l7_application_port=0"].includes(entry) ||
    Object.hasOwn(RETIRED_SETTINGS, entry.replace(/=.*/, ""))
  );
}
