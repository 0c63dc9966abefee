import { errnoError } from "../../kernel/system/errno.ts";
import { NetError } from "../../lib/error.ts";
import type { FileLock, FileStat, Files } from "../../lib/storage/files.ts";

const ENOENT = 2;
const EEXIST = 17;
const ENOTEMPTY = 39;
const utf8 = new TextEncoder();

/** A file's visible content and the versions that may be on disk. */
interface File {
  readonly number: number;
  content: Uint8Array;
  modified: number;
  /** The last flushed content (undefined if never flushed), followed by each later version. */
  versions: (Uint8Array | undefined)[];
}

interface Directory {
  readonly number: number;
  readonly entries: Map<string, Entry>;
  modified: number;
  /** History of each directory entry, starting with its last flushed value. */
  readonly changes: Map<string, (Entry | undefined)[]>;
}

type Entry = File | Directory;

const isDirectory = (entry: Entry | undefined): entry is Directory => entry !== undefined && "entries" in entry;

/**
 * An in-memory disk that can lose unflushed data. {@link powerCut} returns the state after a reboot. As POSIX allows,
 * any subset of unflushed changes may survive: a new name without its content, or a later write without an earlier one.
 * Real file systems give stronger guarantees.
 */
export class FakeDisk {
  /** Called before each operation. Throw to make the operation fail. */
  onStep: (operation: string, path: string) => void = () => {};
  readonly #root: Directory;
  readonly #locks = new Set<string>();
  #numbers = 1;
  #time = 1;

  constructor(root?: Directory) {
    this.#root = root ?? this.#newDirectory();
  }

