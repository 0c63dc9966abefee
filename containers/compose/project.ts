import { existsSync, realpathSync } from "node:fs";
import { basename, dirname, relative, resolve } from "node:path";
import { catchNetError, ignoreNetError, NetError } from "../../lib/error.ts";
import { quoteWord } from "../../lib/text/shell.ts";
import type { NetworkEntry, NetworkRequest, NetworkResult } from "../../overlay/api/networks.ts";
import type { ProjectChange, ProjectRecord, ProjectState, ProjectsReport } from "./api.ts";
import { declaresPlacement, listIgnoredKeys, readPlacement } from "./constraints.ts";
import { applyEdits, type FileEdit, readLatin1 } from "./edits.ts";
import type { EngineReport } from "./engine.ts";
import { ensureClusterNetwork, planAction } from "./ensure.ts";
import { findGateLimits, type Gate, type GateHost, listGates, locateContext, planContextEdits } from "./gates.ts";
import { findLayout, type Layout, type ProjectSelection, planEdits } from "./layout.ts";
import { listLiftedPolicies } from "./lifted-policies.ts";
import { findPlacementLimits, hasLocalData } from "./limits.ts";
import { type ComposeModel, parseModel } from "./model.ts";
import { checkName, findRecord, isSamePath } from "./name-check.ts";
import { toClusterName } from "./names.ts";
import { formatOverride } from "./override.ts";
import { planOwnLabels } from "./own-labels.ts";
import {
  checkDataPlacement,
  listServiceChanges,
  listSharedPlacements,
  type PlacementRequest,
  planPlacement,
} from "./placement.ts";
import { type PlannedNetwork, planNetworks } from "./plan.ts";
import { findPortLimits } from "./port-limits.ts";
import { type ComposeProgram, findCompose } from "./program.ts";

/** The agent's API for networks and projects. */
export interface ClusterNetworks {
  list(): Promise<readonly NetworkEntry[]>;
  change(request: NetworkRequest): Promise<NetworkResult>;
  /** Returns the projects of this node, or of all nodes. */
  listProjects(scope: "self" | "all"): Promise<ProjectsReport>;
  /** Returns warnings. */
  changeProject(change: ProjectChange): Promise<readonly string[]>;
}

export interface ProjectOptions extends ProjectSelection {
  readonly projectName: string | undefined;
  /** The Compose executable. By default, the command searches PATH. */
  readonly compose: string | undefined;
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly dryRun: boolean;
  readonly force: boolean;
}

/** The result of `compose prepare` and `compose remove`, as printed with `--json`. */
export interface ProjectResult {
  readonly project: string;
  readonly dryRun: boolean;
  readonly networks: readonly { readonly name: string; readonly action: "create" | "update" | "keep" | "remove" }[];
  readonly files: readonly { readonly path: string; readonly action: "create" | "update" | "keep" | "remove" }[];
  readonly warnings: readonly string[];
  /** The services that this host runs. Absent if the project has no placement on this host. */
  readonly here?: readonly string[];
  /** The arguments that start Compose with the override file. Absent after `remove`. */
  readonly command?: readonly string[];
}

export interface PrepareOptions extends ProjectOptions, PlacementRequest {
  readonly local: readonly string[];
  readonly autoSubnet: boolean;
  readonly inspectEngine: (project: string) => Promise<EngineReport | undefined>;
  readonly gateHost: GateHost;
}

