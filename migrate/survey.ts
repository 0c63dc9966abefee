import { createDockerEngine } from "../cnm-driver/engine.ts";
import { type Config, readConfig } from "../host/config.ts";
import type { Kernel } from "../kernel/kernel.ts";
import { messageOf, NetError } from "../lib/error.ts";
import type { Files } from "../lib/files.ts";
import { dcosNodeId } from "../overlay/leader/dcos-id.ts";
import { type DcosAllocations, parseDcosState } from "../overlay/leader/dcos-state.ts";
import { isMasterReadyFor } from "./allocations.ts";
import { type DcosNode, readDcosNode, readTextFile } from "./dcos-node.ts";
import { Journal } from "./journal.ts";
import { type LiveState, readLiveState } from "./live-state.ts";
import { readMasterState } from "./mesos-api.ts";
import { buildMigratedSettings, type GivenSettings } from "./settings.ts";
import type { Units } from "./units.ts";

const ENGINE_LIMIT_MS = 5000;

/** The host facilities and paths that a migration uses. */
export interface MigrationHost {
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
  /** Returns the agent requirements that this host does not meet. */
  readonly findUnmetRequirements: () => readonly { readonly what: string; readonly remedy: string }[];
}

/** Host and cluster state, collected before any change. */
export interface Survey {
  readonly node: DcosNode;
  readonly allocations: DcosAllocations;
  /** The response that `allocations` was parsed from. */
  readonly state: unknown;
  readonly liveState: LiveState;
  /** Docker bridge networks that are named after an overlay. */
  readonly dockerNetworks: readonly string[];
  /**
   * True if a migrated master is running and has this node's allocation, or if the check is unnecessary. If the check
   * failed, this is the error message.
   */
  readonly awaited: boolean | string;
  readonly settings: GivenSettings;
  readonly config: Config;
  /** Present once the migration has started. */
  readonly journal: Journal | undefined;
}

/** Reads host and cluster state. Unless `refreshState` is set, reuses the overlay state saved in the journal. */
export async function survey(host: MigrationHost, refreshState: boolean): Promise<Survey> {
  const { files, kernel, env, configFile } = host;
  const node = readDcosNode(files);
  const given = readExistingSettings(files, configFile);
  const journal = Journal.open(
    files,
    readConfig({ text: JSON.stringify(given), file: configFile, env }).config.state_dir,
  );
  const caFile = given["mesos_ca_file"] ?? node.caFile;
  const ca = typeof caFile === "string" && caFile !== "" ? readTextFile(files, caFile) : undefined;
  const read = () => (host.state === undefined ? readMasterState(node, ca) : readJsonFile(files, host.state));
  const state = journal === undefined || refreshState ? await read() : journal.before.state;
  const allocations = parseDcosState(state, host.state ?? "/overlay-master/state");
  const liveState = readLiveState(kernel, files, node, allocations.network);
  const settings = buildMigratedSettings(node, liveState.virtualIps > 0, given);
  const { config } = readConfig({ text: JSON.stringify(settings), file: configFile, env });
  const overlays = allocations.network.overlays.map(({ name }) => name);
  const dockerNetworks = await listDockerNetworks(config.docker_socket, overlays);
  const awaited = node.role === "master" || journal !== undefined || (await checkMasterReady(config, node.address));
  return { awaited, node, allocations, state, liveState, dockerNetworks, settings, config, journal };
}

async function checkMasterReady(config: Config, address: string): Promise<boolean | string> {
  try {
    return await isMasterReadyFor(config, dcosNodeId(address));
  } catch (error) {
    return messageOf(error);
  }
}

function readExistingSettings(files: Files, path: string): GivenSettings {
  const text = readTextFile(files, path);
  if (text === undefined) return {};
  // Validate the file so that the parsed JSON contains only known settings.
  readConfig({ text, file: path, env: {} });
  return JSON.parse(text);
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

function readJsonFile(files: Files, path: string): unknown {
  const text = readTextFile(files, path);
  try {
    if (text !== undefined) return JSON.parse(text);
  } catch (error) {
    throw new NetError("invalid", {
      tried: `read ${path}`,
      said: messageOf(error),
      remedy: "save the unmodified /overlay-master/state response",
    });
  }
  throw new NetError("not-found", { tried: `read ${path}`, said: "the file does not exist", remedy: "check the path" });
}

/** Returns this host's DC/OS allocation record, if any. */
export function findOwnRecord({ allocations: { records }, node }: Pick<Survey, "allocations" | "node">) {
  return records.find(({ id }) => id === dcosNodeId(node.address));
}