  /** Returns the disk's state after a power failure. `random` returns values in [0, 1). */
  powerCut(random: () => number): FakeDisk {
    const disk = new FakeDisk();
    // Preserve hard links.
    const survivors = new Map<File, File>();
    const survive = (from: Directory, to: Directory): void => {
      for (const name of new Set([...from.entries.keys(), ...from.changes.keys()])) {
        const entry = pick(from.changes.get(name) ?? [from.entries.get(name)], random);
        if (entry === undefined) continue;
        if (isDirectory(entry)) {
          const directory = disk.#newDirectory();
          to.entries.set(name, directory);
          survive(entry, directory);
        } else {
          const file = survivors.get(entry) ?? disk.#newFile(contentAfterCut(entry, random));
          survivors.set(entry, file);
          to.entries.set(name, file);
        }
      }
    };
    survive(this.#root, disk.#root);
    return disk;
  }

  /** Returns the `Files` interface to this disk. Paths must be absolute. */
  files(): Files {
    const step = <A extends readonly [string, ...unknown[]], R>(name: string, operation: (...args: A) => R) => {
      return (...args: A): R => {
        this.onStep(name, args[0]);
        return operation(...args);
      };
    };
    const create = (path: string, content: string | Uint8Array): boolean => {
      if (this.#find(path) !== undefined) return false;
      this.#put(path, this.#newFile(undefined, bytesOf(content)));
      return true;
    };
    const write = (path: string, content: string | Uint8Array): void => {
      const file = this.#find(path);
      if (file === undefined || isDirectory(file)) create(path, content);
      else this.#change(file, bytesOf(content));
    };
    const remove = (path: string): boolean => {
      if (this.#find(path) === undefined) return false;
      this.#put(path, undefined);
      return true;
    };
    const rename = (from: string, to: string): void => {
      const entry = this.#find(from);
      if (entry === undefined) throw errnoError(ENOENT, { tried: `replace ${to}` });
      this.#put(to, entry);
      this.#put(from, undefined);
    };
    return {
      read: step("read", (path: string, limit = 16 << 20) => this.#read(path, limit)),
      write: step("write", write),
      create: step("create", create),
      replace: step("replace", (path: string, content: string | Uint8Array) => {
        write(`${path}.1.tmp`, content);
        rename(`${path}.1.tmp`, path);
      }),
      rename: step("rename", rename),
      flush: async (path) => {
        this.onStep("flush", path);
        this.#flush(path);
      },
      append: step("append", (path: string, content: string | Uint8Array) => {
        write(path, Buffer.concat([this.#read(path, Number.POSITIVE_INFINITY) ?? new Uint8Array(0), bytesOf(content)]));
      }),
      overwriteStart: step("overwriteStart", (path: string, content: Uint8Array) => {
        const rest = this.#read(path, Number.POSITIVE_INFINITY)?.subarray(content.length) ?? new Uint8Array(0);
        write(path, Buffer.concat([content, rest]));
      }),
      remove: step("remove", remove),
      removeDirectory: step("removeDirectory", (path: string) => {
        const directory = this.#find(path);
        if (isDirectory(directory) && directory.entries.size > 0)
          throw errnoError(ENOTEMPTY, { tried: `remove ${path}` });
        return remove(path);
      }),
      list: step("list", (path: string) => {
        const directory = this.#find(path);
        return isDirectory(directory) ? [...directory.entries.keys()] : [];
      }),
      makeDirectory: step("makeDirectory", (path: string) => void this.#makeDirectory(path)),
      stat: step("stat", (path: string) => this.#stat(path)),
      touch: step("touch", (path: string, modifiedNs: bigint) => {
        const entry = this.#find(path);
        if (entry === undefined) throw errnoError(ENOENT, { tried: `set the modification time of ${path}` });
        entry.modified = Number(modifiedNs);
      }),
      lock: step("lock", (path: string) => this.#lock(path)),
      lockByte: step("lockByte", (path: string, offset: number) => this.#lock(path, `${offset}`)),
    };
  }

  #read(path: string, limit: number): Uint8Array | undefined {
    const file = this.#find(path);
    if (file === undefined || isDirectory(file)) return undefined;
    if (file.content.length <= limit) return file.content.slice();
    throw new NetError("invalid", { tried: `read ${path}`, reason: `the content is larger than ${limit} bytes` });
  }

  #stat(path: string): FileStat | undefined {
    const entry = this.#find(path);
    if (entry === undefined) return undefined;
    return {
      device: 1n,
      inode: BigInt(entry.number),
      size: isDirectory(entry) ? entry.entries.size : entry.content.length,
      modifiedNs: BigInt(entry.modified),
      type: isDirectory(entry) ? "directory" : "file",
    };
  }

  #flush(path: string): void {
    const entry = this.#find(path);
    if (entry === undefined) throw errnoError(ENOENT, { tried: `flush ${path}` });
    if (isDirectory(entry)) entry.changes.clear();
    else entry.versions = [entry.content];
  }

  /** Never blocks, because the lock holder runs in the same process. */
  #lock(path: string, part = ""): FileLock {
    const name = `${path} ${part}`;
    if (this.#locks.has(name))
      throw new NetError("busy", { tried: `lock ${path}`, reason: "another process holds the lock" });
    if (this.#find(path) === undefined) this.#put(path, this.#newFile(undefined, new Uint8Array(0)));
    this.#locks.add(name);
    return { release: () => void this.#locks.delete(name) };
  }

  #find(path: string): Entry | undefined {
    let entry: Entry | undefined = this.#root;
    for (const name of partsOf(path)) entry = isDirectory(entry) ? entry.entries.get(name) : undefined;
    return entry;
  }

  /** Sets or removes a directory entry. */
  #put(path: string, entry: Entry | undefined): void {
    const parts = partsOf(path);
    const name = parts.pop() ?? "";
    const directory = this.#find(`/${parts.join("/")}`);
    if (!isDirectory(directory)) throw errnoError(ENOENT, { tried: `write ${path}` });
    const changes = directory.changes.get(name) ?? [directory.entries.get(name)];
    directory.changes.set(name, [...changes, entry]);
    if (entry === undefined) directory.entries.delete(name);
    else directory.entries.set(name, entry);
    directory.modified = ++this.#time;
  }

  #makeDirectory(path: string): void {
    const parts = partsOf(path);
    for (let count = 1; count <= parts.length; count++) {
      const above = `/${parts.slice(0, count).join("/")}`;
      const entry = this.#find(above);
      if (entry !== undefined && !isDirectory(entry)) throw errnoError(EEXIST, { tried: `create directory ${above}` });
      if (entry === undefined) this.#put(above, this.#newDirectory());
    }
  }

  #change(file: File, content: Uint8Array): void {
    file.content = content;
    file.versions.push(content);
    file.modified = ++this.#time;
  }

  #newFile(flushed: Uint8Array | undefined, content = flushed ?? new Uint8Array(0)): File {
    const versions = flushed === undefined ? [undefined, content] : [flushed];
    return { number: ++this.#numbers, content, modified: ++this.#time, versions };
  }

  #newDirectory(): Directory {
    return { number: ++this.#numbers, entries: new Map(), modified: ++this.#time, changes: new Map() };
  }
}

/** Picks any version since the last flush. The newest may be partial, with zeros in unwritten blocks. */
function contentAfterCut({ versions }: File, random: () => number): Uint8Array {
  const content = pick(versions, random) ?? new Uint8Array(0);
  if (versions.length === 1 || random() < 0.5) return content.slice();
  const written = Math.floor(random() * (content.length + 1));
  if (random() < 0.5) return content.slice(0, written);
  return content.slice().fill(0, written);
}

function pick<T>(list: readonly T[], random: () => number): T | undefined {
  return list[Math.floor(random() * list.length)];
}

function partsOf(path: string): string[] {
  return path.split("/").filter((part) => part !== "");
}

function bytesOf(content: string | Uint8Array): Uint8Array {
  return typeof content === "string" ? utf8.encode(content) : content.slice();
}
