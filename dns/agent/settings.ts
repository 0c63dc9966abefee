import { choice, integer, list, optionalPath, text } from "../../agent/config/kinds.ts";

export const DNS_SETTINGS = {
  dns: choice(["on", "off"], "on", "Run the DNS server for task and virtual IP names."),
  dns_addresses: list(
    "198.51.100.1,198.51.100.2,198.51.100.3,fd01:d::c633:6401",
    1000,
    "DNS server addresses that the agent assigns to dns_device.",
  ),
  dns_device: text("spartan", "Interface for dns_addresses. If empty, you must assign the addresses yourself.", 15),
  dns_listen: list("", 1000, "Additional local addresses for the DNS server, such as 127.0.0.1."),
  dns_port: integer(53, "port", 1, 65_535, "DNS server port (UDP and TCP)."),
  dns_workers: integer(0, "number", 0, 64, "Number of UDP worker threads. 0 uses the CPU count minus one, up to 8."),
  dns_upstreams: list("", 1000, {
    doc:
      "Upstream resolvers as IP[:PORT],.... If empty, the servers in the original resolv.conf are used. " +
      "Example: 10.0.0.53,[fd00::53]:5353.",
    scope: "cluster-default",
  }),
  dns_forward_zones: list(
    "",
    4000,
    {
      doc:
        "Upstream resolvers for specific zones, as space-separated ZONE=IP[:PORT],... entries. Example: " +
        "`corp.example=10.0.0.54,10.0.0.55 lab.example=10.1.0.53`. Adding or removing a reverse zone needs a " +
        "restart.",
      scope: "cluster-default",
      // Forwarded reverse zones determine which zones the DNS server creates when it starts.
      fixedPart: (config: { dns_forward_zones: string }) => listReverseZones(config.dns_forward_zones),
    },
    " ",
  ),
  dns_resolv_conf: optionalPath(
    "File to point at this node's DNS server, usually /etc/resolv.conf. If empty, no file is changed.",
  ),
  dns_aliases: list("", 4000, "Custom CNAME records under thisdcos.directory, as NAME=TARGET,...."),
  dns_public_addresses: list("", 1000, "This node's public addresses, served as public.thisnode.thisdcos.directory."),
  dns_cluster_id: text("", "DC/OS cluster public key in z-base-32. Enables names under <id>.dcos.directory.", 63),
  dns_search: list("", 1000, "Domains to prepend to the search list in dns_resolv_conf."),
  mesos_dns: choice(
    ["off", "on"],
    "off",
    "Serve Mesos-DNS records generated from the state of mesos_master. Turn it on for each Mesos master.",
  ),
  mesos_dns_file: optionalPath({
    doc:
      "Mesos-DNS configuration file for mesos_dns. If empty, the DC/OS defaults apply. The default ports are " +
      "61053 (DNS) and 8123 (HTTP).",
    file: { keys: ["masters", "resolvers"], what: "a Mesos-DNS configuration" },
  }),
  dns_notrack: choice(["on", "off"], "on", {
    doc: "Exempt queries to dns_addresses from connection tracking.",
    inDcosMode: { values: ["off"], reason: "the feature needs nftables" },
  }),
  dns_listen_interface: text("", "Also listen on all current and future addresses of this interface; * means all.", 15),
  dns_listen_exclude: list(
    "",
    4000,
    "Addresses on which the DNS server never listens, even if another setting selects them.",
  ),
  dns_resolved: choice(["on", "off"], "on", {
    doc: "Register the cluster's zones with systemd-resolved if it is running.",
  }),
  dns_public_command: optionalPath(
    "Program that prints this node's public addresses, one per line, such as " +
      "/opt/mesosphere/bin/detect_ip_public. It runs every 30 minutes if dns_public_addresses is empty.",
  ),
};

declare module "../../agent/config/schema.ts" {
  interface Schema extends Readonly<typeof DNS_SETTINGS> {}
}

function listReverseZones(forwardZones: string): string {
  const zones = forwardZones
    .toLowerCase()
    .split(/\s+/)
    .map((entry) => entry.replace(/\.?=.*/, ""));
  return zones
    .filter((zone) => `.${zone}`.endsWith(".arpa"))
    .sort()
    .join();
}
