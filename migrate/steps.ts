import { dnsResources } from "../agent/dns/resources.ts";
import { vipResources } from "../agent/l4lb/resources.ts";
import { listContainerLinks } from "../host/cleanup/containers.ts";
import { installPlugins, isInstalled, OWN_PLUGINS, uninstallPlugins } from "../host/cni-install.ts";
import { executable } from "../host/self.ts";
import type { Role } from "../host/settings/node.ts";
import { type AgentHealth, assessHealth, readStatus } from "../host/status-file.ts";
import type { Kernel, Operation } from "../kernel/kernel.ts";
import { messageOf, NetError } from "../lib/error.ts";
import { isReplaceableCniFile } from "../overlay/cni-files.ts";
import { dcosNodeId } from "../overlay/leader/dcos-id.ts";
import { serializeNetwork } from "../overlay/leader/stored.ts";
import { findOverlayLeftovers } from "../overlay/leftovers.ts";
import { isOwnLink } from "../overlay/plan.ts";
import { importAllocations } from "./allocations.ts";
import { dnsAddresses, pauseDns, waitForDns } from "./dns-handover.ts";
import type { ChangedFile, Journal } from "./journal.ts";
import { describeLinkChanges, type LinkState, readLiveState } from "./live-state.ts";
import { AGENT_PATHS, type GivenSettings } from "./settings.ts";
import type { MigrationHost, Survey } from "./survey.ts";

export const AGENT_UNIT = "dcos-net-agent.service";
export const DCOS_UNIT = "dcos-net.service";
/** The DC/OS unit that kills the DC/OS daemon if DNS queries fail. */
export const WATCHDOG = "dcos-net-watchdog.service";
export const RESOLV_CONF_UNITS = ["dcos-gen-resolvconf.timer", "dcos-gen-resolvconf.service"] as const;

/** How long to wait for the agent to become ready. This includes the 15 s that a master waits for missing peers. */
const READY_MS = 90_000;
const POLL_INTERVAL_MS = 50;

export interface StepContext {
  readonly host: MigrationHost;
  readonly found: Survey;
  readonly journal: Journal;
}

/** A migration step. Both `apply` and `undo` must be safe to repeat after an interruption at any point. */
export interface Step {
  /** Stored in the journal, so it must never change. */
  readonly name: string;
  /** The message to print on completion. */
  readonly message: string;
  /** Restricts the step to hosts with this role. */
  readonly role?: Role;
  /** If true, the step runs again even if it has completed, because new work may have appeared since then. */
  readonly repeats?: boolean;
  readonly apply: (context: StepContext) => unknown;
  /** Omitted if the step needs no rollback. */
  readonly undo?: (context: StepContext, report: (text: string) => void) => void | Promise<void>;
}

/** Steps are applied in this order and undone in reverse. */
export const STEPS: readonly Step[] = [
  {
    name: "settings",
    message: "agent settings written",
    apply: writeSettings,
    undo: ({ journal, found }, report) =>
      journal.restore((file) => isThirdPartyChange(file, found.config.cni_dir), report),
  },
  {
    name: "allocations",
    message: "DC/OS allocations imported",
    role: "master",
    repeats: true,
    apply: ({ host, found }) => importAllocations(found.config, host.files, found.allocations),
  },
  { name: "plugins", message: "CNI plugins installed", role: "agent", apply: placePlugins, undo: removePlugins },
  {
    name: "watchers",
    message: "DC/OS watchdog and resolv.conf generator stopped",
    apply: (context) => stopUnits(context, [WATCHDOG, ...RESOLV_CONF_UNITS]),
    undo: (context) => startUnits(context, [...RESOLV_CONF_UNITS, WATCHDOG]),
  },
  {
    name: "daemon",
    message: "DC/OS daemon stopped; DNS queries paused",
    apply(context) {
      pauseDns(context.host.kernel, dnsAddresses(context.found.config));
      stopUnits(context, [DCOS_UNIT]);
    },
    async undo(context) {
      startUnits(context, [DCOS_UNIT]);
      await waitForDns(context.host.kernel, context.found.config, context.journal.before.vips);
      await removeVips(context);
    },
  },
  { name: "agent", message: "dcos-net agent started", apply: startAgent, undo: stopAgent },
  { name: "check", message: "network state verified", apply: checkHost },
];

