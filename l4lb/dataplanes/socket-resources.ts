import { CgroupLink } from "../../kernel/bpf/link.ts";
import { BpfMap } from "../../kernel/bpf/map.ts";
import { attachTypeOf, type CgroupHook, closeProgram, loadProgram, programInfoById } from "../../kernel/bpf/program.ts";
import { closeDirectory, openDirectory } from "../../kernel/system/directory.ts";
import { linuxFiles } from "../../kernel/system/file.ts";
import { ensureCgroupRoot, mountBpfFilesystem } from "../../kernel/system/mounts.ts";
import { NetError } from "../../lib/error.ts";
import { MAPS, type MapName } from "./socket-layout.ts";
import { assembleSocketProgram } from "./socket-program.ts";
import type { MapDescriptors } from "./socket-program-writer.ts";

/** The paths at which the programs are attached and pinned. */
export interface SocketPaths {
  /** A cgroup v2 directory. The programs apply to sockets created in this cgroup and its descendants. */
  readonly cgroup: string;
  /** The BPF file system's mount point. Mounted automatically if necessary. */
  readonly bpffs: string;
  /** The subdirectory of `bpffs` that this data plane owns exclusively. */
  readonly directory: string;
}

/** Returns the root cgroup. Mounts cgroup v2 if it is not mounted yet. */
export function ensureRootCgroup(): string {
  return ensureCgroupRoot(FALLBACK_CGROUP_MOUNT);
}

const FALLBACK_CGROUP_MOUNT = "/run/dcos-net/cgroup2";

export type SocketMaps = Readonly<Record<MapName, BpfMap>>;

const MAP_NAMES = Object.keys(MAPS) as MapName[];
/**
 * The hooks, in the order in which their programs are attached. Cleanup and reply translation must be active before any
 * connection is redirected.
 */
const HOOKS: readonly CgroupHook[] = [
  "release",
  "recvmsg4",
  "recvmsg6",
  "getpeername4",
  "getpeername6",
  "sendmsg4",
  "sendmsg6",
  "connect4",
  "connect6",
];

/**
 * Manages the maps and attached programs. They are pinned so that they outlive the agent. The agent also holds their
 * descriptors, which lets it restore deleted pins.
 */
export class SocketResources {
  #maps: SocketMaps | undefined;
  readonly #links = new Map<CgroupHook, CgroupLink>();
  #programNames: ReadonlyMap<string, readonly string[]> | undefined;

  readonly #pinDirectory: string;

  constructor(private readonly paths: SocketPaths) {
    this.#pinDirectory = `${paths.bpffs}/${paths.directory}`;
  }

  /** Returns the maps, or undefined if any is missing. */
  maps(): SocketMaps | undefined {
    this.#maps ??= this.#openPinnedMaps();
    return this.#maps;
  }

