import type { Kernel } from "../../kernel/kernel.ts";
import type { DBus } from "../../lib/clients/dbus.ts";
import type { Files } from "../../lib/storage/files.ts";
import { Firewalld, type NewZone, type Zones } from "./firewalld-client.ts";
import { buildLinkEntry, buildServiceEntry, type Entry, parseMarker, withoutEntry } from "./firewalld-entry.ts";
import type { AllowedTraffic } from "./opening.ts";

/** The directory in which firewalld stores customized zones. */
const ZONE_FILES = "/etc/firewalld/zones";
/** This zone accepts traffic from its interfaces to any destination, including the host. */
const TRUSTED = "trusted";
/**
 * The zone of the bridges and tunnels. Its target accepts forwarded traffic. Rich rules apply only to the traffic for
 * the host, so the last one rejects what no port or other rule has accepted. libvirt's zone works in the same way.
 */
export const OWN_ZONE: NewZone = {
  name: "dcos-net",
  description: "The containers of dcos-net. They reach only the listed ports of this host.",
  target: "ACCEPT",
  protocols: ["icmp", "ipv6-icmp"],
  richRules: ['rule priority="32767" reject'],
};

/** Returns the directory of marker files that record the entries added to firewalld. */
export function firewalldMarkerDir(stateDirectory: string): string {
  return `${stateDirectory}/firewalld`;
}

/** Returns the marker directory for Podman bridges. It is separate because these bridges work without an agent. */
export function podmanMarkerDir(stateDirectory: string): string {
  return `${firewalldMarkerDir(stateDirectory)}-podman`;
}

/**
 * Returns true if firewalld has rules in this network namespace. Asking firewalld over D-Bus would not show that,
 * because agents in other namespaces, such as in a lab, reach the same bus.
 */
export function hasFirewalld({ nftables }: Kernel): boolean {
  return (
    nftables.chains("inet", "firewalld") !== undefined ||
    nftables.chains("ip", "filter")?.includes("INPUT_ZONES") === true
  );
}

/**
 * Allows `opening` through firewalld. If `removing` is true, also removes obsolete entries recorded in `directory`.
 * Updates both the runtime and permanent configuration, so entries survive reloads and restarts without the agent.
 * Preserves the operator's own entries. Returns descriptions of the changes. The list is empty if firewalld is not
 * running.
 */
export async function openFirewalld(
  bus: DBus,
  files: Files,
  directory: string,
  opening: AllowedTraffic,
  removing = true,
): Promise<string[]> {
  const firewalld = new Firewalld(bus);
  const zones = await firewalld.zones();
  if (zones === undefined) return [];
  // A host that trusts all unknown interfaces blocked nothing before.
  const zone = zones.fallback === TRUSTED ? TRUSTED : OWN_ZONE.name;
  const needsZone = zone === OWN_ZONE.name && opening.links.length > 0;
  const uplinkZones = new Set(opening.uplinks.map((link) => zones.of.get(link) ?? zones.fallback));
  const ports = [...uplinkZones].flatMap((each) => opening.ports.map((port) => buildServiceEntry(each, port)));
  const members = [
    ...(needsZone ? opening.services.map((service) => buildServiceEntry(zone, service)) : []),
    ...opening.links.map((link) => buildLinkEntry(zone, link)),
  ];
  const store = { firewalld, files, directory };
  const recorded = listFirewalldEntries(files, directory);
  const changes: string[] = [];
  // The node stays in its cluster even if the zone cannot be loaded.
  for (const entry of ports) changes.push(...(await addEntry(store, zones, entry, undefined)));
  if (needsZone && (await firewalld.ensureZone(OWN_ZONE))) changes.push(`zone ${zone}`);
  for (const entry of members) {
    const isSameLink = ({ kind, values }: Entry) => kind === "Interface" && values[0] === entry.values[0];
    const previous = recorded.find((each) => isSameLink(each) && each.zone !== entry.zone);
    changes.push(...(await addEntry(store, zones, entry, previous)));
  }
  const markers = new Set([...ports, ...members].map(({ marker }) => marker));
  const mayBeService = (entry: Entry): boolean => entry.zone === OWN_ZONE.name && entry.kind !== "Interface";
  const isObsolete = (entry: Entry): boolean =>
    removing && !markers.has(entry.marker) && (opening.isComplete || !mayBeService(entry));
  return [...changes, ...(await removeEntries(store, isObsolete))];
}

