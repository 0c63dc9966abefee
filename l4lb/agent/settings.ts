import { choice, integer, optionalPath, path, subnetList, text } from "../../agent/config/kinds.ts";

/** Layer 4 load balancer settings. */
export const VIPS_SETTINGS = {
  l4lb: choice(["auto", "nftables", "socket", "ipvs", "off"], "auto", {
    doc:
      "Virtual IP data plane. `auto` selects the best available one. With `off`, virtual IPs do not work on " +
      "this node.",
    inDcosMode: { values: ["auto", "ipvs", "off"], reason: "the other data planes need nftables or eBPF" },
  }),
  l4lb_pool: text(
    "10.239.0.0-10.239.255.255",
    {
      doc:
        "IPv4 range for named virtual IPs, which must match on all nodes. If empty, no IPv4 addresses are " +
        "allocated. After a change, the previous addresses work for l4lb_drain_ms (at least 30 seconds), or " +
        "until the agent restarts.",
      scope: "cluster",
    },
    100,
  ),
  l4lb_pool6: text(
    "fd01:c::-fd01:c::ffff:ffff:ffff:ffff",
    {
      doc: "IPv6 range for named virtual IPs, like l4lb_pool. If empty, no IPv6 addresses are allocated.",
      scope: "cluster",
    },
    100,
  ),
  l4lb_drain_ms: integer(
    300_000,
    "ms",
    0,
    86_400_000,
    "Maximum time that virtual IP connections to a terminating, unhealthy or drained task stay open.",
  ),
  l4lb_cgroup: optionalPath("Limits the socket data plane to one cgroup. If empty, all processes can use virtual IPs."),
  l4lb_bpf_dir: path("/sys/fs/bpf/dcos-net", "Dedicated directory for the socket data plane's eBPF programs and maps."),
  l4lb_cni_dir: path(
    "/var/run/dcos/cni/l4lb",
    "Directory where the dcos-l4lb plugin registers containers that need their own virtual IPs (ipvs only).",
  ),
  l4lb_label_ranges: subnetList({
    doc:
      "Subnets in which VIP labels may specify an address, which must match on all nodes. If empty, any unused " +
      "address is allowed. A change removes the virtual IPs outside the subnets, and `status` reports their " +
      "labels.",
    scope: "cluster",
  }),
};

declare module "../../agent/config/schema.ts" {
  interface Schema extends Readonly<typeof VIPS_SETTINGS> {}
}