  /**
   * Creates or repairs objects and returns their descriptions. A failed first setup is rolled back, so that a partial
   * set of programs never stays attached.
   */
  prepare(): string[] {
    const cgroup = this.#cgroupId();
    if (cgroup === undefined) {
      throw new NetError("not-found", {
        tried: `use cgroup ${this.paths.cgroup}`,
        reason: "the directory does not exist",
        remedy: "mount cgroup2, or set l4lb_cgroup to an existing cgroup directory",
      });
    }
    const { bpffs } = this.paths;
    const created = mountBpfFilesystem(bpffs) ? [`BPF file system ${bpffs}`] : [];
    const isNew = linuxFiles.stat(this.#pinDirectory) === undefined;
    try {
      this.#prepareAll(cgroup, created);
    } catch (error) {
      if (isNew) this.remove();
      throw error;
    }
    return created;
  }

  /** Returns true if `prepare` has nothing to repair. */
  isIntact(): boolean {
    const cgroup = this.#cgroupId();
    const maps = this.#maps;
    if (cgroup === undefined || maps === undefined) return false;
    return (
      MAP_NAMES.every((name) => this.#isPinned(name, maps)) &&
      HOOKS.every((hook) => this.#isHookIntact(hook, maps, cgroup))
    );
  }

  /** Returns the cgroup ID, which is the directory's inode number. The trailing slash makes `stat` follow a symlink. */
  #cgroupId(): bigint | undefined {
    return linuxFiles.stat(`${this.paths.cgroup}/`)?.inode;
  }

  #isPinned(name: MapName, maps: SocketMaps): boolean {
    const pinned = BpfMap.pinned(this.#mapPath(name), MAPS[name]);
    const isSameMap = pinned?.id === maps[name].id;
    pinned?.close();
    return isSameMap;
  }

  /** Returns true if the expected program is attached through an open, pinned link. */
  #isHookIntact(hook: CgroupHook, maps: SocketMaps, cgroup: bigint): boolean {
    const info = this.#links.get(hook)?.info();
    const pinned = CgroupLink.pinned(this.#linkPath(hook));
    const isPinned = pinned?.info()?.id === info?.id;
    pinned?.close();
    const isAttached = info?.cgroup === cgroup && info.attachType === attachTypeOf(hook);
    return isPinned && isAttached && this.#isCurrentProgram(info.program, hook, maps);
  }

  /** Detaches the programs and removes all maps and pins. */
  remove(): void {
    for (const hook of HOOKS) {
      const link = this.#links.get(hook) ?? CgroupLink.pinned(this.#linkPath(hook));
      link?.detach();
      link?.close();
      linuxFiles.remove(this.#linkPath(hook));
    }
    for (const name of MAP_NAMES) linuxFiles.remove(this.#mapPath(name));
    for (const directory of ["maps", "links"] as const) linuxFiles.removeDirectory(this.#directory(directory));
    linuxFiles.removeDirectory(this.#pinDirectory);
    this.#links.clear();
    this.close();
  }

  close(): void {
    for (const map of Object.values(this.#maps ?? {})) map.close();
    for (const link of this.#links.values()) link.close();
    this.#maps = undefined;
    this.#links.clear();
  }

  #prepareAll(cgroup: bigint, created: string[]): void {
    linuxFiles.makeDirectory(this.#directory("maps"), 0o700);
    linuxFiles.makeDirectory(this.#directory("links"), 0o700);
    const maps = this.#prepareMaps(created);
    for (const hook of HOOKS) this.#prepareLink(hook, maps, cgroup, created);
  }

  #directory(name: "maps" | "links"): string {
    return `${this.#pinDirectory}/${name}`;
  }

  #mapPath(name: MapName): string {
    return `${this.#directory("maps")}/${name}`;
  }

  #linkPath(hook: CgroupHook): string {
    return `${this.#directory("links")}/${hook}`;
  }

  #openPinnedMaps(): SocketMaps | undefined {
    const found = MAP_NAMES.map((name) => [name, BpfMap.pinned(this.#mapPath(name), MAPS[name])] as const);
    if (found.every((entry): entry is [MapName, BpfMap] => entry[1] !== undefined)) return byName(found);
    for (const [, map] of found) map?.close();
    return undefined;
  }

  #prepareMaps(created: string[]): SocketMaps {
    const cached = this.#maps;
    const entries = MAP_NAMES.map((name): [MapName, BpfMap] => {
      const path = this.#mapPath(name);
      const pinned = BpfMap.pinned(path, MAPS[name]);
      const map = cached?.[name] ?? pinned;
      if (map !== undefined && map.id === pinned?.id) {
        if (map !== pinned) pinned.close();
        return [name, map];
      }
      pinned?.close();
      linuxFiles.remove(path);
      created.push(map === undefined ? `BPF map ${name}` : `pin of BPF map ${name}`);
      const retained = map ?? BpfMap.create(MAPS[name]);
      retained.pin(path);
      return [name, retained];
    });
    this.#maps = byName(entries);
    return this.#maps;
  }

  /** Ensures that a pinned link attaches the current program to the configured cgroup. */
  #prepareLink(hook: CgroupHook, maps: SocketMaps, cgroup: bigint, createdObjects: string[]): void {
    const path = this.#linkPath(hook);
    const pinned = CgroupLink.pinned(path);
    const cached = this.#links.get(hook);
    const link = cached ?? pinned;
    const info = link?.info();
    const attached = info !== undefined && info.cgroup === cgroup && info.attachType === attachTypeOf(hook);
    if (link === undefined || !attached) {
      if (link !== pinned) pinned?.close();
      link?.close();
      linuxFiles.remove(path);
      const created = this.#attach(hook, maps);
      this.#links.set(hook, created);
      created.pin(path);
      createdObjects.push(`BPF link ${hook}`);
      return;
    }
    this.#links.set(hook, link);
    if (pinned?.info()?.id !== info.id) {
      linuxFiles.remove(path);
      link.pin(path);
      createdObjects.push(`pin of BPF link ${hook}`);
    }
    if (link !== pinned) pinned?.close();
    if (this.#isCurrentProgram(info.program, hook, maps)) return;
    this.#load(hook, maps, (program) => link.update(program));
    createdObjects.push(`BPF program ${hook}`);
  }

  #attach(hook: CgroupHook, maps: SocketMaps): CgroupLink {
    const directory = openDirectory(this.paths.cgroup);
    try {
      return this.#load(hook, maps, (program) => CgroupLink.attach(program, directory, hook));
    } finally {
      closeDirectory(directory);
    }
  }

  /** Loads a program variant that the kernel supports, and closes it after `use` returns. */
  #load<T>(hook: CgroupHook, maps: SocketMaps, use: (program: number) => T): T {
    const program = loadSupportedVariant(hook, descriptorsOf(maps));
    try {
      return use(program);
    } finally {
      closeProgram(program);
    }
  }

  /** Checks that a program uses the current maps and has the expected name, which is a checksum of its code. */
  #isCurrentProgram(id: number, hook: CgroupHook, maps: SocketMaps): boolean {
    const info = programInfoById(id);
    if (info === undefined) return false;
    this.#programNames ??= new Map(
      HOOKS.map((each) => [each, VARIANTS.map((variant) => computeProgramName(each, variant))]),
    );
    const ids = new Set(Object.values(maps).map((map) => map.id));
    return this.#programNames.get(hook)?.includes(info.name) === true && info.maps.every((map) => ids.has(map));
  }
}

function byName(entries: readonly (readonly [MapName, BpfMap])[]): SocketMaps {
  return Object.fromEntries(entries) as Record<MapName, BpfMap>;
}

function descriptorsOf(maps: SocketMaps): MapDescriptors {
  return Object.fromEntries(Object.entries(maps).map(([name, map]) => [name, map.descriptor])) as MapDescriptors;
}

/** Try the program variant for Linux 5.18 and later first, then the variant for older kernels. */
const VARIANTS = [true, false] as const;

function loadSupportedVariant(hook: CgroupHook, maps: MapDescriptors): number {
  let refusal: unknown;
  for (const isRecent of VARIANTS) {
    const instructions = assembleSocketProgram(hook, { maps, isRecent });
    try {
      return loadProgram({ name: computeProgramName(hook, isRecent), hook, instructions });
    } catch (error) {
      refusal ??= error;
    }
  }
  throw refusal;
}

const NO_MAPS = Object.fromEntries(MAP_NAMES.map((name) => [name, 0])) as MapDescriptors;

/** Derives the program name from a checksum of its instructions. */
function computeProgramName(hook: CgroupHook, isRecent: boolean): string {
  const instructions = assembleSocketProgram(hook, { maps: NO_MAPS, isRecent });
  return `vip_${Bun.hash.crc32(instructions).toString(16).padStart(8, "0")}`;
}
