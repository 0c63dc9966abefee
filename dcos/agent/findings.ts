import type { DiagnosisRule } from "../../agent/health/rule.ts";

/** The state of the DC/OS daemon that publishes a migrated host's tasks to unmigrated hosts. */
export interface PublisherReport {
  /** `absent` if the host has no publisher unit. */
  readonly state: "running" | "stopped" | "absent";
  /** Set if the publisher should be running, but is not or keeps restarting. */
  readonly problem?: string;
}

/** The error of the last `migrate refresh`. */
export interface RefreshFailure {
  readonly cause: string;
  readonly remedy: string;
  /** Time of the first consecutive failure in Unix milliseconds. */
  readonly since?: number;
}

export interface MigrationReport {
  /** True if the journal has an outdated format, until `migrate apply` runs again. */
  readonly isOutdated: boolean;
  readonly refreshFailure?: RefreshFailure | undefined;
}

export interface MigrationObservations {
  readonly publisher?: PublisherReport | undefined;
  readonly migration?: MigrationReport | undefined;
}

export function describeRefreshFailure(failure: RefreshFailure): Omit<RefreshFailure, "since"> {
  return {
    cause: `\`migrate refresh\` failed: ${failure.cause}`,
    remedy: `${failure.remedy}; then run \`systemctl restart dcos-net\``,
  };
}

export const MIGRATION_RULES: readonly DiagnosisRule<MigrationObservations>[] = [
  {
    kind: "publisher-down",
    severity: "failing",
    *find({ publisher }) {
      if (publisher?.problem === undefined) return;
      yield {
        object: "dcos-net-publisher.service",
        cause: `the DC/OS daemon does not publish this host's tasks: ${publisher.problem}`,
        remedy:
          "check `journalctl -u dcos-net-publisher`, then run `systemctl start dcos-net-publisher`; " +
          "if all hosts are migrated, run `dcos-net migrate finish`",
        impact: "unmigrated hosts drop this host's backends",
      };
    },
  },
  {
    kind: "migration-refresh-failed",
    severity: "degraded",
    *find({ migration }) {
      const failure = migration?.refreshFailure;
      if (failure !== undefined)
        yield { object: "DC/OS configuration", ...failure, ...describeRefreshFailure(failure) };
    },
  },
  {
    kind: "migration-outdated",
    severity: "notice",
    *find({ migration }) {
      if (migration?.isOutdated !== true) return;
      yield {
        object: "DC/OS migration",
        cause:
          "this host's migration has stopped DC/OS's preparation steps and resolv.conf generator, " +
          "so DNS and virtual IPs can fail after a reboot",
        remedy: "run `dcos-net migrate apply` again; containers are not affected",
      };
    },
  },
];
