import { dirname } from "node:path";
import type { Settings } from "../../agent/config/config.ts";
import type { SettingValue } from "../../agent/config/kinds.ts";
import { isKey, type Key, listKeys, needsRestart } from "../../agent/config/schema.ts";
import { readRunningConfig, withoutPassword } from "../../agent/config/settings-status.ts";
import { editSettingsText, parseSettingsText } from "../../agent/config/settings-text.ts";
import type { App } from "../../agent/feature.ts";
import { formatFinding } from "../../agent/health/finding.ts";
import { readMode, replaceOperatorFile } from "../../agent/host/operator-file.ts";
import { isAlive, type ProcessId } from "../../agent/host/process.ts";
import { requireRoot } from "../../agent/host/self.ts";
import { isSystemdHost } from "../../agent/host/systemd.ts";
import { readStatus } from "../../agent/status/status-file.ts";
import { redactPasswords } from "../../lib/clients/ensemble-url.ts";
import { systemClock } from "../../lib/clock.ts";
import { profileOf } from "../../lib/dcos/profile.ts";
import { catchNetError, messageOf, NetError } from "../../lib/error.ts";
import type { FileLock } from "../../lib/storage/files.ts";
import { readTextFile } from "../../lib/storage/text-file.ts";
import { waitForDockerNetworks, waitUntilSynced } from "../membership/healthy.ts";
import { findRestarter, type Restarter } from "../membership/service.ts";
import { updateMembership } from "../membership/settings-file.ts";
import { findLocalAgent, findStartingAgent, type LocalAgent } from "./agent.ts";
import { isStaticCluster } from "./check.ts";
import { type ChangePlan, describeChange, type NodeChanges, planChange } from "./plan.ts";
import { type Expectation, findFailure, listNewFindings, runsWith } from "./verify.ts";

export type { NodeChanges };

/** Long enough for another command to restart the agent and undo its change. */
const LOCK_WAIT_MS = 300_000;
const SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP"] as const;

export interface ChangeOptions {
  readonly dryRun?: boolean | undefined;
  /** Accepts a hazardous or overridden setting, and keeps a change after which the agent reports a new problem. */
  readonly force?: boolean | undefined;
}

export interface NodeChange {
  readonly file: string;
  readonly dryRun: boolean;
  /** Effective values, without passwords. An unknown key that was removed from the file has none. */
  readonly changes: readonly { readonly key: string; readonly before?: SettingValue; readonly value?: SettingValue }[];
  readonly isFileChanged: boolean;
  /** `nothing` means that the agent already runs with the values, or else that `pending` is set. */
  readonly appliedBy: "reload" | "restart" | "nothing";
  /** Set if the values are saved but not in effect. */
  readonly pending?: {
    readonly reason: "agent-stopped" | "manual-restart" | "invalid-settings";
    readonly remedy: string;
  };
}

/** The way in which a running agent receives the settings. */
interface Delivery {
  readonly agent: LocalAgent;
  /** Undefined if a reload is enough. */
  readonly restarter: Restarter | undefined;
}

/**
 * Changes settings in this node's file, and makes the agent use them. Reports progress and warnings through
 * `app.out.note`. Throws a NetError if the change is refused, or after undoing a change that has failed.
 */
export async function changeNodeSettings(
  app: App,
  changes: NodeChanges,
  { dryRun = false, force = false }: ChangeOptions = {},
): Promise<NodeChange> {
  const { run_dir: runDir } = app.inspectSettings().config;
  const lock = dryRun ? undefined : lockSettings(app, runDir, describeChange(changes));
  try {
    const agent = await findLocalAgent(app, runDir);
    // Other users cannot read the agent's environment and secrets, so even a dry run would be wrong.
    if (agent !== undefined) requireRoot(describeChange(changes));
    const plan = await planChange(app, changes, agent, force);
    for (const warning of [...plan.warnings, ...plan.problems]) app.out.note(`warning: ${warning}`);
    const { delivery, pending } = await chooseDelivery(plan, agent);
    if (delivery !== undefined) noteOtherEdits(app, plan, delivery);
    if (!dryRun) {
      await apply(app, plan, delivery, force);
      await updateMembership(app.files, plan.after.config, plan.values);
    }
    const read = ({ config }: Settings, key: Key): SettingValue => withoutPassword(config[key]);
    return {
      file: plan.file,
      dryRun,
      changes: Object.keys(plan.values).map((key) =>
        isKey(app.schema, key) ? { key, before: read(plan.before, key), value: read(plan.after, key) } : { key },
      ),
      isFileChanged: plan.edited !== undefined,
      appliedBy: delivery === undefined ? "nothing" : delivery.restarter === undefined ? "reload" : "restart",
      ...(pending && { pending }),
    };
  } finally {
    lock?.release();
  }
}