/** Lists the entries that `openFirewalld` recorded in `directory`. */
export function listFirewalldEntries(files: Files, directory: string): Entry[] {
  return files.list(directory).flatMap((name) => parseMarker(name) ?? []);
}

/** Removes the recorded entries and the zone. Edits the zone files directly if firewalld or D-Bus is not running. */
export async function closeFirewalld(
  bus: DBus | undefined,
  files: Files,
  directories: readonly string[],
): Promise<void> {
  const firewalld = bus && new Firewalld(bus);
  if (firewalld !== undefined && (await firewalld.zones()) !== undefined) {
    for (const directory of directories) await removeEntries({ firewalld, files, directory }, () => true);
    await firewalld.removeZone(OWN_ZONE.name);
  } else {
    for (const directory of directories) {
      for (const entry of listFirewalldEntries(files, directory)) {
        removeFromFile(files, entry);
        files.remove(`${directory}/${entry.marker}`);
      }
    }
    files.remove(`${ZONE_FILES}/${OWN_ZONE.name}.xml`);
  }
  // firewalld keeps a copy of each file that it changes or removes.
  files.remove(`${ZONE_FILES}/${OWN_ZONE.name}.xml.old`);
  for (const directory of directories) files.removeDirectory(directory);
}

/** Moves the recorded links to the trusted zone, and removes their own. Returns false if firewalld is not running. */
export async function trustLinks(bus: DBus, files: Files, directories: readonly string[]): Promise<boolean> {
  const firewalld = new Firewalld(bus);
  const zones = await firewalld.zones();
  if (zones === undefined) return false;
  const isInOwnZone = ({ zone }: Entry): boolean => zone === OWN_ZONE.name;
  for (const directory of directories) {
    const store = { firewalld, files, directory };
    for (const entry of listFirewalldEntries(files, directory).filter(isInOwnZone))
      if (entry.kind === "Interface") await addEntry(store, zones, buildLinkEntry(TRUSTED, entry.values[0]), entry);
    await removeEntries(store, isInOwnZone);
  }
  await firewalld.removeZone(OWN_ZONE.name);
  return true;
}

interface Store {
  readonly firewalld: Firewalld;
  readonly files: Files;
  readonly directory: string;
}

/** `previous` is the entry with which dcos-net has put the same link into another zone. */
async function addEntry(store: Store, zones: Zones, entry: Entry, previous: Entry | undefined): Promise<string[]> {
  const { firewalld, files, directory } = store;
  if (previous !== undefined) await firewalld.removePermanent(previous);
  const isNew = !(await firewalld.hasPermanent(entry));
  if (isNew) {
    // Write the marker first, so that a crash cannot leave an untracked entry.
    files.makeDirectory(directory);
    files.write(`${directory}/${entry.marker}`, "");
    await firewalld.addPermanent(entry);
  }
  const mustMove = previous !== undefined && zones.of.get(entry.values[0]) === previous.zone;
  const isMissing = mustMove || !(await firewalld.hasRuntime(entry, zones.of));
  if (isMissing) await firewalld.addRuntime(entry);
  if (previous !== undefined) files.remove(`${directory}/${previous.marker}`);
  return isNew || isMissing ? [`${isNew ? "" : "restored "}${entry.description}`] : [];
}

function removeFromFile(files: Files, entry: Entry): void {
  const path = `${ZONE_FILES}/${entry.zone}.xml`;
  const bytes = files.read(path);
  if (bytes === undefined) return;
  const text = new TextDecoder().decode(bytes);
  const changed = withoutEntry(text, entry);
  if (changed !== text) files.replace(path, changed, 0o644);
}

async function removeEntries(
  { firewalld, files, directory }: Store,
  isChosen: (entry: Entry) => boolean,
): Promise<string[]> {
  const removed: string[] = [];
  for (const entry of listFirewalldEntries(files, directory).filter(isChosen)) {
    await firewalld.removeRuntime(entry);
    await firewalld.removePermanent(entry);
    files.remove(`${directory}/${entry.marker}`);
    removed.push(`removed ${entry.description}`);
  }
  return removed;
}
