import { existsSync, realpathSync } from "node:fs";
import { resolve } from "node:path";
import { type Command, Option } from "commander";
import { type ApiOptions, queryAgent, withApi } from "../../agent/cli/api-option.ts";
import { EXIT } from "../../agent/cli/app.ts";
import { repeatable } from "../../agent/cli/checked.ts";
import { show } from "../../agent/cli/output.ts";
import type { App, Examples } from "../../agent/feature.ts";
import { NetError } from "../../lib/error.ts";
import { quoteWord } from "../../lib/text/shell.ts";
import type { NetworkEntry, NetworkResult } from "../../overlay/api/networks.ts";
import { PROJECTS_PATH, type ProjectState, type ProjectsReport } from "./api.ts";
import { inspectEngine } from "./engine.ts";
import { answerDirectory } from "./gate-request.ts";
import { findShellDirectories } from "./gate-script.ts";
import {
  type ClusterNetworks,
  type ProjectOptions,
  type ProjectResult,
  prepareProject,
  removeProject,
} from "./project.ts";
import { formatComposeStatus, summarizeProjects } from "./status.ts";

/** The agent may have to wait for its initial sync, for a node that has just failed, and for a concurrent `prepare`. */
const CHANGE_TIMEOUT_MS = 60_000;
const VERBS = {
  create: ["created", "would create"],
  update: ["updated", "would update"],
  keep: ["kept", "would keep"],
  remove: ["removed", "would remove"],
} as const;

interface ComposeOptions extends ApiOptions {
  readonly file?: readonly string[];
  readonly projectName?: string;
  readonly envFile?: string;
  readonly compose?: string;
  readonly dryRun?: boolean;
  readonly here?: readonly string[];
  readonly anywhere?: boolean;
  readonly local?: readonly string[];
  readonly autoSubnet?: boolean;
  readonly keepNetworks?: boolean;
  readonly force?: boolean;
}

export const EXAMPLES: Examples = {
  "compose prepare": [
    "dcos-net compose prepare --here web worker",
    "dcos-net compose prepare /srv/shop --dry-run",
    "dcos-net compose prepare --file stack.yaml --project-name shop",
  ],
  "compose status": ["dcos-net compose status", "dcos-net compose status --project-name shop --json"],
  "compose remove": ["dcos-net compose remove", "dcos-net compose remove /srv/shop --keep-networks"],
};

export function addCommands(program: Command, app: App): void {
  const compose = program.command("compose").description("run a Docker Compose project across hosts");
  withProjectOptions(compose.command("prepare"))
    .description("create a project's cluster networks and write a Compose override file that uses them")
    .option(
      "--here <service...>",
      "run only these services on this host (default: the last list, or the file's constraints)",
    )
    .addOption(
      new Option("--anywhere", "remove this host's placement, so that it can run every service").conflicts("here"),
    )
    .option("--local <network>", "leave this network local to each host (repeatable)", repeatable(String))
    .option("--auto-subnet", "replace the subnets in the Compose file with ranges that the cluster selects")
    .option("--force", "join the project that already has this name, although its Compose files differ")
    .action(async (directory: string | undefined, options: ComposeOptions) => {
      const { here, anywhere = false, local = [], autoSubnet = false } = options;
      const { config } = app.inspectSettings();
      const project = { ...toProjectOptions(app, directory, options), here, anywhere, local, autoSubnet };
      const gateHost = {
        shell: findShellDirectories(),
        answers: answerDirectory(config.run_dir),
      };
      const inspect = (name: string) => inspectEngine(config.docker_socket, name);
      const result = await prepareProject({ ...project, inspectEngine: inspect, gateHost }, connect(app, options));
      print(app, options, result);
    });
  withApi(compose.command("status"))
    .description("show each service's hosts, health and exit status, and whether the hosts' files differ")
    .argument("[directory]", "project directory (default: the current directory's project, or else all projects)")
    .option("-f, --file <file>", "show only the project with this Compose file (repeatable)", repeatable(String))
    .option("-p, --project-name <name>", "show only this project")
    .addHelpText(
      "after",
      "\nThe command exits with status 1 if a service has failed or the hosts' Compose files differ.",
    )
    .action((directory: string | undefined, options: ComposeOptions) => showStatus(app, directory, options));
  withProjectOptions(compose.command("remove"))
    .description("undo `compose prepare`; fails if a host still uses the project's networks")
    .option("--keep-networks", "undo only the file changes, because other hosts still run the project")
    .option("--force", "remove the networks even if a host still has them as empty Docker networks")
    .action(async (directory: string | undefined, options: ComposeOptions) => {
      const { keepNetworks = false } = options;
      const project = { ...toProjectOptions(app, directory, options), keepNetworks };
      print(app, options, await removeProject(project, connect(app, options)));
    });
}

