import { readExhibitorMasters } from "../../agent/cluster/exhibitor.ts";
import { type Config, inspectConfig, readConfig, type Settings } from "../../agent/config/config.ts";
import type { MigrationMode } from "../../agent/config/dcos.ts";
import type { App } from "../../agent/feature.ts";
import { dcosNodeId } from "../../cluster/allocation/dcos-id.ts";
import { type DcosAllocations, parseDcosState } from "../../cluster/allocation/dcos-state.ts";
import { DCOS_NETWORK, parseOverlayNetwork } from "../../cluster/allocation/network.ts";
import type { NodeRecord } from "../../cluster/allocation/registry.ts";
import { STATE_PATH } from "../../cluster/dcos/follower.ts";
import { createDockerEngine } from "../../cnm-driver/engine.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { formatIp } from "../../lib/address.ts";
import { DCOS_GOSSIP_PORTS } from "../../lib/dcos/ports.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import { readDocument, syntaxForPath } from "../../lib/formats/document.ts";
import type { Files } from "../../lib/storage/files.ts";
import { checkMasters, checkStore } from "./allocations.ts";
import { readTextFile } from "./dcos-files.ts";
import type { KeyOutcome } from "./dcos-keys.ts";
import { type DcosNode, readDcosNode } from "./dcos-node.ts";
import { Journal } from "./journal.ts";
import { type LiveState, readLiveState } from "./live-state.ts";
import { findPluginPathProblem, listMesosKeys } from "./mesos-files.ts";
import { chooseMode, type ModeChoice, type PlanIssue } from "./mode.ts";
import { readOverlayState } from "./overlay-state.ts";
import { findRevocation } from "./revocation.ts";
import { checkSecret, type SecretCheck } from "./secret-check.ts";
import { deriveSettings, type GivenSettings, hasOverlay, hasVips } from "./settings.ts";
import { readOperatorSettings } from "./settings-file.ts";
import { findStartProblems } from "./start-check.ts";
import { canReplaceDaemon } from "./unit-files.ts";
import type { Units } from "./units.ts";

const ENGINE_LIMIT_MS = 5000;
const UNREADABLE_UNIT: PlanIssue = {
  what: "the definition of dcos-net.service is unreadable, so the agent cannot run in that unit",
  remedy: "make sure that `systemctl cat dcos-net.service` shows its ExecStart line",
};

/** The host facilities and paths that a migration uses. */
export interface MigrationHost extends Pick<App, "features" | "schema"> {
  readonly files: Files;
  readonly kernel: Kernel;
  readonly units: Units;
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Path of the agent's settings file, which may not exist yet. */
  readonly configFile: string;
  /** The first directory in the Mesos CNI plugin search path. */
  readonly plugins: string;
  /** Path of a saved `/overlay-master/state` response to use instead of querying the masters. */
  readonly state: string | undefined;
  /** The value of `--mode`. */
  readonly mode: MigrationMode | "auto";
  /** Returns the requirements of a mode that this host does not meet. */
  readonly findUnmetRequirements: (mode: MigrationMode, options: { hasVips: boolean }) => readonly PlanIssue[];
}

/** Host and cluster state, collected before any change. */
export interface Survey {
  readonly node: DcosNode;
  readonly mode: MigrationMode;
  /** Why the mode was chosen. */
  readonly modeReason: string;
  readonly allocations: DcosAllocations;
  /** The response that `allocations` was parsed from. Undefined if DC/OS has no overlay network. */
  readonly state: unknown;
  readonly liveState: LiveState;
  /** Docker bridge networks that are named after an overlay. */
  readonly dockerNetworks: readonly string[];
  /** A revoked key, unmet requirements of the mode, invalid settings, missing masters and a refused secret. */
  readonly obstacles: readonly PlanIssue[];
  /** Set if the secret could not be compared with the cluster's secret, or if the migrated hosts disagree. */
  readonly secretWarning?: PlanIssue | undefined;
  /** The error message if the masters could not be checked. */
  readonly masterError: string | undefined;
  /** The derived settings, overridden by the operator's settings. */
  readonly settings: GivenSettings;
  /** The part of `settings` that the operator did not set. */
  readonly derived: GivenSettings;
  /** The operator's settings that differ from the derived values. */
  readonly overridden: readonly string[];
  readonly keys: readonly KeyOutcome[];
  readonly config: Config;
  /** Present once the migration has started. */
  readonly journal: Journal | undefined;
}

