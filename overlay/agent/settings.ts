import { choice, since, subnetList } from "../../agent/config/kinds.ts";

export const OVERLAY_SETTINGS = {
  ...since("a5a9f4e", {
    host_firewall: choice(["on", "off"], "on", {
      doc: "Allow overlay and cluster traffic through firewalld, ufw and iptables automatically.",
      inDcosMode: { values: ["off"], reason: "the feature needs nftables" },
    }),
  }),
  ...since("0.3.0", {
    network_pool: subnetList({
      doc:
        "Subnets from which new networks get their ranges. If empty, any free private range is used. Existing " +
        "networks keep their ranges, and only the leader's value counts.",
      scope: "cluster-default",
    }),
  }),
  ...since("0.4.0", {
    mesos_agent_access: choice(["closed", "open"], "closed", {
      doc: "With `open`, containers reach the port of mesos_agent despite isolation, internal networks and policies.",
      reload: "live",
    }),
    tunnel_masquerade: choice(["off", "on"], "off", {
      doc: "Without policies, show containers with their node's tunnel address when they connect to another node.",
      reload: "live",
      inherited: {
        value: "on",
        keeps: "containers reach other nodes from their node's tunnel address",
        alsoFrom: "0.3.0",
      },
    }),
    isolation_reject: choice(["reset", "icmp"], "reset", {
      doc: "How isolated overlays refuse new TCP connections: with a reset or with an ICMP error.",
      reload: "live",
      inherited: { value: "icmp", keeps: "refused TCP clients of isolated overlays get an ICMP error" },
    }),
    isolation_vips: choice(["all", "nftables"], "all", {
      doc: "Data planes whose virtual IPs lead out of an isolated overlay: all or nftables.",
      reload: "live",
      inherited: { value: "nftables", keeps: "the ipvs and socket data planes do not lead out of an isolated overlay" },
    }),
    blocked_services: choice(["ignore", "fail"], "ignore", {
      doc: "With `fail`, `status` exits with status 1 if isolation or a reserved address blocks a service.",
      reload: "live",
      inherited: { value: "fail", keeps: "status fails if a security fix stops a service" },
    }),
  }),
  ...since("0.5.0", {
    lan_access: choice(["open", "closed"], "open", {
      doc: "With `closed`, other machines cannot reach unpublished container ports, virtual IPs or dns_addresses.",
      scope: "cluster-default",
      inDcosMode: { values: ["open"], reason: "the feature needs nftables" },
    }),
    shortcut: choice(["off", "on"], "off", {
      doc: "Forward the traffic within a network with eBPF, past netfilter, while no policy or firewall rule concerns it.",
      scope: "cluster-default",
      reload: "live",
      inDcosMode: { values: ["off"], reason: "the feature needs eBPF" },
    }),
    lan_clients: subnetList({
      doc: "Subnets that keep their access if lan_access is closed.",
      scope: "cluster-default",
    }),
  }),
};

declare module "../../agent/config/schema.ts" {
  interface Schema extends Readonly<typeof OVERLAY_SETTINGS> {}
}
