import { subjectsOf } from "../../agent/health/finding.ts";
import type { DiagnosisRule } from "../../agent/health/rule.ts";
import type { Observations } from "../observations.ts";

export interface CapacityObservations {
  /** Set while the connection tracking table is nearly full. `isFull` means that it recently reached its limit. */
  readonly conntrack?: { readonly limit: number; readonly isFull: boolean } | undefined;
  /** The neighbor tables that recently rejected an entry. `limit` is gc_thresh3. */
  readonly neighborOverflows?: readonly { readonly family: 4 | 6; readonly limit: number }[];
  readonly exhaustedPools?: readonly ExhaustedPool[];
  readonly failedAdds?: readonly FailedAdd[];
}

/** One half of this node's subnet that has no free address. */
export interface ExhaustedPool {
  readonly network: string;
  readonly half: "CNI" | "Docker";
  readonly subnet: string;
  readonly size: number;
  /** Number of leases whose container no longer exists. */
  readonly leaked: number;
}

/** A plugin whose most recent ADD calls for one network have all failed. */
export interface FailedAdd {
  readonly plugin: string;
  /** Absent if the plugin could not read its configuration. */
  readonly network?: string | undefined;
  readonly message: string;
  /** True if the container asked for a host port or address that is in use. */
  readonly isConflict: boolean;
  /** True if the network had no free address. */
  readonly isExhausted: boolean;
}

const KEEP_SYSCTL = "to keep the value after a reboot, add it to a file in /etc/sysctl.d";

/** Rules for tables and pools that have a limited size. */
export const CAPACITY_RULES: readonly DiagnosisRule<Observations & CapacityObservations>[] = [
  {
    kind: "conntrack-full",
    severity: "degraded",
    *find({ conntrack }) {
      if (conntrack === undefined) return;
      const { limit, isFull } = conntrack;
      yield {
        object: "connection tracking",
        cause: `the table is ${isFull ? "full" : "nearly full"}; its limit is ${limit} entries`,
        remedy: `raise the limit: \`sysctl -w net.netfilter.nf_conntrack_max=${limit * 2}\`; ${KEEP_SYSCTL}`,
        ...(isFull && { severity: "failing", impact: "the kernel drops new connections" }),
      };
    },
  },
  {
    kind: "neighbors-full",
    severity: "failing",
    *find({ neighborOverflows = [] }) {
      for (const { family, limit } of neighborOverflows) {
        const key = `net.ipv${family}.neigh.default.gc_thresh`;
        yield {
          object: `IPv${family} neighbor table`,
          cause: `the table overflowed; its limit is ${limit} entries for the host and all containers together`,
          remedy: `raise the limits: \`sysctl -w ${key}2=${limit * 2} ${key}3=${limit * 4}\`; ${KEEP_SYSCTL}`,
          impact: "the kernel drops packets to addresses that are not in the table",
        };
      }
    },
  },
  {
    kind: "addresses-exhausted",
    // Running containers are not affected, and a scheduler can use another node.
    severity: "degraded",
    *find({ exhaustedPools = [], self }) {
      for (const { network, half, subnet, size, leaked } of exhaustedPools) {
        const leaks = leaked === 0 ? "" : `, ${leaked} of them to containers that no longer exist`;
        yield {
          object: `${half} addresses of network ${network}`,
          subjects: describeNetwork(network, self),
          cause: `all ${size} addresses in ${subnet} are leased${leaks}`,
          remedy:
            leaked === 0
              ? "stop containers on this node, or add a network with a larger subnet per node; `dcos-net ipam show` lists the holders"
              : `release the leaked addresses: \`dcos-net ipam gc --network ${network} --leaked\``,
          impact: `new ${half} containers cannot start on this node`,
          ...(half === "CNI" && { suppresses: ["cni-add-failing"], scope: `exhausted ${network}` }),
        };
      }
    },
  },
  {
    kind: "cni-add-failing",
    severity: "degraded",
    *find({ failedAdds = [], self }) {
      for (const { plugin, network, message, isConflict, isExhausted } of failedAdds) {
        yield {
          object: `CNI plugin ${plugin}${network === undefined ? "" : ` on network ${network}`}`,
          cause: `the most recent ADD calls failed: ${message}`,
          remedy: "resolve the reported error, then start the container again; the CNI log lists each call",
          impact: "containers fail to start on this node",
          ...(network !== undefined && { subjects: describeNetwork(network, self) }),
          ...(isConflict && { area: "application", subjects: [] }),
          ...(isExhausted && { scope: `exhausted ${network}` }),
        };
      }
    },
  },
];

function describeNetwork(network: string, self: string | undefined) {
  return [...subjectsOf("network", network), ...(self === undefined ? [] : subjectsOf("node", self))];
}