/**
 * Reads host and cluster state. If a migration has started and `isOnline` is false, uses the overlay state saved in the
 * journal and contacts no other program.
 */
export async function survey(host: MigrationHost, isOnline: boolean): Promise<Survey> {
  const { files, kernel, env, configFile, schema } = host;
  const node = readDcosNode(files);
  const current = readCurrentSettings(host, configFile);
  const sources = (settings: GivenSettings) => ({ text: JSON.stringify(settings), file: configFile, env });
  const currentSettings = readConfig(schema, sources(current));
  const currentConfig = currentSettings.config;
  const journal = Journal.open(files, currentConfig.state_dir);
  const given = readOperatorSettings(host, configFile, journal);
  const { mode, reason, unmet } = decideMode(host, node, currentSettings, journal);
  // Choices that depend on the daemon's state at the time of the migration must not change afterward.
  const isSettled = journal?.isDone("settings") === true;
  const hadNoPublisher = journal?.isOutdated === true || journal?.notes.wasLegacy === true;
  const derive = (liveState?: LiveState) =>
    deriveSettings(node, {
      mode,
      plugins: (isSettled && currentConfig.dcos_plugin_dir) || host.plugins,
      keepsIpvs: isSettled ? current.l4lb === "ipvs" : (liveState?.virtualIps ?? 0) > 0,
      keepsGossipPort: hadNoPublisher && isSettled && current.gossip_port === undefined,
    });
  const mesosConfig = inspectConfig(schema, sources({ ...derive().settings, ...given })).config;
  const state = journal === undefined || isOnline ? await readState(host, node, mesosConfig) : journal.before.state;
  const allocations = state === undefined ? noAllocations() : parseDcosState(state, host.state ?? STATE_PATH);
  const liveState = readLiveState(kernel, files, mesosConfig, allocations.network);
  const { settings: defaults, keys } = derive(liveState);
  const settings = { ...defaults, ...given };
  const { config, problems } = inspectConfig(schema, sources(settings));
  const overlays = allocations.network.overlays.map(({ name }) => name);
  const needsMaster = node.role === "agent" && journal === undefined;
  const masters = needsMaster ? await checkMigratedMasters(config, node) : {};
  const hasMaster = needsMaster && config.overlay_store !== "file" && (masters.obstacle ?? masters.error) === undefined;
  // With `join`, the operator has named endpoints that may use other ports.
  const needsPeer = hasMaster && config.join === "";
  const secret = isOnline ? await checkClusterSecret(host, { node, config, allocations }, needsPeer) : {};
  const needsStore = isOnline && node.role === "master" && journal?.notes.switched !== true;
  const store = needsStore ? await checkStore(config) : undefined;
  const invalid = await listInvalidSettings(host, { config, problems });
  const revocation = isOnline ? findRevocation(files, config.state_dir, journal !== undefined) : undefined;
  const isGiven = (key: string): boolean => Object.hasOwn(given, key);
  return {
    node,
    mode,
    modeReason: reason,
    allocations,
    state,
    liveState,
    dockerNetworks: isOnline ? await listDockerNetworks(config.docker_socket, overlays) : [],
    obstacles: [revocation, ...unmet, ...invalid, masters.obstacle, store, secret.obstacle].flatMap(
      (each) => each ?? [],
    ),
    secretWarning: secret.warning,
    masterError: masters.error,
    settings,
    derived: Object.fromEntries(Object.entries(defaults).filter(([key]) => !isGiven(key))),
    overridden: Object.entries(defaults).flatMap(([key, value]) =>
      isGiven(key) && config[key as keyof Config] !== value ? key : [],
    ),
    keys: [...keys, ...listMesosKeys(files, node.role)],
    config,
    journal,
  };
}

/** Invalid values have been replaced with defaults, so the agent's own checks run only if there are none. */
async function listInvalidSettings(
  host: MigrationHost,
  { config, problems }: Pick<Settings, "config" | "problems">,
): Promise<PlanIssue[]> {
  if (problems.length > 0) return problems.map((what) => ({ what, remedy: `set a valid value in ${host.configFile}` }));
  return (await findStartProblems(host, config)).map((problem) => ({
    what: `the agent would not start (${problem})`,
    remedy: `fix the cause, or override the setting in ${host.configFile}`,
  }));
}

