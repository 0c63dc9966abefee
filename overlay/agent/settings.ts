import { choice, clusterDefault, live, since, subnetList } from "../../agent/config/kinds.ts";

export const OVERLAY_SETTINGS = {
  ...since("a5a9f4e", {
    host_firewall: {
      ...choice(
        ["on", "off"],
        "on",
        "Allow overlay and cluster traffic through firewalld, ufw and iptables automatically.",
      ),
      inDcosMode: { values: ["off"], reason: "the feature needs nftables" },
    },
  }),
  ...since("0.3.0", {
    network_pool: clusterDefault(
      subnetList("Subnets from which new networks get their ranges. If empty, any free private range is used."),
    ),
  }),
  ...since("0.4.0", {
    mesos_agent_access: live(
      choice(
        ["closed", "open"],
        "closed",
        "With open, containers reach the port of mesos_agent despite isolation, internal networks and policies.",
      ),
    ),
    isolation_reject: {
      ...live(
        choice(
          ["reset", "icmp"],
          "reset",
          "How isolated overlays refuse new TCP connections: reset, or icmp for an ICMP error.",
        ),
      ),
      inherited: { value: "icmp", keeps: "refused TCP clients of isolated overlays get an ICMP error" },
    },
    isolation_vips: {
      ...live(
        choice(
          ["all", "nftables"],
          "all",
          "Data planes whose virtual IPs lead out of an isolated overlay: all or nftables.",
        ),
      ),
      inherited: { value: "nftables", keeps: "the ipvs and socket data planes do not lead out of an isolated overlay" },
    },
    blocked_services: {
      ...live(
        choice(
          ["ignore", "fail"],
          "ignore",
          "Whether status fails if isolation or a reserved address blocks a service that 0.1.0 allowed: ignore or fail.",
        ),
      ),
      inherited: { value: "fail", keeps: "status fails if a security fix stops a service" },
    },
  }),
};

declare module "../../agent/config/schema.ts" {
  interface Schema extends Readonly<typeof OVERLAY_SETTINGS> {}
}
