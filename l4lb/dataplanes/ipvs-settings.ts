import { isReleaseAtLeast } from "../../lib/host/kernel-release.ts";

/** A sysctl that the IPVS data plane requires. */
export interface IpvsSetting {
  /** Relative to /proc/sys. */
  readonly path: string;
  readonly value: string;
  /** An explanation for operators. */
  readonly reason: string;
}

/** The first kernel that reschedules a reused port without dropping the first packet (commit f0a5e4d7a594). */
const REUSE_FIXED_IN = [5, 9] as const;

/**
 * Returns the sysctls for a kernel release such as `6.1.0-30-amd64`. An unparsable release is treated as recent. See
 * Documentation/networking/ipvs-sysctl.rst in the kernel. The DC/OS mode keeps the host's handling of reused ports, as
 * DC/OS does.
 */
export function getRequiredSysctls(release: string, matchesDaemon = false): readonly IpvsSetting[] {
  return [
    {
      path: "net/ipv4/vs/conntrack",
      value: "1",
      reason: "masquerading requires connection tracking; without it, many replies would bypass the node",
    },
    {
      path: "net/ipv4/vs/expire_nodest_conn",
      value: "1",
      reason: "terminates connections to a removed backend and moves its UDP flows to another",
    },
    {
      path: "net/ipv4/vs/expire_quiescent_template",
      value: "1",
      reason: "prevents session affinity from sending new connections to a backend with weight 0",
    },
    ...(matchesDaemon ? [] : [selectReuseMode(release)]),
  ];
}

function selectReuseMode(release: string): IpvsSetting {
  const path = "net/ipv4/vs/conn_reuse_mode";
  if (isReleaseAtLeast(release, REUSE_FIXED_IN)) {
    return { path, value: "1", reason: "a client that reuses a port is rescheduled to an active backend" };
  }
  return {
    path,
    value: "0",
    reason:
      "before Linux 5.9, rescheduling a reused port drops the first packet and delays the client by one second; with rescheduling disabled, the client keeps its backend even at weight 0",
  };
}