/** A started migration skips the requirement checks, so that it can always be resumed. */
function decideMode(host: MigrationHost, node: DcosNode, settings: Settings, journal: Journal | undefined): ModeChoice {
  if (journal !== undefined) return { mode: journal.mode, reason: "the migration started in this mode", unmet: [] };
  const findUnmet = (mode: MigrationMode) => [
    ...host.findUnmetRequirements(mode, { hasVips: hasVips(node) && settings.config.l4lb !== "off" }),
    ...(mode === "dcos" && !canReplaceDaemon(host) ? [UNREADABLE_UNIT] : []),
    ...(mode === "full" && node.role === "agent" ? [findPluginPathProblem(host.files, host.plugins) ?? []].flat() : []),
  ];
  return chooseMode({ requested: host.mode, settings, findUnmet });
}

async function readState({ files, state }: MigrationHost, node: DcosNode, config: Config): Promise<unknown> {
  if (!hasOverlay(node)) return undefined;
  if (state !== undefined) return readSavedState(files, state);
  return await readOverlayState(files, config, await listMasters(node));
}

async function listMasters({ masters }: DcosNode): Promise<readonly string[]> {
  return "list" in masters ? masters.list : await readExhibitorMasters(masters.exhibitor);
}

async function checkClusterSecret(
  { files }: MigrationHost,
  { node, config, allocations }: Pick<Survey, "node" | "config" | "allocations">,
  needsPeer: boolean,
): Promise<SecretCheck> {
  // Without Exhibitor, the allocations still list the hosts.
  const masters = (await listMasters(node).catch((): string[] => [])).filter((address) => address !== node.address);
  const agents = allocations.records
    .map(({ address }) => formatIp(address))
    .filter((address) => address !== node.address && !masters.includes(address));
  const ports = [...new Set([...DCOS_GOSSIP_PORTS, config.gossip_port])];
  return await checkSecret({ files, config, masters, agents, ports, needsPeer });
}

function noAllocations(): DcosAllocations {
  return { network: { ...parseOverlayNetwork(DCOS_NETWORK, "the defaults"), overlays: [] }, records: [] };
}

async function checkMigratedMasters(config: Config, node: DcosNode): Promise<{ obstacle?: PlanIssue; error?: string }> {
  try {
    const obstacle = await checkMasters(config, dcosNodeId(node.address));
    return obstacle === undefined ? {} : { obstacle };
  } catch (error) {
    return { error: messageOf(error) };
  }
}

function readCurrentSettings({ files, schema }: MigrationHost, path: string): GivenSettings {
  const text = files.read(path);
  if (text === undefined) return {};
  // Validate the file so that the parsed document contains only known settings.
  readConfig(schema, { text, file: path, env: {} });
  return readDocument(text, syntaxForPath(path)).value as GivenSettings;
}

/** Returns an empty list if Docker is unavailable. */
async function listDockerNetworks(socket: string, overlays: readonly string[]): Promise<string[]> {
  try {
    const networks = await createDockerEngine(socket, ENGINE_LIMIT_MS).networks();
    return networks
      .filter(({ name, driver }) => overlays.includes(name) && driver === "bridge")
      .map(({ name }) => name);
  } catch {
    return [];
  }
}

function readSavedState(files: Files, path: string): unknown {
  const text = readTextFile(files, path);
  try {
    if (text !== undefined) return JSON.parse(text);
  } catch (error) {
    throw new NetError("invalid", {
      tried: `read ${path}`,
      reason: messageOf(error),
      remedy: "save the unmodified /overlay-master/state response",
    });
  }
  throw new NetError("not-found", {
    tried: `read ${path}`,
    reason: "the file does not exist",
    remedy: "check the path",
  });
}

/** Returns this host's DC/OS allocation record, if any. */
export function findOwnRecord({
  allocations: { records },
  node,
}: Pick<Survey, "allocations" | "node">): NodeRecord | undefined {
  return records.find(({ id }) => id === dcosNodeId(node.address));
}
