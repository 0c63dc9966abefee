import { readStoredState } from "../../cluster/allocation/file-store.ts";
import type { OverlayNetwork } from "../../cluster/allocation/network.ts";
import { engineOf, storePath } from "../../cluster/allocation/open-store.ts";
import { currentAllocations } from "../../cluster/backup/create.ts";
import { loadDefinitionFile } from "../../cluster/definition/file.ts";
import { APPOINTMENT_KEY, appointmentKind } from "../../cluster/definition/kinds/leadership.ts";
import { listClusterValues } from "../../cluster/definition/kinds/setting.ts";
import { type DefinitionReader, RecordSet } from "../../cluster/definition/record-set.ts";
import { findLocalStore, findRole } from "../../cluster/masters/appointments.ts";
import { readSavedId } from "../../cluster/membership/identity.ts";
import type { Overlay } from "../../cluster/networks/cluster.ts";
import { parseNodesFile } from "../../cluster/networks/nodes-file.ts";
import { loadSavedView } from "../../cluster/saved/cluster.ts";
import { snapshotPath } from "../../cluster/state-paths.ts";
import { FactView } from "../../facts/view.ts";
import type { Files } from "../../lib/storage/files.ts";
import { readTextFile } from "../../lib/storage/text-file.ts";
import type { Host } from "../cleanup/host.ts";
import type { Settings } from "../config/config.ts";
import { listKeys } from "../config/schema.ts";
import { withClusterValues } from "../config/scope.ts";
import { readStatus } from "../status/status-file.ts";
import type { RollbackContext, RollbackEffect } from "./effects.ts";

/** Returns true if a setting with this origin takes precedence over the configuration file. */
export function overridesFile(origin: string): boolean {
  return /^(?:--|DCOS_NET_(?!DEFAULT_))/.test(origin);
}

/** Adds the flags and environment variables of the last agent, which the operator's shell does not have. */
export function withAgentOverrides(files: Files, settings: Settings): Settings {
  const values = readStatus(files, settings.config.run_dir)?.settings?.values ?? {};
  const [config, origins] = [{ ...settings.config }, { ...settings.origins }];
  for (const key of listKeys(settings.schema)) {
    const given = values[key]?.local ?? values[key];
    if (given === undefined || !overridesFile(given.origin)) continue;
    Object.assign(config, { [key]: given.value });
    origins[key] = given.origin;
  }
  if (origins.nodes_file === "--nodes") config.cluster_secret_file = "";
  return { ...settings, config, origins };
}

/** Reads the state that is in effect from the disk, so that the result is the same with and without an agent. */
export function readHostState(
  files: Files,
  local: Settings,
): Pick<RollbackContext, "config" | "definition" | "network" | "overlays"> & {
  readonly problems: readonly RollbackEffect[];
} {
  const { state_dir: stateDir, cluster_secret_file: secretFile } = local.config;
  const { records: definition, damage } =
    secretFile === "" ? { records: new RecordSet(), damage: undefined } : loadDefinitionFile(files, stateDir);
  const problems: RollbackEffect[] = [];
  if (damage !== undefined)
    problems.push({
      blocker: `the cluster definition is unreadable (${damage}); start the agent, which fetches a copy`,
    });
  const role = findRole(definition, readSavedId(files, stateDir) ?? "", local.config.role);
  const appointment = role === "master" ? definition.get(appointmentKind, APPOINTMENT_KEY) : undefined;
  const store = findLocalStore(files, local.config, appointment);
  if (engineOf(appointment?.store ?? store ?? "") === "etcd")
    problems.push({
      blocker:
        "older releases cannot use etcd; demote this master or run `dcos-net store move file`, and unset overlay_store",
    });
  else if (store === undefined)
    problems.push({ blocker: "this master lacks the ZooKeeper password; run `dcos-net store move URL` first" });
  const shared = withClusterValues(local, listClusterValues(definition)).config;
  const config = { ...shared, role, overlay_store: store ?? shared.overlay_store };
  if (secretFile === "") return { config, definition, overlays: readStaticOverlays(config), problems };
  const network = readNetwork(files, config, definition);
  return { config, definition, network, overlays: network?.overlays ?? [], problems };
}

function readStaticOverlays({ nodes_file: path }: Host["config"]): readonly Overlay[] {
  const content = readTextFile(path);
  return content === undefined ? [] : parseNodesFile(content, path).overlays;
}

function readNetwork(files: Files, config: Host["config"], definition: DefinitionReader): OverlayNetwork | undefined {
  const { state_dir: stateDir, role, overlay_store: store } = config;
  // A single node has no allocations in its definition, and its snapshot can be seconds behind its store.
  const stored =
    role === "master" && store === "file" ? readStoredState(files, storePath(stateDir)).network : undefined;
  if (stored !== undefined) return stored;
  const hasView = files.stat(snapshotPath(stateDir)) !== undefined;
  return currentAllocations(definition, hasView ? loadSavedView(files, stateDir) : new FactView().snapshot())?.network;
}
