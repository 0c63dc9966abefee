import { resolve } from "node:path";
import { type Command, Option } from "commander";
import { EXIT, findConfigFile } from "../../agent/cli/app.ts";
import { show } from "../../agent/cli/output.ts";
import type { CheckResult } from "../../agent/cli/preflight-check.ts";
import { withoutPassword } from "../../agent/config/settings-status.ts";
import type { App } from "../../agent/feature.ts";
import { executable, requireRoot } from "../../agent/host/self.ts";
import { type AgentStatus, readStatus } from "../../agent/status/status-file.ts";
import { NetError, tryOr } from "../../lib/error.ts";
import { clearRefreshFailure, recordRefresh } from "../host/refresh-failure.ts";
import type { UndoContext } from "../migrate/step.ts";
import type { MigrationHost, Survey } from "../migrate/survey.ts";

interface Options {
  readonly cniBinDir: string;
  readonly state?: string;
  readonly json?: boolean;
  readonly mode?: MigrationHost["mode"];
}

const DCOS_PLUGINS = "/opt/mesosphere/active/cni";
const LOCK_FILE = "/run/dcos-net-migrate.lock";
/** Long enough for a killed command to release the lock, and for the refresh in a unit that it has restarted. */
const LOCK_WAIT_MS = { command: 5000, refresh: 200 } as const;

export function addMigrate(program: Command, app: App): void {
  const migrate = program
    .command("migrate")
    .description("migrate a running DC/OS host to dcos-net, or roll back the migration")
    .addHelpText(
      "after",
      `
DC/OS versions 1.11 through 2.2 are supported.

Migrate one host at a time, masters first. The node, its containers and virtual IPs keep their
addresses, and connections stay open. Migrated and unmigrated hosts can reach each other.
If a command is interrupted, run it again to resume.`,
    );
  const add = (name: string, description: string, run: (app: App, options: Options) => Promise<void>) =>
    migrate
      .command(name)
      .description(description)
      .option("--cni-bin-dir <dir>", "first directory in the Mesos CNI plugin path", DCOS_PLUGINS)
      .option("--state <file>", "saved /overlay-master/state response to use instead of querying the masters")
      .option("--json", "print JSON")
      .action((options: Options) => run(app, options));
  const modeOption = () =>
    new Option("--mode <mode>", "dcos replaces only the DC/OS daemon, full also its bridges and CNI plugins")
      .choices(["auto", "dcos", "full"])
      .default("auto");
  add("plan", "preview the migration and list any obstacles, without changing the host", plan).addOption(modeOption());
  add("apply", "migrate this host, or upgrade a migrated host to this executable", apply).addOption(modeOption());
  add("undo", "roll back to the original DC/OS daemon", undo);
  migrate
    .command("refresh")
    .description("derive the settings from the DC/OS files again; runs before each start of dcos-net.service")
    .option("--json", "print JSON")
    .action(({ json = false }: Pick<Options, "json">) =>
      report(app, { json }, (print) => refresh(app, print), "nothing has changed"),
    );
}

async function plan(app: App, options: Options): Promise<void> {
  requireRoot("inspect this host");
  const { host, found } = await surveyHost(app, options);
  const { formatPlan: planLines, planMigration } = await import("../migrate/plan.ts");
  const migrationPlan = planMigration(found, host);
  const settings = Object.fromEntries(
    Object.entries(migrationPlan.settings).map(([key, value]) => [key, withoutPassword(value)]),
  );
  show(app.out, options.json === true, { ...migrationPlan, settings }, planLines);
  if (migrationPlan.obstacles.length > 0) app.exitCode = EXIT.bad;
}

async function apply(app: App, options: Options): Promise<void> {
  const tried = "migrate this host";
  requireRoot(tried);
  using _ = lockHost(app, tried);
  const { host, found } = await surveyHost(app, options);
  const { planMigration } = await import("../migrate/plan.ts");
  const { obstacles } = planMigration(found, host);
  const [first] = obstacles;
  if (first !== undefined) {
    throw new NetError("conflict", {
      tried,
      reason: first.what,
      remedy: `${first.remedy}; nothing was changed, and \`dcos-net migrate plan\` lists all obstacles`,
    });
  }
  const { Journal } = await import("../migrate/journal.ts");
  const { fetchNamedVips } = await import("../migrate/dns-snapshot.ts");
  const { applySteps } = await import("../migrate/steps.ts");
  const { liveState, config, state, mode } = found;
  // Several steps need the executable, so fail before the first change if there is none.
  executable();
  const begin = async () => {
    const before = { links: liveState.links, vips: await fetchNamedVips(config), state };
    return Journal.begin(app.files, config.state_dir, { ...before, mode, configFile: host.configFile });
  };
  const journal = found.journal ?? (await begin());
  await report(app, options, (onStep) => applySteps({ host, found, config, journal }, onStep));
  // The steps have derived the settings and the units again.
  clearRefreshFailure(app.files);
}

