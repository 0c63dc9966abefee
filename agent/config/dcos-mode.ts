interface ModeSetting {
  readonly migration_mode: string;
}

/** Returns true if the agent replaces only the DC/OS daemon. It then must not use nftables or touch any bridge. */
export function isDcosMode({ migration_mode }: ModeSetting): boolean {
  return migration_mode === "dcos";
}

/** Returns the name of the systemd unit in which the agent runs. */
export function agentUnitName(config: ModeSetting): string {
  return isDcosMode(config) ? "dcos-net" : "dcos-net-agent";
}

interface Restriction {
  /** The supported values. The first one replaces an unsupported default. */
  readonly values: readonly [string | number, ...(string | number)[]];
  readonly reason: string;
}

const SAME_TUNNEL = "DC/OS supports no other value";

const RESTRICTIONS: Readonly<Record<string, Restriction>> = {
  cni_server: { values: ["off"], reason: "Mesos uses the CNI plugins of DC/OS" },
  dcos_plugin_dir: { values: [""], reason: "Mesos uses the CNI plugins of DC/OS" },
  docker: { values: ["off"], reason: "Mesos manages the Docker networks" },
  host_firewall: { values: ["off"], reason: "the feature needs nftables" },
  dns_notrack: { values: ["off"], reason: "the feature needs nftables" },
  traffic_counters: { values: ["off"], reason: "the feature needs nftables" },
  flow_cache: { values: ["off"], reason: "the feature needs eBPF" },
  l4lb: { values: ["auto", "ipvs", "off"], reason: "the other data planes need nftables or eBPF" },
  vxlan_vni: { values: [1024], reason: SAME_TUNNEL },
  vxlan_port: { values: [64_000], reason: SAME_TUNNEL },
};

/** If the DC/OS mode does not support the value, returns the requirement and the value to use instead. */
export function findDcosModeConflict(
  key: string,
  value: string | number | undefined,
): { readonly problem: string; readonly replacement: string | number } | undefined {
  const restriction = RESTRICTIONS[key];
  if (restriction === undefined || value === undefined || restriction.values.includes(value)) return undefined;
  const { values, reason } = restriction;
  const expected = values.join(" or ") || "empty";
  const problem = `must be ${expected} if migration_mode is dcos, not ${JSON.stringify(value)}: ${reason}`;
  return { problem, replacement: values[0] };
}