async function writeSettings({ host, found, journal }: StepContext): Promise<void> {
  const { node, allocations, settings, config } = found;
  // An agent left over from an earlier attempt would keep its old settings.
  if (host.units.isActive(AGENT_UNIT)) host.units.stop(AGENT_UNIT);
  const write = (path: string, value: object, mode: number) =>
    journal.replace(path, `${JSON.stringify(value, null, 2)}\n`, mode);
  if (node.role === "master") await write(AGENT_PATHS.network, serializeNetwork(allocations.network), 0o644);
  // Imported allocations use this ID, so the node keeps its subnets.
  await journal.replace(`${config.state_dir}/node-id`, `${dcosNodeId(node.address)}\n`, 0o644);
  for (const name of host.files.list(config.cni_dir)) await journal.save(`${config.cni_dir}/${name}`);
  // Write this file last, because the agent's unit can start as soon as it exists.
  await write(host.configFile, settings, hasPassword(settings) ? 0o600 : 0o644);
}

/**
 * Returns true if undo must keep a change in the CNI directory. Undo has already removed the agent's CNI files at this
 * point, so a changed file that remains there belongs to a third party. A deleted file is restored only if it is a file
 * that the agent would have replaced.
 */
function isThirdPartyChange({ path, original, current }: ChangedFile, cniDir: string): boolean {
  return path.startsWith(`${cniDir}/`) && (current !== null || !isReplaceableCniFile(original ?? ""));
}

/**
 * Returns true if a setting contains a URL with credentials. Without credentials, the settings file stays
 * world-readable, so that any user can run `dcos-net status`.
 */
function hasPassword(settings: GivenSettings): boolean {
  return Object.values(settings).some((value) => /^\w+:\/\/.*@/.test(String(value)));
}

function placePlugins({ host }: StepContext): void {
  installPlugins(host.files, executable(), host.plugins, OWN_PLUGINS);
}

/**
 * Uninstalls the plugins, unless attached containers still need them for DEL. Leaving the plugins in place is safe,
 * because they are compatible with the DC/OS plugins.
 */
function removePlugins({ host }: StepContext): void {
  if (listContainerLinks(host).length === 0 && isInstalled(host.plugins)) uninstallPlugins(host.plugins);
}

function stopUnits({ host: { units }, journal }: StepContext, names: readonly string[]): void {
  for (const unit of names) {
    if (!units.exists(unit)) continue;
    units.hold(unit, journal.path);
    units.stop(unit);
  }
}

function startUnits({ host: { units } }: StepContext, names: readonly string[]): void {
  for (const unit of names) {
    if (!units.exists(unit)) continue;
    units.release(unit);
    units.start(unit);
  }
}

async function startAgent({ host: { units, kernel }, found: { config }, journal }: StepContext): Promise<void> {
  units.enable(AGENT_UNIT, true);
  // Do not wait for the unit to become ready. DNS queries are paused, and they must resume as soon as the agent can
  // answer them, which happens earlier.
  units.startInBackground(AGENT_UNIT);
  await waitForDns(kernel, config, journal.before.vips);
}

/** Stops the agent. Its virtual IPs stay in the kernel until the DC/OS daemon has programmed its own virtual IPs. */
async function stopAgent({ host: { units, kernel, files }, found: { config }, journal }: StepContext): Promise<void> {
  pauseDns(kernel, dnsAddresses(config));
  units.stop(AGENT_UNIT);
  units.enable(AGENT_UNIT, false);
  for (const path of findOverlayLeftovers(kernel, files, config.cni_dir).files) files.remove(path);
  for (const { remove } of dnsResources({ config, kernel, files })) await remove();
  releaseLinks(kernel, journal.before.links);
}