async function undo(app: App, options: Options): Promise<void> {
  const tried = "undo the migration";
  requireRoot(tried);
  using _ = lockHost(app, tried);
  const context = await requireMigration(app, await createHost(app, options), tried);
  const { undoSteps } = await import("../migrate/steps.ts");
  const { warnOfLastMaster } = await import("../migrate/last-master.ts");
  const { config, journal } = context;
  const isSwitched = journal.notes.switched === true || journal.isOutdated;
  const warnings = isSwitched ? await warnOfLastMaster(config, readMembers(app, config.run_dir)) : [];
  await report(app, options, (onStep) => {
    for (const line of warnings) onStep(line);
    return undoSteps(context, onStep);
  });
  clearRefreshFailure(app.files);
}

function readMembers({ files }: App, runDir: string): AgentStatus["cluster"] {
  // A damaged status file must not prevent a rollback.
  return tryOr(() => readStatus(files, runDir)?.cluster, undefined);
}

async function refresh(app: App, print: (text: string) => void): Promise<void> {
  const tried = "refresh the migration";
  requireRoot(tried);
  using lock = tryLockHost(app, LOCK_WAIT_MS.refresh);
  if (lock === undefined) {
    // This is normal, because `apply` restarts the unit that runs this command.
    print("nothing was refreshed, because another `dcos-net migrate` command is running");
    return;
  }
  const options = { cniBinDir: DCOS_PLUGINS };
  const open = async () => requireMigration(app, await createHost(app, options), tried);
  const { refreshPublisher, refreshSettings } = await import("../migrate/refresh.ts");
  await recordRefresh(app.files, async () => {
    if ((await open()).journal.isOutdated) {
      const reason = "the migration journal has an outdated format";
      throw new NetError("conflict", { tried, reason, remedy: "run `dcos-net migrate apply` first" });
    }
    try {
      const { host, found } = await surveyHost(app, options, false);
      await refreshSettings({ ...(await open()), host, found }, print);
    } finally {
      // The publisher must start even if the settings cannot be derived.
      await refreshPublisher(await open(), print);
    }
  });
}

async function requireMigration(app: App, host: MigrationHost, tried: string): Promise<UndoContext> {
  const { openMigration } = await import("../migrate/open.ts");
  const context = openMigration(host, app.env);
  if (context !== undefined) return context;
  throw new NetError("not-found", { tried, reason: "this host has not been migrated", remedy: "no action is needed" });
}

/** Keeps other `migrate` commands from changing the host. */
function lockHost(app: App, tried: string): Disposable {
  const lock = tryLockHost(app, LOCK_WAIT_MS.command);
  if (lock !== undefined) return lock;
  const reason = "another `dcos-net migrate` command is running";
  throw new NetError("busy", { tried, reason, remedy: "wait until it has finished, then rerun this command" });
}

function tryLockHost({ files }: App, waitMs: number): Disposable | undefined {
  try {
    const lock = files.lock(LOCK_FILE, waitMs);
    return { [Symbol.dispose]: () => lock.release() };
  } catch (error) {
    if (error instanceof NetError && error.code === "busy") return undefined;
    throw error;
  }
}

/** Prints each step as it completes. In JSON mode, prints all steps at the end. */
async function report(
  { out }: App,
  { json = false }: Pick<Options, "json">,
  run: (onStep: (text: string) => void) => Promise<void>,
  idleMessage = "all steps are already complete",
): Promise<void> {
  const done: string[] = [];
  await run((text) => {
    done.push(text);
    if (!json) out.line(text);
  });
  if (json) out.line(JSON.stringify({ done }, null, 2));
  else if (done.length === 0) out.line(idleMessage);
}

/**
 * Lists the features that this host lacks. DC/OS supports older systems than dcos-net does, and migrating such a system
 * would break its DNS and virtual IPs.
 */
function listMissingFeatures(
  results: readonly CheckResult[],
  alsoNeeded: readonly string[],
): { what: string; remedy: string }[] {
  return results
    .filter(({ works, required, name }) => !works && (required || alsoNeeded.includes(name)))
    .map(({ name, needed, problem = "", remedy }) => {
      return {
        what: `this machine lacks a feature required for ${needed}: ${name} (${problem.slice(0, 300)})`,
        remedy,
      };
    });
}

async function surveyHost(
  app: App,
  options: Options,
  refreshState = true,
): Promise<{ host: MigrationHost; found: Survey }> {
  const { survey } = await import("../migrate/survey.ts");
  const { rejectChangedChoices } = await import("../migrate/open.ts");
  const host = await createHost(app, options);
  rejectChangedChoices(host);
  return { host, found: await survey(host, refreshState) };
}

async function createHost(app: App, { cniBinDir, state, mode = "auto" }: Options): Promise<MigrationHost> {
  const { preflight, NEEDED_FOR_MIGRATION } = await import("../../diagnosis/preflight.ts");
  const { systemdUnits } = await import("../migrate/units.ts");
  return {
    features: app.features,
    schema: app.schema,
    files: app.files,
    kernel: app.kernel,
    units: systemdUnits(),
    env: app.env,
    configFile: findConfigFile(app),
    plugins: resolve(cniBinDir),
    state: state === undefined ? undefined : resolve(state),
    mode,
    findUnmetRequirements: (candidate, needs) =>
      listMissingFeatures(preflight(app.kernel, candidate, needs), NEEDED_FOR_MIGRATION),
  };
}