/** Writes the override file and creates the cluster networks. A failure leaves the project's files unchanged. */
export async function prepareProject(options: PrepareOptions, cluster: ClusterNetworks): Promise<ProjectResult> {
  const { dryRun, local, autoSubnet } = options;
  const compose = await findCompose(options.compose, options.env);
  const layout = findLayout(options, options.env, compose.isLegacy);
  const { model, project } = await loadProject(compose, layout, options);
  const existing = await cluster.list();
  const recorded = findRecord(await cluster.listProjects("self"), project);
  // This comes first, because the placement and the networks of another project would cause misleading errors.
  const claim = await checkName({ project, model, layout, recorded, force: options.force }, cluster.changeProject);
  const { report, placement } = await findPlacement(model, recorded, layout, options, cluster);
  const dataWarnings = checkDataPlacement(model, project, { ...placement, anywhere: options.anywhere }, report);
  const engine = await options.inspectEngine(project);
  const { here, unpinned } = placement;
  const { shell, answers } = options.gateHost;
  const wanted = listGates(model, here);
  const gates = { list: shell === undefined ? [] : wanted, shell, answers, context: locateContext(layout) };
  const { networks, localNetworks, warnings } = planNetworks({ model, project, existing, local, autoSubnet, here });
  const ownLabels = planOwnLabels(model, here, engine?.containers ?? []);
  const isNeeded = networks.length > 0 || here !== undefined || ownLabels.size > 0;
  const override = isNeeded ? formatOverride(project, model, networks, compose, here, gates, ownLabels) : undefined;
  const edits = [...planContextEdits(layout, gates.list.length > 0), ...planEdits(layout, override)];
  const listed = layout.activation === "manual" ? [...layout.files, ...(override ? [layout.overrideFile] : [])] : [];
  const args = [...commonArguments(options), ...listed.flatMap((path) => ["--file", path])];

  const findCurrent = ({ name }: PlannedNetwork) => existing.find((each) => each.name === name);
  const ensureAll = async (isTrial: boolean): Promise<void> => {
    for (const network of networks) {
      await ensureClusterNetwork((request) => cluster.change(request), network, findCurrent(network), isTrial);
    }
  };
  const moved = Object.keys(model.services).filter((name) => here?.includes(name) === false);
  const { directory, files, overrideFile } = layout;
  const defined = Object.keys(model.services).sort();
  const paths = { directory, files, overrideFile };
  const record = { ...claim.candidate, ...paths, ...listOptions(options), here, unpinned, localNetworks };
  // A project without an override file is recorded too, because its name identifies its services in the cluster.
  const saveRecord = () => cluster.changeProject({ action: "record", ...record, force: claim.isExempt });
  await ensureAll(true);
  if (!dryRun) {
    await applyEdits(edits, async () => {
      if (override !== undefined) checkOverride(parseModel(await compose.config(layout.directory, args)), networks);
      // A first record takes the name, so the loser of two concurrent commands creates no network.
      if (recorded?.directory === undefined) await saveRecord();
      try {
        await ensureAll(false);
      } catch (error) {
        if (recorded?.directory === undefined)
          await cluster.changeProject({ action: "forget", project }).catch(ignoreNetError);
        throw error;
      }
      if (recorded?.directory !== undefined) await saveRecord();
    });
  }
  const buildWarnings = dryRun ? [] : await buildGates(compose, directory, args, gates.list);
  const isKept = override !== undefined && !edits.some(({ path }) => path === layout.overrideFile);
  return {
    project,
    dryRun,
    networks: networks.map((network) => ({ name: network.name, action: planAction(network, findCurrent(network)) })),
    files: [...(isKept ? [{ path: layout.overrideFile, action: "keep" as const }] : []), ...edits.map(describeEdit)],
    warnings: [
      ...claim.warnings,
      ...(engine === undefined ? [] : findLeftovers(engine, project, networks, moved, [...compose.command, ...args])),
      ...warnings,
      ...placement.warnings,
      ...listServiceChanges(recorded, defined, options.here === undefined, [...compose.command, ...args]),
      ...listLiftedPolicies(model, project, recorded?.defined ?? [], report.selected ?? []),
      ...listSharedPlacements(model, project, options.here ?? [], report),
      ...dataWarnings,
      ...listIgnoredKeys(model),
      ...findGateLimits(wanted, options.gateHost),
      ...buildWarnings,
      ...findPlacementLimits(model, here),
      ...findPortLimits({ model, planned: networks, existing, engine, here }),
      ...findFileWarnings(layout, project, override !== undefined),
    ],
    ...(here !== undefined && { here }),
    command: [...compose.command, ...args],
  };
}

async function findPlacement(
  model: ComposeModel,
  recorded: ProjectState | undefined,
  layout: Layout,
  options: PrepareOptions,
  cluster: ClusterNetworks,
) {
  const isFilePlaced = layout.generated.some(({ isPlaced }) => isPlaced);
  const needsRecords = options.here !== undefined || (!options.anywhere && declaresPlacement(model));
  const hasData = Object.keys(model.services).some((name) => hasLocalData(model, name));
  const report = await cluster.listProjects(needsRecords || isFilePlaced || hasData ? "all" : "self");
  return { report, placement: planPlacement(model, options, recorded, isFilePlaced, readPlacement(model, report)) };
}

/** Compose would build the images on demand, but not in `up --no-build`. Returns a warning if the build fails. */
async function buildGates(
  compose: ComposeProgram,
  directory: string,
  args: readonly string[],
  gates: readonly Gate[],
): Promise<string[]> {
  const names = gates.map(({ name }) => name);
  const error = names.length === 0 ? undefined : await compose.build(directory, args, names);
  return error === undefined ? [] : [`cannot build ${names.join(", ")}, so \`up\` will try again: ${error}`];
}

