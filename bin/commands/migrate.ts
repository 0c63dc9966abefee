import { resolve } from "node:path";
import type { Command } from "commander";
import { DEFAULT_CONFIG_FILE } from "../../host/config.ts";
import { show } from "../../host/output.ts";
import { requireRoot } from "../../host/self.ts";
import { withoutPassword } from "../../host/settings-status.ts";
import { NetError } from "../../lib/error.ts";
import type { MigrationHost, Survey } from "../../migrate/survey.ts";
import { type App, EXIT } from "../app.ts";
import type { CheckResult } from "../preflight.ts";

interface Options {
  readonly cniBinDir: string;
  readonly state?: string;
  readonly json?: boolean;
}

const DCOS_PLUGINS = "/opt/mesosphere/active/cni";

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
  const add = (name: string, description: string, run: (options: Options) => Promise<void>) =>
    migrate
      .command(name)
      .description(description)
      .option("--cni-bin-dir <dir>", "first directory in the Mesos CNI plugin path", DCOS_PLUGINS)
      .option("--state <file>", "saved /overlay-master/state response to use instead of querying the masters")
      .option("--json", "print JSON")
      .action(run);
  add("plan", "preview the migration and list any obstacles, without changing the host", (options) =>
    plan(app, options),
  );
  add("apply", "migrate this host", (options) => apply(app, options));
  add("undo", "roll back to the original DC/OS daemon", (options) => undo(app, options));
}

async function plan(app: App, options: Options): Promise<void> {
  requireRoot("inspect this host");
  const { host, found } = await surveyHost(app, options);
  const { formatPlan: planLines, planMigration } = await import("../../migrate/plan.ts");
  const migrationPlan = planMigration(found, host);
  const settings = Object.fromEntries(
    Object.entries(migrationPlan.settings).map(([key, value]) => [key, withoutPassword(value)]),
  );
  show(app.out, options.json === true, { ...migrationPlan, settings }, planLines);
  if (migrationPlan.obstacles.length > 0) app.exitCode = EXIT.bad;
}

async function apply(app: App, options: Options): Promise<void> {
  requireRoot("migrate this host");
  const { host, found } = await surveyHost(app, options);
  const { planMigration } = await import("../../migrate/plan.ts");
  const { obstacles } = planMigration(found, host);
  const [first] = obstacles;
  if (first !== undefined) {
    throw new NetError("conflict", {
      tried: "migrate this host",
      said: first.what,
      remedy: `${first.remedy}; nothing was changed, and \`dcos-net migrate plan\` lists all obstacles`,
    });
  }
  const { Journal } = await import("../../migrate/journal.ts");
  const { fetchNamedVips: namedVips } = await import("../../migrate/dns-handover.ts");
  const { applySteps } = await import("../../migrate/steps.ts");
  const { liveState, config, state } = found;
  const begin = async () =>
    Journal.begin(app.files, config.state_dir, { links: liveState.links, vips: await namedVips(config), state });
  const journal = found.journal ?? (await begin());
  await report(app, options, (onStep) => applySteps({ host, found, journal }, onStep));
}

async function undo(app: App, options: Options): Promise<void> {
  requireRoot("undo the migration");
  const { host, found } = await surveyHost(app, options, false);
  const { undoSteps } = await import("../../migrate/steps.ts");
  const { journal } = found;
  if (journal === undefined) {
    throw new NetError("not-found", {
      tried: "undo the migration",
      said: "this host has not been migrated",
      remedy: "no action is needed",
    });
  }
  await report(app, options, (onStep) => undoSteps({ host, found, journal }, onStep));
}

/** Prints each step as it completes. In JSON mode, prints all steps at the end. */
async function report(
  { out }: App,
  { json = false }: Options,
  run: (onStep: (text: string) => void) => Promise<void>,
): Promise<void> {
  const done: string[] = [];
  await run((text) => {
    done.push(text);
    if (!json) out.line(text);
  });
  if (json) out.line(JSON.stringify({ done }, null, 2));
  else if (done.length === 0) out.line("all steps are already complete");
}

/**
 * Lists the features that this host lacks. DC/OS supports older systems than dcos-net does, and migrating such a system
 * would break its DNS and virtual IPs.
 */
function listMissingFeatures(results: readonly CheckResult[], alsoNeeded: string): { what: string; remedy: string }[] {
  return results
    .filter(({ works, required, name }) => !works && (required || name === alsoNeeded))
    .map(({ name, needed, problem = "", remedy }) => {
      return {
        what: `this machine lacks a feature required for ${needed}: ${name} (${problem.slice(0, 300)})`,
        remedy,
      };
    });
}

async function surveyHost(
  app: App,
  { cniBinDir, state }: Options,
  refreshState = true,
): Promise<{ host: MigrationHost; found: Survey }> {
  const { preflight, CONDITIONS_OF_HOST_PORTS } = await import("../preflight.ts");
  const { systemdUnits } = await import("../../migrate/units.ts");
  const { survey } = await import("../../migrate/survey.ts");
  const host: MigrationHost = {
    files: app.files,
    kernel: app.kernel,
    units: systemdUnits(app.files),
    env: app.env,
    configFile: app.configFile ?? DEFAULT_CONFIG_FILE,
    plugins: resolve(cniBinDir),
    state: state === undefined ? undefined : resolve(state),
    mode: "full",
    findUnmetRequirements: (mode, options) =>
      listMissingFeatures(preflight(app.kernel, mode, options), CONDITIONS_OF_HOST_PORTS),
  };
  return { host, found: await survey(host, refreshState) };
}
