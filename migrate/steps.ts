import { dnsResources } from "../agent/dns/resources.ts";
import { vipResources } from "../agent/l4lb/resources.ts";
import { connected } from "../host/cleanup/containers.ts";
import { installPlugins, isInstalled, OWN_PLUGINS, uninstallPlugins } from "../host/cni-install.ts";
import { executable } from "../host/self.ts";
import type { Role } from "../host/settings/node.ts";
import { healthOf, readStatus } from "../host/status-file.ts";
import type { Kernel, Operation } from "../kernel/kernel.ts";
import { messageOf, NetError } from "../lib/error.ts";
import { dcosNodeId } from "../overlay/leader/dcos-id.ts";
import { storedNetwork } from "../overlay/leader/stored.ts";
import { isOwnLink } from "../overlay/plan.ts";
import { overlayRemains } from "../overlay/remains.ts";
import { importAllocations } from "./allocations.ts";
import type { Journal } from "./journal.ts";
import { differences, type LivingLink, readLiving } from "./living.ts";
import { awaitNames, dnsAddresses, pauseNames } from "./names.ts";
import { type GivenSettings, PLACES } from "./settings.ts";
import type { Place, Survey } from "./survey.ts";

export const OUR_UNIT = "dcos-net-agent.service";
export const THEIR_UNIT = "dcos-net.service";
/** Kills the daemon when names aren't answered. */
export const WATCHDOG = "dcos-net-watchdog.service";
export const RESOLV_CONF_UNITS = ["dcos-gen-resolvconf.timer", "dcos-gen-resolvconf.service"] as const;

/** A master that finds none of the others waits 15 s for them before it leads. */
const READY_MS = 90_000;
const POLL_INTERVAL_MS = 50;

/** What steps work with. */
export interface Work {
  readonly place: Place;
  readonly found: Survey;
  readonly journal: Journal;
}

/** A part of the change-over. Both ways can be gone again after they were broken off anywhere. */
export interface Step {
  /** Stored in the journal, so it must never change. */
  readonly name: string;
  /** For people, as what was done. */
  readonly says: string;
  /** The only kind of host that needs it. */
  readonly role?: Role;
  /** Done again by each call: there may be more to do than before. */
  readonly repeats?: boolean;
  readonly apply: (work: Work) => unknown;
  /** Absent where there is nothing to take back. */
  readonly undo?: (work: Work) => void | Promise<void>;
}

/** The steps in their order; undone in the opposite one. */
export const STEPS: readonly Step[] = [
  {
    name: "settings",
    says: "settings of our agent written",
    apply: writeSettings,
    undo: ({ journal }) => journal.restore(),
  },
  {
    name: "allocations",
    says: "what DC/OS has handed out is in our store",
    role: "master",
    repeats: true,
    apply: ({ place, found }) => importAllocations(found.config, place.files, found.allocations),
  },
  { name: "plugins", says: "CNI plugins installed", role: "agent", apply: placePlugins, undo: removePlugins },
  {
    name: "watchers",
    says: "DC/OS' watchdog and resolv.conf generator stopped",
    apply: (work) => stopUnits(work, [WATCHDOG, ...RESOLV_CONF_UNITS]),
    undo: (work) => startUnits(work, [...RESOLV_CONF_UNITS, WATCHDOG]),
  },
  {
    name: "daemon",
    says: "DC/OS' daemon stopped; names wait",
    apply(work) {
      pauseNames(work.place.kernel, dnsAddresses(work.found.config));
      stopUnits(work, [THEIR_UNIT]);
    },
    async undo(work) {
      startUnits(work, [THEIR_UNIT]);
      await awaitNames(work.place.kernel, work.found.config, work.journal.before.vips);
      await removeVips(work);
    },
  },
  { name: "agent", says: "our agent started", apply: startAgent, undo: stopAgent },
  { name: "check", says: "everything is as it was", apply: checkHost },
];

async function writeSettings({ place, found, journal }: Work): Promise<void> {
  const { node, allocations, settings, config } = found;
  // One that was tried before has other settings.
  if (place.units.isActive(OUR_UNIT)) place.units.stop(OUR_UNIT);
  const write = (path: string, value: object, mode: number) =>
    journal.replace(path, `${JSON.stringify(value, null, 2)}\n`, mode);
  if (node.role === "master") await write(PLACES.network, storedNetwork(allocations.network), 0o644);
  if (node.token !== undefined) await journal.replace(PLACES.token, `${node.token}\n`, 0o600);
  // Allocations have this id, so that the node gets what it had.
  await journal.replace(`${config.state_dir}/node-id`, `${dcosNodeId(node.address)}\n`, 0o644);
  for (const name of place.files.list(config.cni_dir)) await journal.save(`${config.cni_dir}/${name}`);
  // Last: the agent's unit starts as soon as there are settings.
  await write(place.configFile, settings, hasPassword(settings) ? 0o600 : 0o644);
}

/** Without one every user may read the settings, as `dcos-net status` does. */
function hasPassword(settings: GivenSettings): boolean {
  return Object.values(settings).some((value) => /^\w+:\/\/[^/]*@/.test(String(value)));
}