/** Removes the project's cluster networks and undoes the file changes. Changes nothing if a network is in use. */
export async function removeProject(
  options: ProjectOptions & { readonly keepNetworks: boolean },
  cluster: ClusterNetworks,
): Promise<ProjectResult> {
  const { dryRun, keepNetworks, force } = options;
  const { project, edits } = await selectRemoval(options, cluster);
  const owned = keepNetworks ? [] : await listOwnedNetworks(cluster, project);
  const deleteAll = async (isTrial: boolean): Promise<void> => {
    // Another host may be removing the project at the same time.
    for (const { name } of owned)
      await cluster.change({ action: "delete", name, force, dryRun: isTrial }).catch(ignoreCodes("not-found"));
  };
  const report = await cluster.listProjects("self").catch(ignoreCodes("unavailable"));
  const home = report && findRecord(report, project)?.directory;
  const isLeft = home !== undefined && edits.length === 0 && !isSamePath(home, options.directory) && existsSync(home);
  const warnings = isLeft
    ? [`the project was prepared in ${home}; to remove its generated files, run this command there too`]
    : [];
  await deleteAll(true).catch(async (cause: unknown) => {
    if (!(cause instanceof NetError) || cause.code !== "busy") throw cause;
    const remedy = [
      cause.remedy ?? [],
      "if other hosts still run the project, add --keep-networks to remove it only here",
    ];
    const { tried, reason = "" } = cause;
    throw new NetError("busy", { tried, reason, remedy: remedy.flat().join("; "), cause });
  });
  if (!dryRun) {
    await applyEdits(edits, async () => {
      await deleteAll(false);
      // The host may have left the cluster, which deletes the records.
      await cluster.changeProject({ action: "forget", project }).catch(ignoreCodes("unavailable"));
    });
  }
  const networks = owned.map(({ name }) => ({ name, action: "remove" as const }));
  return { project, dryRun, networks, files: edits.map(describeEdit), warnings };
}

async function selectRemoval(
  options: ProjectOptions,
  cluster: ClusterNetworks,
): Promise<{ readonly project: string; readonly edits: readonly FileEdit[] }> {
  const { projectName, directory, files } = options;
  const compose = await findCompose(options.compose, options.env);
  const layout = catchNetError(() => findLayout(options, options.env, compose.isLegacy));
  if (layout instanceof NetError) {
    // A project keeps its name after its directory has been deleted, so it must be removable from any directory.
    const hasNoProject = layout.code === "not-found" && files.length === 0 && existsSync(directory);
    if (!hasNoProject || projectName === undefined) throw layout;
    return { project: normalizeName(projectName), edits: [] };
  }
  const edits = [...planEdits(layout, undefined), ...planContextEdits(layout, false)];
  // The name in the override file works even if the Compose file has become invalid.
  const generated = layout.generated[0]?.project;
  const name = projectName ?? generated;
  if (name !== undefined) {
    const project = normalizeName(name);
    // The files may belong to another project that runs from the same directory.
    return { project, edits: (generated ?? project) === project ? edits : [] };
  }
  // This directory may never have been prepared, and only have the same name as a project that was.
  const { model, project } = await loadProject(compose, layout, options);
  try {
    const recorded = findRecord(await cluster.listProjects("self"), project);
    await checkName({ project, model, layout, recorded, force: false }, cluster.changeProject);
  } catch (cause) {
    if (!(cause instanceof NetError) || cause.code !== "conflict") ignoreCodes("unavailable")(cause);
    else {
      const remedy = `to remove that project, add --project-name ${project}`;
      throw new NetError("conflict", { tried: `remove project ${project}`, reason: cause.reason ?? "", remedy, cause });
    }
  }
  return { project, edits };
}

function ignoreCodes(...codes: readonly NetError["code"][]): (error: unknown) => undefined {
  return (error) => {
    if (!(error instanceof NetError && codes.includes(error.code))) throw error;
  };
}

/** Returns the options that a later `prepare` needs for the same result. */
function listOptions(options: PrepareOptions): Pick<ProjectRecord, "selection" | "options"> {
  const { files, compose, local, autoSubnet } = options;
  return {
    selection: [
      ...commonArguments(options),
      ...files.flatMap((file) => ["--file", resolve(file)]),
      ...(compose === undefined ? [] : ["--compose", compose.includes("/") ? resolve(compose) : compose]),
    ],
    options: [...local.flatMap((key) => ["--local", key]), ...(autoSubnet ? ["--auto-subnet"] : [])],
  };
}

async function listOwnedNetworks(cluster: ClusterNetworks, project: string): Promise<NetworkEntry[]> {
  try {
    return (await cluster.list()).filter((each) => each.project === toClusterName(project));
  } catch (cause) {
    if (!(cause instanceof NetError) || cause.code !== "unavailable") throw cause;
    const remedy = [
      cause.remedy ?? [],
      "if this host has left the cluster, add --keep-networks to remove only the files",
    ];
    throw new NetError(cause.code, {
      tried: cause.tried,
      ...(cause.reason && { reason: cause.reason }),
      remedy: remedy.flat().join("; "),
      cause,
    });
  }
}