/**
 * Clears the ownership alias from pre-existing links so that `dcos-net cleanup` does not delete links that DC/OS needs.
 * Deletes links that the agent created, unless containers are attached.
 */
function releaseLinks(kernel: Kernel, before: readonly LinkState[]): void {
  const links = kernel.links();
  const operations = links.filter(isOwnLink).flatMap(({ name, index }): Operation[] => {
    if (before.some((link) => link.name === name)) return [{ do: "link.set", dev: name, set: { alias: "" } }];
    return links.some(({ master }) => master === index) ? [] : [{ do: "link.delete", dev: name }];
  });
  kernel.apply(operations);
}

/** Removes the agent's virtual IPs, except for IPVS services, which the DC/OS daemon adopts. */
async function removeVips({ host: { kernel, files }, found: { config } }: StepContext): Promise<void> {
  const vips = vipResources({ config, kernel, files }).filter(({ dataplane }) => dataplane !== "ipvs");
  for (const { remove } of vips) await remove();
}

async function checkHost({ host, found, journal }: StepContext): Promise<void> {
  const { config, node, allocations } = found;
  const deadline = performance.now() + READY_MS;
  for (;;) {
    const health = assessHealth(readStatus(host.files, config.run_dir), config.run_dir);
    if (health.isReady) break;
    if (performance.now() > deadline) throw notReadyError(health, node.role);
    await Bun.sleep(POLL_INTERVAL_MS);
  }
  const liveState = readLiveState(host.kernel, host.files, config, allocations.network);
  const lost = describeLinkChanges(journal.before.links, liveState.links);
  if (lost.length === 0) return;
  throw new NetError("conflict", {
    tried: "migrate this host",
    said: lost.join("; "),
    remedy: "run `dcos-net migrate undo` to roll back",
  });
}

/** Reports why the agent is not ready. Suggests migrating a master only if this host is waiting for one. */
export function notReadyError({ news, findings }: Pick<AgentHealth, "news" | "findings">, role: Role): NetError {
  const needsMaster = role === "agent" && findings.some(({ kind }) => kind === "unassigned" || kind === "no-master");
  const fix = needsMaster ? "make sure that a migrated master is running and reachable" : "fix the reported problem";
  return new NetError("timeout", {
    tried: "wait for the dcos-net agent to become ready",
    said: news.join("; ").slice(0, 1000),
    remedy: `${fix} and then rerun this command, or roll back with \`dcos-net migrate undo\``,
  });
}

export function isComplete(journal: Journal): boolean {
  return STEPS.every(({ name }) => journal.isDone(name));
}

/** Runs the remaining steps. */
export async function applySteps(context: StepContext, report: (text: string) => void, steps = STEPS): Promise<void> {
  for (const { name, message, apply, role, repeats = false } of steps) {
    const isNeeded = role === undefined || role === context.found.node.role;
    if (context.journal.isDone(name) && !(repeats && isNeeded)) continue;
    if (isNeeded) await apply(context);
    await context.journal.recordStep(name, true);
    if (isNeeded) report(message);
  }
}

/** Undoes all completed steps, and the following step, which may have been interrupted. */
export async function undoSteps(context: StepContext, report: (text: string) => void, steps = STEPS): Promise<void> {
  const nextStepIndex = steps.findLastIndex(({ name }) => context.journal.isDone(name)) + 1;
  for (const { name, undo } of steps.slice(0, nextStepIndex + 1).toReversed()) {
    try {
      await undo?.(context, report);
    } catch (error) {
      throw new NetError("unavailable", {
        tried: `undo step ${name}`,
        said: messageOf(error),
        remedy: "run `dcos-net migrate undo` again to resume",
        cause: error,
      });
    }
    await context.journal.recordStep(name, false);
    if (undo !== undefined) report(`undone: ${name}`);
  }
  context.journal.remove();
}
