import type { Command } from "commander";
import { type ApiOptions, queryAgent, withApi } from "../../agent/cli/api-option.ts";
import { EXIT } from "../../agent/cli/app.ts";
import { formatCount, type Line, show, table } from "../../agent/cli/output.ts";
import { readTolerantConfig } from "../../agent/cli/tolerant-config.ts";
import type { App } from "../../agent/feature.ts";
import { DCOS_ROLES } from "../../lib/dcos/names.ts";
import { NetError } from "../../lib/error.ts";
import { formatList } from "../../lib/log.ts";
import type { MigrationHost, MigrationStatus } from "../api/migration.ts";

const PATH = "/v1/migration";
/** Starting a publisher includes the DC/OS preparation steps. */
const WAIT_MS = 90_000;
const POLL_MS = 2000;

interface FinishOptions extends ApiOptions {
  readonly force?: boolean;
  readonly undo?: boolean;
}

/** The result of `migrate finish`. The lists contain host addresses. */
interface FinishResult extends MigrationStatus {
  /** Live hosts whose publisher has not reached the requested state in time. */
  readonly failedOn: readonly string[];
  /** Unreachable hosts, which apply the change when they return. */
  readonly pendingOn: readonly string[];
}

/** Adds the subcommands of `migrate` that cover the whole cluster. */
export function addMigrateCluster(program: Command, app: App): void {
  const migrate = program.commands.find((command) => command.name() === "migrate");
  if (migrate === undefined) throw new Error("the migrate command must be added first");
  withApi(migrate.command("status"))
    .description("show the migration state of every DC/OS host; exits 1 if there is a problem")
    .action((options: ApiOptions) => showStatus(app, options));
  withApi(migrate.command("finish"))
    .description("stop the DC/OS daemon's publishers on all hosts, after every host is migrated")
    .option("--force", "finish even if some hosts are unmigrated; they then receive no task updates")
    .option("--undo", "start the publishers again")
    .action((options: FinishOptions) => finish(app, options));
}

async function showStatus(app: App, options: ApiOptions): Promise<void> {
  const status = await request(app, options);
  show(app.out, options.json === true, status, formatStatus);
  if ([status, ...status.hosts].some(({ problems }) => problems.length > 0)) app.exitCode = EXIT.bad;
}

async function finish(app: App, options: FinishOptions): Promise<void> {
  const [publishers, unwanted] = options.undo === true ? ["on", "stopped"] : ["off", "running"];
  let status = await request(app, options, { publishers, force: options.force });
  const addresses = (matches: (host: MigrationHost) => boolean) =>
    status.hosts.filter(matches).map(({ address }) => address);
  const listWaiting = () => addresses(({ state, publisher }) => state === "migrated" && publisher === unwanted);
  const deadline = performance.now() + WAIT_MS;
  if (listWaiting().length > 0) app.out.note(`waiting for ${formatCount(listWaiting().length, "publisher")}`);
  while (listWaiting().length > 0 && performance.now() < deadline) {
    await Bun.sleep(POLL_MS);
    status = await request(app, options);
  }
  const result = { ...status, failedOn: listWaiting(), pendingOn: addresses(({ state }) => state === "unreachable") };
  show(app.out, options.json === true, result, formatFinish);
  if (result.failedOn.length > 0) app.exitCode = EXIT.bad;
}

async function request(app: App, options: ApiOptions, body?: object): Promise<MigrationStatus> {
  // On an unmigrated host, the DC/OS daemon would receive the request.
  if (options.api === undefined && isUnmigrated(app)) {
    throw new NetError("unavailable", {
      tried: "query the state of the migration",
      reason: "this DC/OS host is not migrated",
      remedy:
        "run this command on a migrated host, or run `dcos-net migrate plan` to start or resume this host's migration",
    });
  }
  return (await queryAgent(app, options, PATH, body)) as MigrationStatus;
}

/** A host with an outdated journal is migrated, but has no `migration_mode`. */
function isUnmigrated(app: App): boolean {
  const { migration_mode: mode, state_dir: stateDir } = readTolerantConfig(app);
  const exists = (path: string): boolean => app.files.stat(path) !== undefined;
  return mode === "none" && exists(DCOS_ROLES) && !exists(`${stateDir}/migration.json`);
}

function formatStatus({ publishers, hosts, problems, next }: MigrationStatus): Line[] {
  const rows = hosts.map(({ address, name, role, state, mode, release, publisher }) =>
    [address, name, role, state, mode, release, publisher].map((cell) => cell ?? "-"),
  );
  // The last line covers the hosts that only need `migrate apply`.
  const notes = hosts.flatMap((host) => {
    const hasOwnStep = host.next !== undefined && (host.state !== "unmigrated" || host.problems.length > 0);
    return [...host.problems, ...(hasOwnStep ? [`next: ${host.next}`] : [])].map((text) => `${host.address}: ${text}`);
  });
  const active = hosts.filter(({ state }) => state !== "decommissioned");
  const migrated = active.filter(({ state }) => state !== "unmigrated" && state !== "rejected");
  return [
    ...table(["ADDRESS", "NAME", "ROLE", "STATE", "MODE", "RELEASE", "PUBLISHER"], rows, { optional: ["RELEASE"] }),
    "",
    ...notes,
    ...problems,
    `Migrated: ${migrated.length} of ${formatCount(active.length, "host")}. The publishers are ${publishers}.`,
    next === undefined ? "The migration is finished." : `Next: ${next}.`,
  ];
}

function formatFinish({ publishers, hosts, failedOn, pendingOn }: FinishResult): string[] {
  const listHosts = (text: string, addresses: readonly string[]) =>
    addresses.length === 0 ? [] : [`${text}: ${formatList(addresses)}`];
  const unmigrated = hosts.flatMap(({ address, state }) => (state === "unmigrated" ? address : []));
  const verb = publishers === "on" ? "started" : "stopped";
  return [
    `The publishers are ${publishers}.`,
    ...listHosts(`The publisher has not ${verb} on these hosts; run \`dcos-net status\` there`, failedOn),
    ...listHosts("These hosts are unreachable, and apply the change when they return", pendingOn),
    ...listHosts("These hosts are unmigrated, and receive no task updates", publishers === "on" ? [] : unmigrated),
    ...(publishers === "on" ? [] : ["Run `dcos-net migrate apply` on each host that DC/OS adds from now on."]),
  ];
}
