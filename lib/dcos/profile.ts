// This is the only file that gives the setting `migration_mode` a meaning. Other code reads the profile, and a feature
// lists its capabilities in `needs`. A setting declares the values that the DC/OS mode allows in `inDcosMode`.

/** The parts of the host that the agent may manage. */
export interface Capabilities {
  /** nftables and eBPF. Without them, even a query must not make the kernel load nf_tables. */
  readonly nftables: boolean;
  /** The containers' bridges, CNI files, Docker networks, MTU and namespaces. Mesos manages them otherwise. */
  readonly containers: boolean;
  /** The form of the tunnel: its encryption, its routes and its MTU. DC/OS dictates it otherwise. */
  readonly tunnel: boolean;
  /** The agent's own systemd unit and watchdog, and the commands that set up and clean up a host. */
  readonly service: boolean;
}

export type Capability = keyof Capabilities;

export interface HostProfile extends Capabilities {
  /** The name that the node announces to its peers. */
  readonly name: "none" | "dcos" | "full";
  /** The systemd unit in which the agent runs. */
  readonly unit: string;
  /** True if backends, virtual IPs, IPVS and its IP sets must be the same as on hosts that run the DC/OS daemon. */
  readonly matchesDaemon: boolean;
  /** True if the cluster existed before, with the address ranges of DC/OS and with hosts that may run its daemon. */
  readonly hasDcosCluster: boolean;
  /** True if containers can be on the bridges of DC/OS, and have leases from its plugins. */
  readonly hasDcosBridges: boolean;
  /** True if DC/OS has set up the Mesos agent, and runs Mesos-DNS, Admin Router and a resolv.conf generator. */
  readonly hasDcosServices: boolean;
  /** DC/OS made its hosts routers, and Calico depends on that. */
  readonly isRouter: boolean;
}

export interface ProfileSetting {
  readonly migration_mode: string;
}

const NATIVE: HostProfile = {
  name: "none",
  nftables: true,
  containers: true,
  tunnel: true,
  service: true,
  unit: "dcos-net-agent",
  matchesDaemon: false,
  hasDcosCluster: false,
  hasDcosBridges: false,
  hasDcosServices: false,
  isRouter: false,
};

/** The agent replaces the DC/OS daemon, its bridges and its CNI plugins. */
const FULL: HostProfile = {
  ...NATIVE,
  name: "full",
  hasDcosCluster: true,
  hasDcosBridges: true,
  hasDcosServices: true,
  isRouter: true,
};

/** The DC/OS mode. The agent replaces only the daemon. */
const DAEMON_ONLY: HostProfile = {
  ...FULL,
  name: "dcos",
  nftables: false,
  containers: false,
  tunnel: false,
  service: false,
  unit: "dcos-net",
  matchesDaemon: true,
};

export function profileOf({ migration_mode: name }: Partial<ProfileSetting>): HostProfile {
  return name === "dcos" ? DAEMON_ONLY : name === "full" ? FULL : NATIVE;
}