function placePlugins({ place }: Work): void {
  installPlugins(place.files, executable(), place.plugins, OWN_PLUGINS);
}

/** Containers that ours have connected need them at their end; they do all that DC/OS' did, too. */
function removePlugins({ place }: Work): void {
  if (connected(place).length === 0 && isInstalled(place.plugins)) uninstallPlugins(place.plugins);
}

function stopUnits({ place: { units }, journal }: Work, names: readonly string[]): void {
  for (const unit of names) {
    if (!units.isThere(unit)) continue;
    units.hold(unit, journal.path);
    units.stop(unit);
  }
}

function startUnits({ place: { units } }: Work, names: readonly string[]): void {
  for (const unit of names) {
    if (!units.isThere(unit)) continue;
    units.release(unit);
    units.start(unit);
  }
}

async function startAgent({ place: { units, kernel }, found: { config }, journal }: Work): Promise<void> {
  units.enable(OUR_UNIT, true);
  units.start(OUR_UNIT);
  await awaitNames(kernel, config, journal.before.vips);
}

/** Its virtual IPs balance on until DC/OS' daemon has its own. */
async function stopAgent({ place: { units, kernel, files }, found: { config }, journal }: Work): Promise<void> {
  pauseNames(kernel, dnsAddresses(config));
  units.stop(OUR_UNIT);
  units.enable(OUR_UNIT, false);
  for (const path of overlayRemains(kernel, files, config.cni_dir).files) files.remove(path);
  for (const { remove } of dnsResources({ config, kernel, files })) await remove();
  disown(kernel, journal.before.links);
}

/** Takes our mark off the links that were there before, or `dcos-net cleanup` would remove what DC/OS lives on; and
 *  those away that came with us, unless containers are on them. */
function disown(kernel: Kernel, before: readonly LivingLink[]): void {
  const links = kernel.links();
  const operations = links.filter(isOwnLink).flatMap(({ name, index }): Operation[] => {
    if (before.some((link) => link.name === name)) return [{ do: "link.set", dev: name, set: { alias: "" } }];
    return links.some(({ master }) => master === index) ? [] : [{ do: "link.delete", dev: name }];
  });
  kernel.apply(operations);
}

/** Those of IPVS stay: DC/OS' daemon goes on with them. */
async function removeVips({ place: { kernel, files }, found: { config } }: Work): Promise<void> {
  const vips = vipResources({ config, kernel, files }).filter(({ dataplane }) => dataplane !== "ipvs");
  for (const { remove } of vips) await remove();
}

async function checkHost({ place, found, journal }: Work): Promise<void> {
  const { config, node, allocations } = found;
  const until = performance.now() + READY_MS;
  for (;;) {
    const health = healthOf(readStatus(place.files, config.run_dir), config.run_dir);
    if (health.isReady) break;
    if (performance.now() > until) throw notReady(health.news, node.role === "agent");
    await Bun.sleep(POLL_INTERVAL_MS);
  }
  const now = readLiving(place.kernel, place.files, node, allocations.network);
  const lost = differences(journal.before.links, now.links);
  if (lost.length === 0) return;
  throw new NetError("conflict", {
    tried: "take this host over",
    said: lost.join("; "),
    remedy: "`dcos-net migrate undo` goes back",
  });
}

function notReady(news: readonly string[], isAgent: boolean): NetError {
  const first = isAgent ? "change the masters over first; " : "";
  return new NetError("timeout", {
    tried: "wait until our agent has taken this host over",
    said: news.join("; ").slice(0, 1000),
    remedy: `${first}run this again once that is mended, or go back with \`dcos-net migrate undo\``,
  });
}

/** True when nothing is left to do. */
export function isOver(journal: Journal): boolean {
  return STEPS.every(({ name }) => journal.isDone(name));
}

/** Runs what isn't done yet. */
export async function applySteps(work: Work, tell: (text: string) => void, steps = STEPS): Promise<void> {
  for (const { name, says, apply, role, repeats = false } of steps) {
    const isNeeded = role === undefined || role === work.found.node.role;
    if (work.journal.isDone(name) && !(repeats && isNeeded)) continue;
    if (isNeeded) await apply(work);
    await work.journal.note(name, true);
    if (isNeeded) tell(says);
  }
}

/** Takes back all steps, also the one that was broken off. */
export async function undoSteps(work: Work, tell: (text: string) => void, steps = STEPS): Promise<void> {
  const begun = steps.findLastIndex(({ name }) => work.journal.isDone(name)) + 1;
  for (const { name, undo } of steps.slice(0, begun + 1).toReversed()) {
    try {
      await undo?.(work);
    } catch (error) {
      throw new NetError("unavailable", {
        tried: `take back step ${name}`,
        said: messageOf(error),
        remedy: "run `dcos-net migrate undo` again: it goes on where it stopped",
        cause: error,
      });
    }
    await work.journal.note(name, false);
    if (undo !== undefined) tell(`taken back: ${name}`);
  }
  work.journal.remove();
}
