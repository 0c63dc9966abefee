import { existsSync, realpathSync } from "node:fs";
import type { Role } from "../../agent/config/node.ts";
import { followLink } from "../../agent/host/operator-file.ts";
import { executable } from "../../agent/host/self.ts";
import { findAgent } from "../../agent/run-dir.ts";
import { readStatus } from "../../agent/status/status-file.ts";
import { dcosNodeId } from "../../cluster/allocation/dcos-id.ts";
import { serializeNetwork } from "../../cluster/allocation/stored.ts";
import { isReplaceableCniFile } from "../../cni/managed-files.ts";
import { listContainerLinks } from "../../containers/cleanup/containers.ts";
import { installPlugins, isInstalled, OWN_PLUGINS, uninstallPlugins } from "../../containers/cni-install.ts";
import { type AgentHealth, inspectHealth } from "../../diagnosis/assess.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import { AGENT_UNIT } from "../host/migration.ts";
import { importAllocations } from "./allocations.ts";
import {
  INSTALLED_EXECUTABLE,
  installExecutable,
  isSameExecutable,
  linkCommand,
  removeExecutable,
} from "./executable.ts";
import type { ChangedFile, Journal } from "./journal.ts";
import { describeLinkChanges, readLiveState } from "./live-state.ts";
import { describeKeptState, hasRevokedKey } from "./revocation.ts";
import { AGENT_PATHS, hasOverlay } from "./settings.ts";
import { differsFromFile, restoreSettings, writeSettings } from "./settings-file.ts";
import type { Report, Step, StepContext, UndoContext } from "./step.ts";
import { hasOutdatedUnitFiles, isUnitFile, releaseWatchers, switchToAgent, switchToDaemon } from "./switch.ts";

/** How long to wait for the agent to become ready. This includes the 15 s that a master waits for missing peers. */
const READY_MS = 90_000;
const POLL_INTERVAL_MS = 50;
/** The step that starts or restarts the agent. */
const SWITCH_STEP = "daemon";
const CHECK_STEP = "check";

/** Steps are applied in this order and undone in reverse. */
export const STEPS: readonly Step[] = [
  {
    name: "executable",
    message: `executable installed as ${INSTALLED_EXECUTABLE}`,
    isNeeded: ({ mode }) => mode === "dcos",
    isOutdated: ({ host }) => !isSameExecutable(host.files, executable()),
    restartsAgent: true,
    apply: placeExecutable,
    hasChanges: ({ mode }) => mode === "dcos",
    undo: ({ host, journal }) => removeExecutable(host.files, journal),
  },
  {
    name: "settings",
    message: "agent settings written",
    isOutdated: ({ host, found }) => differsFromFile(host.files, host.configFile, found.settings),
    restartsAgent: true,
    apply: writeAgentFiles,
    undo: restoreAgentFiles,
  },
  {
    name: "allocations",
    message: "DC/OS allocations imported",
    isNeeded: ({ node }) => node.role === "master" && hasOverlay(node),
    // Once the agent runs, it follows the DC/OS allocations itself.
    isOutdated: ({ journal }) => journal.notes.switched !== true,
    apply: ({ host, found }) => importAllocations(found.config, host.files, found.allocations),
  },
  {
    name: "plugins",
    message: "CNI plugins installed",
    isNeeded: ({ mode, node }) => mode === "full" && node.role === "agent",
    apply: placePlugins,
    hasChanges: ({ plugins = [] }) => plugins.length > 0,
    undo: removePlugins,
  },
  {
    name: "watchers",
    message: "DC/OS watchdog and resolv.conf generator started",
    isNeeded: ({ journal }) => journal?.notes.wasLegacy === true,
    apply: releaseWatchers,
    hasChanges: ({ wasLegacy }) => wasLegacy === true,
    undo: releaseWatchers,
  },
  {
    name: SWITCH_STEP,
    message: "dcos-net agent started in place of the DC/OS daemon",
    isOutdated: (context) =>
      hasOutdatedUnitFiles(context) || findAgent(context.host.files, context.config.run_dir) === undefined,
    apply: switchToAgent,
    hasChanges: ({ switched }) => switched === true,
    undo: switchToDaemon,
  },
  { name: CHECK_STEP, message: "network state verified", apply: checkHost },
];

