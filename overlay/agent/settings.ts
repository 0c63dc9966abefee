import { choice, subnetList } from "../../agent/config/kinds.ts";

export const OVERLAY_SETTINGS = {
  host_firewall: choice(["on", "off"], "on", {
    doc: "Allow overlay and cluster traffic through firewalld, ufw and iptables automatically.",
    inDcosMode: { values: ["off"], reason: "the feature needs nftables" },
  }),
  network_pool: subnetList({
    doc:
      "Subnets from which new networks get their ranges. If empty, any free private range is used. Existing " +
      "networks keep their ranges, and only the leader's value counts.",
    scope: "cluster-default",
  }),
  mesos_agent_access: choice(["closed", "open"], "closed", {
    doc: "With `open`, containers reach the port of mesos_agent despite isolation, internal networks and policies.",
    reload: "live",
  }),
  lan_clients: subnetList({
    doc: "Subnets whose machines may reach unpublished container ports, virtual IPs and dns_addresses.",
    scope: "cluster-default",
  }),
};

declare module "../../agent/config/schema.ts" {
  interface Schema extends Readonly<typeof OVERLAY_SETTINGS> {}
}