function lockSettings({ files, out }: App, runDir: string, tried: string): FileLock {
  const path = `${runDir}/settings.lock`;
  const lock = catchNetError(() => {
    files.makeDirectory(runDir);
    return files.lock(path, 0);
  });
  if (!(lock instanceof NetError)) return lock;
  if (lock.errno === "EACCES") requireRoot(tried);
  if (lock.code !== "busy") throw lock;
  out.note("waiting for another change of the settings");
  return files.lock(path, LOCK_WAIT_MS);
}

async function chooseDelivery(
  { before, after, keys, edited, problems }: ChangePlan,
  agent: LocalAgent | undefined,
): Promise<{ readonly delivery?: Delivery } & Pick<NodeChange, "pending">> {
  if (agent === undefined) {
    const start = isSystemdHost() ? `systemctl start ${profileOf(after.config).unit}` : "dcos-net agent";
    const remedy = problems.length > 0 ? "resolve the warnings first" : `to start it, run \`${start}\``;
    return { pending: { reason: "agent-stopped", remedy } };
  }
  // The agent would reject a reload, and would not come back from a restart.
  if (problems.length > 0)
    return { pending: { reason: "invalid-settings", remedy: "correct them, and then repeat this command" } };
  const running = agent.status?.settings;
  if (running !== undefined) {
    // The status hides passwords, so a changed password shows only in the file or as a pending restart.
    const hasNewPassword = (key: Key): boolean =>
      withoutPassword(after.config[key]) !== after.config[key] &&
      (before.config[key] !== after.config[key] || running.pendingRestart.includes(key));
    const outdated = keys.filter((key) => !runsWith(running, after, key) || hasNewPassword(key));
    if (outdated.length === 0 && edited === undefined && running.problem === undefined) return {};
    const config = readRunningConfig(after.schema, running);
    if (!outdated.some((key) => needsRestart(after.schema[key], config, after.config)))
      return { delivery: { agent, restarter: undefined } };
  }
  const restarter = await findRestarter(agent.process, agent.launch);
  if (restarter !== undefined) return { delivery: { agent, restarter } };
  const remedy = `restart process ${agent.process.pid} in the way that you started it`;
  return { pending: { reason: "manual-restart", remedy } };
}

function noteOtherEdits({ out }: App, { after, keys }: ChangePlan, { agent, restarter }: Delivery): void {
  const running = agent.status?.settings;
  if (running === undefined) return;
  const others = listKeys(after.schema).filter(
    (key) => !keys.includes(key) && !runsWith(running, after, key) && (restarter || after.schema[key].reload),
  );
  if (others.length > 0) out.note(`the agent also receives earlier edits of the file: ${others.join(", ")}`);
}

async function apply(app: App, plan: ChangePlan, delivery: Delivery | undefined, force: boolean): Promise<void> {
  const mode = readMode(plan.file) ?? 0o644;
  const interruption = new AbortController();
  const interrupt = (): void => interruption.abort();
  // The handlers stay during the undo, so that a second Ctrl-C cannot leave the node without an agent.
  for (const name of SIGNALS) process.on(name, interrupt);
  try {
    await write(app, plan, mode);
    if (delivery === undefined) return;
    const expected = buildExpectation(app, plan, delivery.agent, force);
    const failure = await deliver(app, plan, delivery, expected, interruption.signal);
    if (failure !== undefined) throw await undo(app, plan, delivery, mode, failure);
  } finally {
    for (const name of SIGNALS) process.off(name, interrupt);
  }
  // Such findings can be intended: HAProxy waits for a port, for example, until the previous load balancer stops.
  const findings = listNewFindings(readStatus(app.files, plan.after.config.run_dir), delivery.agent.status);
  for (const finding of findings.filter(({ kind, severity }) => severity !== "notice" && kind !== "starting"))
    app.out.note(`warning: ${redactPasswords(formatFinding(finding))}`);
  if (delivery.restarter === undefined) return;
  const wait = { files: app.files, runDir: plan.after.config.run_dir, note: app.out.note };
  if (delivery.agent.status?.cluster?.isSynced === true) await waitUntilSynced(wait, systemClock);
  await waitForDockerNetworks(wait, systemClock);
}