async function placeExecutable({ host: { files }, journal }: StepContext, report: Report): Promise<void> {
  if (!isSameExecutable(files, executable())) await installExecutable(files, journal, executable());
  if (Bun.which("dcos-net") !== null) return;
  const link = await linkCommand(files, journal);
  report(link === undefined ? `run later commands as ${INSTALLED_EXECUTABLE}` : `command linked as ${link}`);
}

async function writeAgentFiles({ host, found, journal }: StepContext): Promise<void> {
  const { node, allocations, config } = found;
  // An agent left over from an earlier attempt would keep its old settings.
  if (journal.notes.switched !== true && host.units.isActive(AGENT_UNIT)) await host.units.stop(AGENT_UNIT);
  // Once the agent has run, the operator may have changed the overlays.
  if (
    node.role === "master" &&
    hasOverlay(node) &&
    (journal.notes.switched !== true || !existsSync(AGENT_PATHS.network))
  ) {
    const network = serializeNetwork(allocations.network);
    await journal.replace(AGENT_PATHS.network, `${JSON.stringify(network, null, 2)}\n`, 0o644);
  }
  // Imported allocations use this ID, so the node keeps its subnets.
  await journal.replace(`${config.state_dir}/node-id`, `${dcosNodeId(node.address)}\n`, 0o644);
  if (journal.mode === "full" && journal.notes.switched !== true) {
    // Otherwise, the agent would create the directory without a record.
    await journal.makeDirectory(config.cni_dir);
    for (const name of host.files.list(config.cni_dir)) await journal.save(`${config.cni_dir}/${name}`);
  }
  // Write this file last, because the agent's unit can start as soon as it exists.
  await writeSettings(host.files, journal, host.configFile, found);
}

async function restoreAgentFiles({ host, config, journal }: UndoContext, report: Report): Promise<void> {
  const settingsFile = followLink(host.configFile);
  const shouldKeep = (file: ChangedFile): boolean => isThirdPartyChange(file, config.cni_dir);
  await journal.restore(shouldKeep, report, (path) => path !== settingsFile && !isUnitFile(path));
  await restoreSettings(host.files, journal, host.configFile, report);
}

/**
 * Returns true if undo must keep a change in the CNI directory. Undo has already released the agent's CNI files at this
 * point, so a changed file that remains there belongs to a third party. A deleted file is restored only if it is a file
 * that the agent would have replaced.
 */
function isThirdPartyChange({ path, original, current }: ChangedFile, cniDir: string): boolean {
  return path.startsWith(`${cniDir}/`) && (current !== null || !isReplaceableCniFile(original ?? ""));
}

async function placePlugins({ host, journal }: StepContext): Promise<void> {
  await journal.makeDirectory(host.plugins);
  // A DC/OS upgrade points the link to another package, and the plugins then exist in both.
  const plugins = new Set([...(journal.notes.plugins ?? []), host.plugins, realpathSync(host.plugins)]);
  await journal.note({ plugins: [...plugins] });
  installPlugins(host.files, executable(), host.plugins, OWN_PLUGINS);
}

/**
 * Uninstalls the plugins, unless attached containers still need them for DEL. Leaving the plugins in place is safe,
 * because they are compatible with the DC/OS plugins.
 */
function removePlugins({ host, journal }: UndoContext, report: Report): void {
  const directories = (journal.notes.plugins ?? []).filter(isInstalled).map((path) => realpathSync(path));
  for (const directory of new Set(directories)) {
    if (listContainerLinks(host).length === 0) uninstallPlugins(directory);
    else
      report(`containers still use the CNI plugins; after they exit, run: dcos-net cni uninstall --dir ${directory}`);
  }
}