async function showStatus(app: App, directory: string | undefined, options: ComposeOptions): Promise<void> {
  const { projectName, json = false } = options;
  const report = await connect(app, options).listProjects("all");
  const toReal = (path: string): string => (existsSync(path) ? realpathSync(path) : path);
  const path = toReal(resolve(directory ?? "."));
  const own = report.nodes.find(({ self }) => self)?.projects ?? [];
  const files = (options.file ?? []).map((file) => toReal(resolve(file)));
  const isMatch = (each: ProjectState): boolean =>
    files.length > 0
      ? each.files.some((file) => files.includes(toReal(file.path)))
      : each.directory !== undefined && toReal(each.directory) === path;
  const matches = own.filter(isMatch).map(({ project }) => project);
  const isSelected = directory !== undefined || files.length > 0 || matches.length > 0;
  const only = projectName === undefined ? (isSelected ? matches : undefined) : [projectName];
  const status = summarizeProjects(report, only);
  if (only !== undefined && status.projects.length === 0) {
    throw new NetError("not-found", {
      tried: `show the project ${projectName ?? `in ${files[0] ?? path}`}`,
      reason: `${projectName === undefined ? "this node has no" : "no node has a"} record of it`,
      remedy: "run `dcos-net compose prepare` for the project, or list all projects with `dcos-net compose status`",
    });
  }
  show(app.out, json, status, formatComposeStatus);
  if (status.projects.some(({ filesDiffer, failed }) => filesDiffer || failed.length > 0)) app.exitCode = EXIT.bad;
}

function withProjectOptions(command: Command): Command {
  return withApi(command)
    .argument("[directory]", "project directory (default: the current directory)")
    .option("-f, --file <file>", "Compose file, as in `docker compose` (repeatable)", repeatable(String))
    .option("-p, --project-name <name>", "project name, as in `docker compose`")
    .option("--env-file <file>", "environment file, as in `docker compose`")
    .option("--compose <program>", "Compose executable (default: `docker compose`, then `docker-compose`)")
    .option("--dry-run", "show the changes without applying them");
}

function toProjectOptions(app: App, directory: string | undefined, options: ComposeOptions): ProjectOptions {
  const { file: files = [], projectName, envFile, compose, dryRun = false, force = false } = options;
  return {
    directory: resolve(currentDirectory(app), directory ?? "."),
    files,
    projectName,
    envFile,
    compose,
    dryRun,
    force,
    env: app.env,
  };
}

/** Compose derives the project name from the shell's name for the directory, which may be a symbolic link. */
function currentDirectory({ env }: App): string {
  const { PWD: logical = "" } = env;
  return existsSync(logical) && realpathSync(logical) === process.cwd() ? logical : process.cwd();
}

function connect(app: App, options: ApiOptions): ClusterNetworks {
  return {
    list: async () => (await queryAgent(app, options, "/v1/networks")) as NetworkEntry[],
    change: async (request) => (await queryAgent(app, options, "/v1/networks", request)) as NetworkResult,
    listProjects: async (scope) =>
      (await queryAgent(app, options, `${PROJECTS_PATH}${scope === "self" ? "?node=self" : ""}`)) as ProjectsReport,
    changeProject: async (change) =>
      ((await queryAgent(app, options, PROJECTS_PATH, change, CHANGE_TIMEOUT_MS)) as { warnings: string[] }).warnings,
  };
}

function print(app: App, { json = false }: ComposeOptions, result: ProjectResult): void {
  if (!json) for (const warning of result.warnings) app.out.note(`warning: ${warning}`);
  show(app.out, json, result, formatResult);
}

function formatResult({ project, dryRun, networks, files, here, command }: ProjectResult): string[] {
  const changes = [
    ...networks.map(({ name, action }) => `${VERBS[action][dryRun ? 1 : 0]} network ${name}`),
    ...files.map(({ path, action }) => `${VERBS[action][dryRun ? 1 : 0]} ${path}`),
  ];
  if (changes.length === 0) return [`project ${project} has no cluster networks and no override file`];
  if (command === undefined || dryRun || files.every(({ action }) => action === "remove")) return changes;
  const up = `${command.map(quoteWord).join(" ")} up --detach`;
  if (here?.length === 0) return [...changes, `This host runs no service of project ${project}.`];
  return [
    ...changes,
    here === undefined
      ? `Prepare project ${project} on each host. Then start a service with: ${up} --no-deps SERVICE`
      : `This host runs ${here.join(", ")}. Prepare the other hosts of project ${project}, and start the services with: ${up}`,
  ];
}