async function write({ files, out }: App, { file, edited, values }: ChangePlan, mode: number): Promise<void> {
  if (edited === undefined) return;
  const hasPassword = Object.values(values).some((value) => value !== undefined && withoutPassword(value) !== value);
  const newMode = hasPassword ? mode & ~0o007 : mode;
  files.makeDirectory(dirname(file));
  await replaceOperatorFile(files, file, edited, newMode);
  if (newMode !== mode) out.note(`${file} now contains a password, so other users can no longer read it`);
}

function buildExpectation(
  { features }: App,
  { before, after, keys }: ChangePlan,
  agent: LocalAgent,
  force: boolean,
): Expectation {
  // The resources of a disabled feature can stay in use for a long time, which is no reason to enable it again.
  const disables = features.some((each) => each.isEnabled?.(before.config) && !each.isEnabled(after.config));
  return {
    settings: after,
    // The cluster decides these values.
    keys: keys.filter((key) => after.schema[key].scope !== "cluster" || isStaticCluster(after)),
    baseline: agent.status,
    findings: force || agent.status === undefined ? "none" : disables ? "failing" : "unfinished",
  };
}

/** Reloads or restarts the agent. Returns the reason if the agent does not meet the expectation. */
async function deliver(
  { files, out }: App,
  { before, after }: ChangePlan,
  { agent, restarter }: Delivery,
  expected: Expectation,
  signal?: AbortSignal,
): Promise<string | undefined> {
  const findCurrent = (): ProcessId | undefined =>
    findStartingAgent(files, after.config.run_dir) ?? findStartingAgent(files, before.config.run_dir);
  let isRunning = (): boolean => isAlive(agent.process);
  try {
    out.note(restarter === undefined ? "reloading the agent" : `restarting the agent: ${restarter.how}`);
    if (restarter === undefined) process.kill((findCurrent() ?? agent.process).pid, "SIGHUP");
    else isRunning = await restarter.restart(findCurrent);
  } catch (error) {
    return signal?.aborted ? "the command was interrupted" : messageOf(error);
  }
  const readLiveStatus = () => {
    const status = readStatus(files, expected.settings.config.run_dir);
    return status !== undefined && isAlive(status.process) ? status : undefined;
  };
  const watch = { readStatus: readLiveStatus, isRunning, isRestart: restarter !== undefined, clock: systemClock };
  return findFailure({ ...watch, note: out.note, ...(signal && { signal }) }, expected);
}

/** Restores the file and the agent, and returns the error to report. */
async function undo(app: App, plan: ChangePlan, delivery: Delivery, mode: number, failure: string): Promise<NetError> {
  const tried = describeChange(plan.values);
  const reason = redactPasswords(failure);
  const log = delivery.restarter === undefined ? "" : `; for the agent's log, run \`${delivery.restarter.log}\``;
  if (plan.edited === undefined)
    return new NetError("unavailable", { tried, reason, remedy: `${plan.file} already had this value${log}` });
  // An agent that rejects the previous file would not start again.
  if (plan.wasInvalid)
    return new NetError("unavailable", {
      tried,
      reason,
      remedy: `the change stays, because it repairs the file${log}`,
    });
  app.out.note("undoing the change");
  const baseline = readStatus(app.files, plan.before.config.run_dir);
  await restoreFile(app, plan, mode);
  const settings = plan.before;
  const expected = { ...buildExpectation(app, plan, delivery.agent, false), settings };
  const problem = await deliver(app, plan, delivery, { ...expected, baseline, findings: "none" });
  const remedy =
    problem === undefined
      ? "the change was undone, and the agent runs with the previous settings"
      : `${plan.file} was restored, but the agent did not recover: ${redactPasswords(problem)}`;
  return new NetError("unavailable", { tried, reason, remedy: `${remedy}${log}` });
}

async function restoreFile({ files }: App, { file, original, edited, values }: ChangePlan, mode: number) {
  const current = readTextFile(file);
  if (current !== undefined && new TextDecoder().decode(current) !== edited) {
    // An editor or `migrate refresh` has changed the file in the meantime, so only these keys return.
    const previous = parseSettingsText(original, file);
    const reverted = Object.fromEntries(Object.keys(values).map((key) => [key, previous[key]]));
    await replaceOperatorFile(files, file, editSettingsText(current, file, reverted));
  } else if (original === undefined) files.remove(file);
  else await replaceOperatorFile(files, file, original, mode);
}