async function checkHost({ host, found, journal }: StepContext): Promise<void> {
  const { config, node, allocations } = found;
  const deadline = performance.now() + READY_MS;
  for (;;) {
    const status = readStatus(host.files, config.run_dir);
    const health = inspectHealth(host.files, status, config.run_dir);
    // A host with the wrong secret finds no other node, but can be ready with the subnets that it saved earlier.
    const isAlone = node.role === "agent" && config.overlay_store !== "file" && (status?.cluster?.alive ?? 0) < 2;
    if (health.isReady && !isAlone) break;
    // Waiting cannot help a host that has just learned of its removal.
    const isRevoked = findRejection(health) !== undefined && hasRevokedKey(host.files, config.state_dir);
    if (isRevoked || performance.now() > deadline) throw notReadyError(health, node.role);
    await Bun.sleep(POLL_INTERVAL_MS);
  }
  const liveState = readLiveState(host.kernel, host.files, config, allocations.network);
  const lost = describeLinkChanges(journal.before.links, liveState.links);
  if (lost.length === 0) return;
  throw new NetError("conflict", {
    tried: "migrate this host",
    reason: lost.join("; "),
    remedy: "run `dcos-net migrate undo` to roll back",
  });
}

function findRejection({ findings }: Pick<AgentHealth, "findings">): AgentHealth["findings"][number] | undefined {
  return findings.find(({ kind }) => kind === "node-untrusted");
}

/** Reports why the agent is not ready. Suggests migrating a master only if this host is waiting for one. */
export function notReadyError({ news, findings }: Pick<AgentHealth, "news" | "findings">, role: Role): NetError {
  const rejection = findRejection({ findings });
  if (rejection !== undefined)
    return new NetError("permission", {
      tried: "migrate this host",
      reason: rejection.cause,
      remedy: rejection.remedy,
    });
  const needsMaster = role === "agent" && findings.some(({ kind }) => kind === "unassigned" || kind === "no-master");
  const masterFix = "make sure that a migrated master with the same secret is running and reachable";
  const fix = needsMaster ? masterFix : "fix the reported problem";
  return new NetError("timeout", {
    tried: "wait for the dcos-net agent to become ready",
    reason: news.join("; ").slice(0, 1000),
    remedy: `${fix} and then rerun this command, or roll back with \`dcos-net migrate undo\``,
  });
}

export function isComplete(journal: Journal): boolean {
  return STEPS.every(({ name }) => journal.isDone(name));
}

/** Runs before the change that needs the restart, so that a resumed command does not skip the restart. */
async function scheduleRestart(journal: Journal): Promise<void> {
  for (const name of [CHECK_STEP, SWITCH_STEP]) if (journal.isDone(name)) await journal.recordStep(name, false);
}

/** Runs the remaining and the outdated steps. */
export async function applySteps(context: StepContext, report: Report, steps = STEPS): Promise<void> {
  const { journal, found } = context;
  await journal.convert(context.host, context.config.state_dir);
  for (const { name, message, apply, isNeeded, isOutdated, restartsAgent } of steps) {
    const shouldRun = isNeeded?.(found) !== false && (!journal.isDone(name) || isOutdated?.(context) === true);
    if (shouldRun) {
      if (restartsAgent || name === SWITCH_STEP) await scheduleRestart(journal);
      await apply(context, report);
    }
    if (!journal.isDone(name)) await journal.recordStep(name, true);
    if (shouldRun) report(message);
  }
}

/** Undoes all steps, because any of them may have started before an interruption. */
export async function undoSteps(context: UndoContext, report: Report, steps = STEPS): Promise<void> {
  const { journal } = context;
  await journal.convert(context.host, context.config.state_dir);
  for (const { name, undo, hasChanges } of steps.toReversed()) {
    // Record this first, so that `apply` repeats a step that was only partly undone.
    await journal.recordStep(name, false);
    if (undo === undefined || hasChanges?.(journal.notes) === false) continue;
    try {
      await undo(context, report);
    } catch (error) {
      throw new NetError("unavailable", {
        tried: `undo step ${name}`,
        reason: messageOf(error),
        remedy: "run `dcos-net migrate undo` again to resume",
        cause: error,
      });
    }
    report(`undone: ${name}`);
  }
  journal.removeDirectories();
  journal.remove();
  report(describeKeptState(context.host.files, context.config.state_dir));
}
