import type { DiagnosisRule } from "../../agent/health/rule.ts";
import type { ListenerReport } from "../../lib/listeners/stats.ts";

/** The CNI server's reply to a health check. */
export interface CniServerStatus {
  readonly listener: ListenerReport;
  /** Number of calls by outcome. */
  readonly calls: Readonly<Record<"served" | "declined" | "other_mount_namespace", number>>;
  /** The cgroup of the most recent caller in another mount namespace, until the server handles an ADD from there. */
  readonly isolatedCaller?: string | undefined;
}

export interface CniServerReport {
  /** Undefined until the current server has replied to a health check. */
  readonly status?: CniServerStatus | undefined;
  readonly restarts: number;
  /** The reason for a recent restart. */
  readonly recentFailure?: string | undefined;
  /** The cgroup of a recent caller in another mount namespace. */
  readonly recentIsolatedCaller?: string | undefined;
}

export interface CniServerObservations {
  readonly cniServer?: CniServerReport | undefined;
}

export const CNI_SERVER_RULES: readonly DiagnosisRule<CniServerObservations>[] = [
  {
    kind: "cni-server-replaced",
    severity: "notice",
    *find({ cniServer }) {
      if (cniServer?.recentFailure === undefined) return;
      yield {
        object: "CNI server",
        cause: `the agent replaced the CNI server because ${cniServer.recentFailure}`,
        remedy:
          "if this happens again, check for a slow disk, low memory or a process that holds a lock: `lslocks`; this notice ends 10 minutes after the last replacement",
      };
    },
  },
  {
    kind: "cni-server-bypassed",
    severity: "notice",
    *find({ cniServer }) {
      if (cniServer?.recentIsolatedCaller === undefined) return;
      yield {
        object: "CNI server",
        cause: `a container runtime in cgroup ${cniServer.recentIsolatedCaller} does not share the CNI server's mount namespace, so its CNI calls take the slower standalone path`,
        remedy:
          "for faster container starts, remove settings such as PrivateTmp= and ProtectSystem= from the units of the runtime and the agent, and restart the changed units; this notice ends with the runtime's next container start",
      };
    },
  },
];
