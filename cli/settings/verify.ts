import type { Settings } from "../../agent/config/config.ts";
import type { Key } from "../../agent/config/schema.ts";
import { type SettingsStatus, withoutPassword } from "../../agent/config/settings-status.ts";
import { type Finding, formatFinding, isNetworkFailure } from "../../agent/health/finding.ts";
import type { AgentStatus } from "../../agent/status/status-file.ts";
import { PARTICIPATION_KINDS } from "../../diagnosis/table.ts";
import type { Clock } from "../../lib/clock.ts";
import { sleep } from "../../lib/scheduling/poll.ts";
import { FEATURES } from "../features.ts";

const POLL_MS = 100;
/** The limit for a start, which can include a wait for the other nodes, and for a reload on a busy host. */
const TIMEOUT_MS = 120_000;
/** Features report their first result shortly after the agent is ready, and findings follow within a second. */
const QUIET_MS = 2500;
/** A problem that outlasts this time is not an effect of the restart itself. */
const GRACE_MS = 10_000;

/** Other findings, such as a dead upstream resolver, appear some time after every start, whatever the settings. */
const OWN_FAILURES: ReadonlySet<string> = new Set([
  ...PARTICIPATION_KINDS,
  ...FEATURES.flatMap(({ findings }) => findings?.rules ?? []).flatMap((rule) => (rule.isOwnFailure ? rule.kind : [])),
]);

export interface Expectation {
  readonly settings: Settings;
  readonly keys: readonly Key[];
  /** The agent's status before the change. Its problems do not count. */
  readonly baseline: AgentStatus | undefined;
  /** The findings that count: none, the failures, or also the operations that the agent could not complete. */
  readonly findings: "none" | "failing" | "unfinished";
}

export interface AgentWatch {
  /** Returns the status of the running agent, or undefined until it has written one. */
  readonly readStatus: () => AgentStatus | undefined;
  readonly isRunning: () => boolean;
  readonly isRestart: boolean;
  readonly clock: Clock;
  readonly note: (text: string) => void;
  readonly signal?: AbortSignal;
}

interface Obstacle {
  readonly reason: string;
  /** How long the obstacle may last. */
  readonly limitMs: number;
}

/** Waits until the agent runs with the expected values and has no new problem. Otherwise, returns the reason. */
export async function findFailure(watch: AgentWatch, expected: Expectation): Promise<string | undefined> {
  const { clock, signal } = watch;
  const start = clock.monotonic();
  const firstSeen = new Map<number, number>();
  const noted = new Set<string>();
  let quietSince = start;
  for (;;) {
    if (signal?.aborted) return "the command was interrupted";
    const obstacle = findObstacle(watch, expected);
    const now = clock.monotonic();
    if (obstacle === undefined) {
      if (expected.findings === "none" || now - quietSince >= QUIET_MS) return undefined;
    } else {
      const { reason, limitMs } = obstacle;
      // The time is kept per limit, because a cause can change with every attempt.
      if (now - firstSeen.getOrInsert(limitMs, now) >= limitMs) return reason;
      if (limitMs === GRACE_MS && noted.size < 3 && !noted.has(reason)) watch.note(`waiting: ${reason}`);
      if (limitMs === GRACE_MS) noted.add(reason);
      quietSince = now;
    }
    await sleep(clock, POLL_MS, signal);
  }
}

function findObstacle(watch: AgentWatch, expected: Expectation): Obstacle | undefined {
  if (!watch.isRunning()) return { reason: "the agent exited", limitMs: 0 };
  const status = watch.readStatus();
  if (status?.settings === undefined) return { reason: "the agent did not finish starting", limitMs: TIMEOUT_MS };
  const { problem } = status.settings;
  if (problem !== undefined) {
    // An earlier rejection stays in the status until the agent has handled the signal.
    const limitMs = problem === expected.baseline?.settings?.problem ? TIMEOUT_MS : 0;
    return { reason: `the agent rejected the settings: ${problem}`, limitMs };
  }
  const key = expected.keys.find((each) => !runsWith(status.settings as SettingsStatus, expected.settings, each));
  if (key !== undefined) {
    const { value, origin } = status.settings.values[key] ?? { value: expected.settings.schema[key].fallback };
    const reason = `the agent still uses ${key} ${JSON.stringify(value)}${origin ? ` from ${origin}` : ""}`;
    return { reason, limitMs: watch.isRestart ? 0 : TIMEOUT_MS };
  }
  return expected.findings === "none" ? undefined : findNewProblem(status, expected);
}

/** Returns true if the agent reports the same value as `settings`. Passwords are not compared. */
export function runsWith({ values }: SettingsStatus, { config, schema }: Settings, key: Key): boolean {
  return (values[key]?.value ?? schema[key].fallback) === withoutPassword(config[key]);
}

/** Lists the findings that `baseline` does not have. */
export function listNewFindings(status: AgentStatus | undefined, baseline: AgentStatus | undefined): Finding[] {
  // All unfinished operations have the same object.
  const identify = ({ kind, object, cause }: Finding): string => `${kind} ${kind === "unfinished" ? cause : object}`;
  const known = new Set(baseline?.findings?.map(identify));
  return status?.findings?.filter((finding) => !known.has(identify(finding))) ?? [];
}

function findNewProblem(status: AgentStatus, { baseline, findings }: Expectation): Obstacle | undefined {
  const counts = (finding: Finding): boolean =>
    finding.kind === "unfinished"
      ? findings === "unfinished"
      : OWN_FAILURES.has(finding.kind) && isNetworkFailure(finding);
  const added = listNewFindings(status, baseline).filter(counts);
  const finding = added.find(({ kind }) => kind === "starting") ?? added[0];
  if (finding !== undefined)
    return { reason: formatFinding(finding), limitMs: finding.kind === "starting" ? TIMEOUT_MS : GRACE_MS };
  const hasPeers = (each: AgentStatus | undefined): boolean => (each?.cluster?.alive ?? 0) > 1;
  return hasPeers(baseline) && !hasPeers(status)
    ? { reason: "this node reaches no other node", limitMs: GRACE_MS }
    : undefined;
}
