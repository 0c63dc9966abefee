import { type CleanupStep, cleanUp, formatCleanupSteps, isClean } from "../../agent/cleanup/resource.ts";
import { queryAgent } from "../../agent/cli/api-option.ts";
import { EXIT, findConfigFile } from "../../agent/cli/app.ts";
import { show } from "../../agent/cli/output.ts";
import { readEffectiveSettings } from "../../agent/config/effective-settings.ts";
import type { App } from "../../agent/feature.ts";
import { identifyProcess, type ProcessId } from "../../agent/host/process.ts";
import { requireRoot } from "../../agent/host/self.ts";
import { runSystemProgram } from "../../agent/host/system-program.ts";
import { findAgent, holdRunDir, isRunDirLocked } from "../../agent/run-dir.ts";
import { ignoreNetError } from "../../lib/error.ts";
import { asList, readMember } from "../../lib/formats/lenient-json.ts";
import { formatList } from "../../lib/log.ts";
import type { Files } from "../../lib/storage/files.ts";
import { applyEdit, readJournal, writeJournal } from "../journal.ts";
import { downgradeDefinitionFiles } from "./records.ts";
import { namesPreviousRelease, PREVIOUS_VERSION } from "./release.ts";
import { convertSnapshot, MAX_ANNOUNCEMENT_MS, ROLLBACK_PATH } from "./rollback-facts.ts";
import { listNewResources, planRollback, type RollbackPlan } from "./rollback-plan.ts";

const OPERATION = "roll back this host";

export interface RollbackOptions {
  readonly dryRun?: boolean;
  readonly yes?: boolean;
  readonly force?: boolean;
  readonly json?: boolean;
}

/** The last line of the output for each outcome. */
const OUTCOMES = {
  planned: "dry run: nothing was changed",
  refused: "nothing was changed; resolve the blockers first, or override them with --force",
  unconfirmed: "nothing was changed; to accept these losses, add --yes",
  prepared:
    "the agent is stopped; now install and start the earlier release, or start the current agent to undo the rollback",
  cleaned: "the earlier release is already running, and its agent was not interrupted",
  incomplete: "some resources remain; fix the reported cause and run the command again",
} as const;
type Outcome = keyof typeof OUTCOMES;

export interface RollbackReport extends Pick<RollbackPlan, "losses" | "blockers"> {
  readonly release: string;
  readonly outcome: Outcome;
  readonly files: readonly { readonly path: string; readonly changes: readonly string[] }[];
  readonly resources: readonly CleanupStep[];
}

export async function rollBack(
  app: App,
  options: RollbackOptions,
  stopAgent: (configFile: string, agent: ProcessId | undefined) => Promise<unknown>,
): Promise<void> {
  requireRoot(OPERATION);
  const { kernel, files, out } = app;
  const { config } = readEffectiveSettings(files, app.settings());
  const host = { kernel, files, config, configFile: findConfigFile(app) };
  const plan = planRollback(host);
  const finish = (outcome: Outcome, resources: readonly CleanupStep[]): void => {
    const { losses, blockers, edits } = plan;
    const changed = edits.map(({ path, changes }) => ({ path, changes }));
    const report = { release: PREVIOUS_VERSION, outcome, losses, blockers, files: changed, resources };
    show(out, options.json === true, report, formatReport);
    if (outcome === "refused" || outcome === "unconfirmed" || outcome === "incomplete") app.exitCode = EXIT.bad;
  };
  if (!options.json) for (const line of formatEffects(plan)) out.line(line);
  const early = findReasonToStop(plan, options);
  if (early !== undefined) return finish(early, await cleanUp(listNewResources(host), { dryRun: true, force: true }));

  const journal = `${config.state_dir}/rollback-to-${PREVIOUS_VERSION}.json`;
  const edits = [...(readJournal(files, journal)?.edits ?? []), ...plan.edits];
  if (plan.edits.length > 0) await writeJournal(files, journal, { release: PREVIOUS_VERSION, edits });
  for (const edit of plan.edits) await applyEdit(files, edit);
  const { agent, isDowngraded } = await findRunningAgent(files, config.run_dir);
  if (agent !== undefined && !isDowngraded) await announce(app);
  if (!isDowngraded) await stopAgent(host.configFile, agent);
  const remedy = "stop the service that restarts the agent, then run the command again";
  const lock = isDowngraded ? undefined : holdRunDir(files, config.run_dir, process.pid, { tried: OPERATION, remedy });
  try {
    if (!isDowngraded) {
      await convertSnapshot(files, config);
      await downgradeDefinitionFiles(files, config.state_dir);
    }
    const steps = await cleanUp(listNewResources(host), { dryRun: false, force: true });
    const success = isDowngraded ? "cleaned" : "prepared";
    finish(isClean(steps) ? success : "incomplete", steps);
  } finally {
    lock?.release();
  }
}

/** An agent that does not answer may be the reason for the rollback. Its snapshot is then converted instead. */
async function announce(app: App): Promise<void> {
  const request = queryAgent(app, {}, ROLLBACK_PATH, {}, 2 * MAX_ANNOUNCEMENT_MS);
  const pending = asList(readMember(await request.catch(ignoreNetError), "pending")).map(String);
  if (pending.length === 0) return;
  const remedy = "start the agents there";
  app.out.note(
    `warning: release ${PREVIOUS_VERSION} cannot see the containers of ${formatList(pending)} yet; ${remedy}`,
  );
}

/** Identifies the running agent by its own executable, because the installed one may have been replaced. */
async function findRunningAgent(
  files: Files,
  runDir: string,
): Promise<{ agent: ProcessId | undefined; isDowngraded: boolean }> {
  // Without the lock, the PID file is stale, and could name another user's program.
  const pid = isRunDirLocked(files, runDir) ? findAgent(files, runDir) : undefined;
  const agent = pid === undefined ? undefined : identifyProcess(pid);
  const version = agent && (await runSystemProgram(`/proc/${pid}/exe`, ["--version"])).stdout.trim();
  return { agent, isDowngraded: version !== undefined && namesPreviousRelease(version) };
}

function findReasonToStop({ blockers }: RollbackPlan, options: RollbackOptions): Outcome | undefined {
  if (blockers.length > 0 && !options.force) return "refused";
  if (options.dryRun) return "planned";
  if (options.yes || options.force) return undefined;
  return process.stdin.isTTY && !options.json && confirm("Roll back anyway?") ? undefined : "unconfirmed";
}

function formatEffects({ losses, blockers }: RollbackPlan): string[] {
  const section = (title: string, items: readonly string[]): string[] =>
    items.length === 0 ? [] : [title, ...items.map((item) => `  - ${item}`)];
  return [
    ...section(`release ${PREVIOUS_VERSION} lacks these protections and functions:`, losses),
    ...section(`blockers for release ${PREVIOUS_VERSION}:`, blockers),
  ];
}

function formatReport({ outcome, files, resources }: RollbackReport): string[] {
  if (outcome === "refused" || outcome === "unconfirmed") return [OUTCOMES[outcome]];
  const verb = outcome === "planned" ? "would change" : "changed";
  return [
    ...files.map(({ path, changes }) => `${verb}: ${path} (${changes.join(", ")})`),
    ...resources.flatMap((step) => (step.did === "found" ? `would remove: ${step.what}` : formatCleanupSteps([step]))),
    OUTCOMES[outcome],
  ];
}