/** Reads the project without the override file. */
async function loadProject(
  compose: ComposeProgram,
  layout: Layout,
  options: ProjectOptions,
): Promise<{ readonly model: ComposeModel; readonly project: string }> {
  const { directory, files, envFile } = layout;
  // With --file, Compose 1 would read the `.env` file next to the first Compose file instead.
  const isElsewhere = options.envFile === undefined && dirname(envFile) !== dirname(files[0]);
  const args = [
    ...commonArguments(options),
    ...(isElsewhere && readLatin1(envFile) !== undefined ? ["--env-file", envFile] : []),
    ...files.flatMap((path) => ["--file", path]),
  ];
  const model = parseModel(await compose.config(directory, args));
  // Only Compose 1 omits the name. Unlike later releases, it resolves a symbolic link to the project's directory.
  const name =
    model.name ??
    options.projectName ??
    layout.variable("COMPOSE_PROJECT_NAME") ??
    basename(realpathSync(dirname(files[0])));
  return { model, project: normalizeName(name) };
}

function normalizeName(name: string): string {
  const project = name.toLowerCase().replace(/[^a-z0-9_-]/g, "");
  if (project !== "") return project;
  const details = { reason: "the name has no ASCII letters or digits", remedy: "set COMPOSE_PROJECT_NAME in .env" };
  throw new NetError("invalid", { tried: `use project name ${JSON.stringify(name)}`, ...details });
}

function commonArguments({ projectName, envFile }: ProjectOptions): string[] {
  return [
    ...(projectName === undefined ? [] : ["--project-name", projectName]),
    ...(envFile === undefined ? [] : ["--env-file", resolve(envFile)]),
  ];
}

/** Compose releases differ in how they find and merge files, so this checks the result instead of assuming it. */
function checkOverride(model: ComposeModel, networks: readonly PlannedNetwork[]): void {
  const missed = networks.find(({ key, name, addressing }) => {
    const { driver, driver_opts, ipam } = model.networks[key] ?? {};
    return (
      driver !== "dcos" ||
      driver_opts?.["network"] !== name ||
      Boolean(ipam?.config?.length) !== (addressing !== undefined)
    );
  });
  if (missed === undefined) return;
  throw new NetError("unsupported", {
    tried: `override network ${missed.key}`,
    reason: "Compose did not apply the override file",
    remedy: "list the project's files with --file, or upgrade Compose",
  });
}

/** Warns about the containers that do not fit the override file. `moved` lists the services of other hosts. */
function findLeftovers(
  { containers, networks }: EngineReport,
  project: string,
  planned: readonly PlannedNetwork[],
  moved: readonly string[],
  command: readonly string[],
): string[] {
  const compose = command.map(quoteWord).join(" ");
  const names = planned.map(({ key, definition }) => definition.name ?? `${project}_${key}`);
  const replaced = networks.flatMap(({ name, driver }) => (driver !== "dcos" && names.includes(name) ? name : []));
  // Compose cannot replace a network that has containers. Its attempt stops the service and leaves it stopped.
  const blocking = containers.filter((each) => each.networks.some((name) => replaced.includes(name)));
  // Without this option, a current Compose leaves the containers of `run`.
  const down = blocking.some(({ isOneOff }) => isOneOff) ? "down --remove-orphans" : "down";
  if (blocking.length > 0)
    return [
      `the project has containers on its previous networks; run \`${compose} ${down}\` on this host before you start a service`,
    ];
  if (!containers.some(({ service, isOneOff }) => !isOneOff && moved.includes(service))) return [];
  return [
    `this host has containers of services that now run elsewhere; \`${compose} up --detach\` removes them, and keeps their volumes on this host`,
  ];
}

function findFileWarnings(layout: Layout, project: string, hasOverride: boolean): string[] {
  const { activation, directory, overrideFile, generated } = layout;
  const warnings = generated
    .filter((file) => file.project !== project)
    .map(
      (file) =>
        `the override file was generated for project ${file.project}; if that project no longer exists, run: dcos-net compose remove --project-name ${file.project}`,
    );
  if (hasOverride && activation === "env-file") {
    warnings.push(
      `Compose loads ${relative(directory, overrideFile)} only if you run it in ${directory} without --file`,
    );
  }
  return warnings;
}

function describeEdit({ path, before, after }: FileEdit): ProjectResult["files"][number] {
  if (after === undefined) return { path, action: "remove" };
  return { path, action: before === undefined ? "create" : "update" };
}
