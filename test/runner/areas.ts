import { readdirSync } from "node:fs";
import { basename, join } from "node:path";
import { ROOT } from "./root.ts";

/**
 * Each directory of test/unit is an area, and so is each key of this table. A test file also belongs to an area if its
 * name contains the area's name or, outside test/unit, one of these keywords. `NAME/` selects a directory of test/.
 */
const KEYWORDS: Readonly<Record<string, string>> = {
  agent: "api defaults faults settings sample-feature service stability",
  cli: "interrupted working-directory lifecycle operations presets provisioning unattended",
  cluster: "sim/ backup changes engines etcd failover join leave masters nat promotion secrets leader",
  cni: "bridge cleanup concurrency containerd crash cri-o dhcp differential flannel plugins podman podman5 mtu",
  "cnm-driver": "docker-calls docker-driver docker-networks static-addresses full-disk damaged-state",
  containers: "docker/ applications cni-server compose podman podman5 quadlet runtime-names",
  dcos: "migrate legacy-rules admin-router",
  diagnosis: "alerts canary evidence remedies trace traffic trial service-map firewall-evaluator reception",
  dns: "resolver port-53 runtime-names short-name",
  encryption: "encrypted wireguard",
  facts: "lost-tasks",
  firewall: "firewalls exposure transit barrier lan-access managed-table managed-tables protected-table port-plugins",
  gossip: "sim/",
  integration: "fresh/ scale/ clock combination connectivity manual",
  inventory: "conformance nomad podman-labels lost-tasks docker-source",
  ipam: "dhcp static-addresses lost-state",
  isolation: "closed",
  kernel: "address anchor bpf conntrack diag fake linux listener netlink netns nft nftables table timed watch",
  l4lb: "ipvs/ vip vips bindings port-exhaustion",
  l7lb: "l7 certificates",
  mesos: "mesos/ fake-mesos/ recordio zookeeper",
  overlay: "configuration encryption filter flow guard isolation multicast nat path routing tunnel underlay wireguard",
  packaging: "install/ install-script tutorial",
  services: "bindings drain reachability isolation",
  test: "tidy/ harness",
  upgrade: "released/ released inherited mixed old-host rollback versions",
  web: "page service-map",
};

export function listAreas(): string[] {
  const entries = readdirSync(join(ROOT, "test/unit"), { withFileTypes: true });
  const directories = entries.filter((entry) => entry.isDirectory()).map(({ name }) => name);
  return [...new Set([...directories, ...Object.keys(KEYWORDS)])].sort();
}

/** `file` is relative to the root of the checkout. Keywords match whole words, which hyphens separate. */
export function isInArea(file: string, area: string): boolean {
  const words = `-${basename(file).replace(/\..*/, "")}-`;
  const keywords = file.startsWith("test/unit/") ? [] : (KEYWORDS[area]?.split(" ") ?? []);
  return [`unit/${area}/`, area, ...keywords].some((keyword) =>
    keyword.endsWith("/") ? file.startsWith(`test/${keyword}`) : words.includes(`-${keyword}-`),
  );
}
