import type { DiagnosisRule, RuleMatch } from "../../agent/health/rule.ts";
import type { Observations } from "../observations.ts";

/** Several heartbeat intervals, to allow for a busy host. */
export const HANGS_AFTER_MS = 20_000;
const AGENT_DOWN_IMPACT =
  "existing containers stay connected, but new containers, DNS records and virtual IPs are not updated";
const DNS_DOWN_IMPACT =
  "containers cannot resolve names; existing containers stay connected, but new containers and virtual IPs are not updated";
const LOST_TABLES_IMPACT =
  "firewall rules were removed, so connections may fail and traffic may be unfiltered until the agent starts";

function describeImpact(dnsNeedsAgent: boolean): string {
  return dnsNeedsAgent ? DNS_DOWN_IMPACT : AGENT_DOWN_IMPACT;
}

/** Replaces the usual advice to start the agent, which fails while the settings are invalid. */
function blameSettings(invalidSettings: readonly string[]): Pick<RuleMatch, "cause" | "remedy"> | undefined {
  if (invalidSettings.length === 0) return undefined;
  return {
    cause: `the agent is not running and cannot start with invalid settings: ${invalidSettings.join("; ")}`,
    remedy: "correct the settings, then run `dcos-net config check && systemctl restart dcos-net-agent`",
  };
}

/** Problems that the agent cannot report itself. `dcos-net status` evaluates these rules. */
export const AGENT_RULES: readonly DiagnosisRule<Observations>[] = [
  {
    kind: "agent-absent",
    severity: "failing",
    *find({ agent, invalidSettings = [], isStatusOutdated }) {
      if (agent === undefined || agent.pid !== undefined || isStatusOutdated) return;
      yield {
        object: "agent",
        cause: `the agent is not running (no status file in ${agent.runDir})`,
        remedy:
          "run `dcos-net init` or `dcos-net join ADDRESS`; if the host is already configured, start the agent: `systemctl enable --now dcos-net-agent`",
        impact: "this host is not participating in the cluster",
        ...blameSettings(invalidSettings),
      };
    },
  },
  {
    kind: "agent-ended",
    severity: "failing",
    *find({ agent, invalidSettings = [], dnsNeedsAgent = false, isStatusOutdated, lostTables = [] }) {
      if (agent?.pid === undefined || agent.isAlive || isStatusOutdated) return;
      yield {
        object: "agent",
        cause: `the agent (process ${agent.pid}) has exited; the overlay keeps its last configuration`,
        remedy:
          "restart the agent: `systemctl restart dcos-net-agent`; if it fails to start, run `dcos-net config check` and `journalctl --unit dcos-net-agent`",
        impact: describeImpact(dnsNeedsAgent),
        ...(lostTables.length > 0 && {
          cause: `the agent (process ${agent.pid}) has exited, and the nftables rules in ${lostTables.join(", ")} are missing`,
          impact: `${dnsNeedsAgent ? "containers cannot resolve names; " : ""}${LOST_TABLES_IMPACT}`,
        }),
        ...blameSettings(invalidSettings),
      };
    },
  },
  {
    kind: "agent-hung",
    severity: "failing",
    *find({ agent, dnsNeedsAgent = false }) {
      const { pid, isAlive, state, silentMs = 0 } = agent ?? {};
      if (pid === undefined || isAlive !== true || (state !== "T" && silentMs < HANGS_AFTER_MS)) return;
      const silent = `has been unresponsive for ${Math.round(silentMs / 1000)} s`;
      yield {
        object: "agent",
        ...(state === "T"
          ? { cause: `process ${pid} was stopped by a signal`, remedy: `resume the process: \`kill -CONT ${pid}\`` }
          : {
              cause: `process ${pid} ${silent}${state === "D" ? " and is blocked on disk I/O" : " but is still running"}`,
              remedy: `kill the process so that systemd restarts it: \`kill -KILL ${pid}\``,
              // A lack of disk space or descriptors also stops the heartbeat, but does not explain a signal.
              scope: "heartbeat",
            }),
        impact: describeImpact(dnsNeedsAgent),
      };
    },
  },
  {
    kind: "leave-unfinished",
    severity: "failing",
    suppresses: ["agent-absent", "agent-ended"],
    *find({ isLeaving }) {
      if (isLeaving !== true) return;
      yield {
        object: "agent",
        cause: "`dcos-net leave` has started on this host and has not finished",
        remedy: "run `dcos-net leave` again; to disconnect any remaining containers, add `--force`",
        impact: "this host is not participating in the cluster",
      };
    },
  },
];
