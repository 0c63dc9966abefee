import {
  type BigIntStats,
  existsSync,
  lstatSync,
  mkdirSync,
  readlinkSync,
  realpathSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { dirname, resolve } from "node:path";
import { messageOf, NetError, tryOr } from "../lib/error.ts";
import { asRecord } from "../lib/formats/object.ts";
import { readText } from "../lib/storage/text-file.ts";
import { isOwnResolvConf, parseResolvConf, type ResolvConf } from "./resolv-conf.ts";

export const DEFAULT_RESOLV_CONF = "/etc/resolv.conf";
/** The file in which systemd-resolved lists its upstream servers. */
export const RESOLVED_UPSTREAMS = "/run/systemd/resolve/resolv.conf";
/** Address of the stub resolver (systemd-resolved.service(8)). */
export const RESOLVED_STUB = "127.0.0.53";
/** Directories in which other resolv.conf managers keep their generated files. */
const RUNTIME_DIRECTORY = /^\/(?:var\/)?run\//;
const MAX_BYTES = 1 << 20;

/** The saved state of the original resolv.conf. */
export type ResolvConfBackup =
  | { readonly path: string; readonly kind: "file"; readonly text: string; readonly mode: number }
  | { readonly path: string; readonly kind: "link"; readonly target: string }
  | { readonly path: string; readonly kind: "nothing" };

/** `pending` is a newer version of the file whose servers have not worked yet. */
type SavedState = ResolvConfBackup & { readonly pending?: ResolvConfBackup };

export interface ResolvConfPaths {
  /** Usually /etc/resolv.conf. */
  readonly path: string;
  /** Path at which the original is saved. */
  readonly backup: string;
}

export function backupPathIn(stateDir: string): string {
  return `${stateDir}/resolv.conf.before`;
}

/**
 * Writes, backs up and restores resolv.conf. A symlink into /run belongs to another program, so the link is replaced
 * and later restored. Other symlinks are preserved and their target is written.
 */
export class ResolvConfFile {
  readonly #paths: ResolvConfPaths;

  constructor(paths: ResolvConfPaths) {
    this.#paths = paths;
  }

  /** Returns the current content, or undefined if the file is missing. Throws a NetError if it is unreadable. */
  text(): string | undefined {
    return readText(this.#paths.path, MAX_BYTES);
  }

  isOwn(): boolean {
    return isOwnResolvConf(this.text() ?? "");
  }

  /**
   * Returns true if dcos-net wrote the file, or if the file is missing but its backup exists. Deleting resolv.conf must
   * not discard the saved upstream servers.
   */
  isManaged(): boolean {
    return this.#isDeleted() || this.isOwn();
  }

  /** Returns the original configuration: the backup if the file is managed, otherwise the current content. */
  before(): ResolvConf {
    return this.isManaged() ? (this.saved() ?? parseResolvConf("")) : parseResolvConf(this.text() ?? "");
  }

  /** Returns the saved original, even if another program has replaced the file since. */
  saved(): ResolvConf | undefined {
    // A damaged backup matters only while the file depends on it.
    const saved = this.isOwn() ? this.#readBackup() : tryOr(() => this.#readBackup(), undefined);
    return saved && parseBackup(saved);
  }

  /** Returns the configuration that another program wrote, unless it has become the saved original. */
  candidate(): ResolvConf | undefined {
    if (!this.isManaged()) return this.before();
    const pending = this.#readBackup()?.pending;
    return pending && parseBackup(pending);
  }

  /** Makes the version that `apply` has set aside the saved original. Throws a NetError `io`. */
  adoptPending(): void {
    const pending = this.isManaged() ? this.#readBackup()?.pending : undefined;
    if (pending !== undefined) this.#attempt("write", () => this.#writeBackup(pending));
  }

  /**
   * Backs up another program's version and writes `text` atomically. With `keepsSaved`, that version is only set aside.
   * Returns false if the file already contains `text`. Throws a NetError `io`.
   */
  apply(text: string, keepsSaved = false): boolean {
    if (this.text() === text) return false;
    this.#attempt("write", () => {
      if (!this.isManaged()) {
        const current = this.#captureState(this.#paths.path);
        const saved = keepsSaved ? this.#readBackup() : undefined;
        this.#writeBackup(saved === undefined ? current : { ...saved, pending: current });
      }
      const { path } = this.#paths;
      replace(this.#isReplaceable() ? path : realpathSync(path), text, fileMode(tryStat(path)));
    });
    return true;
  }

  /**
   * Restores the original. If the file is not managed, only deletes its backup and returns false. Throws a NetError
   * `io`, or `not-found` if the backup is missing.
   */
  restore(): boolean {
    const { path, backup } = this.#paths;
    const wasManaged = this.isManaged();
    const saved = this.#readBackup();
    if (wasManaged && saved === undefined) {
      const remedy = `recreate ${path}, or start the program that manages it`;
      throw new NetError("not-found", { tried: `restore ${path}`, reason: `${backup} is missing`, remedy });
    }
    this.#attempt("restore", () => {
      if (wasManaged && saved !== undefined) restoreBackup(saved, this.#isReplaceable() ? path : realpathSync(path));
      // Keep a backup that belongs to another path.
      if (saved !== undefined) rmSync(backup, { force: true });
    });
    return wasManaged;
  }

  #isDeleted(): boolean {
    return tryStat(this.#paths.path) === undefined && this.#readBackup() !== undefined;
  }

  #writeBackup(state: SavedState): void {
    const { backup } = this.#paths;
    mkdirSync(dirname(backup), { recursive: true, mode: 0o700 });
    replace(backup, `${JSON.stringify(state, null, 2)}\n`, 0o600);
  }

  #captureState(path: string): ResolvConfBackup {
    const stat = tryStat(path);
    if (stat === undefined) return { path, kind: "nothing" };
    if (stat.isSymbolicLink() && this.#isReplaceable()) return { path, kind: "link", target: readlinkSync(path) };
    return { path, kind: "file", text: this.text() ?? "", mode: fileMode(stat) };
  }

  #readBackup(): SavedState | undefined {
    const { path, backup } = this.#paths;
    const text = readText(backup);
    if (text === undefined) return undefined;
    const before = tryOr((): unknown => JSON.parse(text), undefined);
    if (isBackup(before)) return before.path === path ? before : undefined;
    const remedy = `delete the file, and recreate ${path} or start the program that manages it`;
    throw new NetError("invalid", { tried: `read ${backup}`, reason: "the file is damaged", remedy });
  }

  /** Returns false for a symlink that the operator created, which must be preserved. */
  #isReplaceable(): boolean {
    const { path } = this.#paths;
    if (tryStat(path)?.isSymbolicLink() !== true) return true;
    return !existsSync(path) || RUNTIME_DIRECTORY.test(resolve(dirname(path), readlinkSync(path)));
  }

  #attempt(verb: string, action: () => void): void {
    const { path } = this.#paths;
    try {
      action();
    } catch (cause) {
      const remedy = "fix the cause and try again; the file is unchanged";
      throw new NetError("io", { tried: `${verb} ${path}`, reason: messageOf(cause), remedy, cause });
    }
  }
}

/** A schema library would add to the memory of the DNS process. */
function isBackup(value: unknown): value is SavedState {
  const { path, kind, text, mode, target, pending } = asRecord(value);
  if (typeof path !== "string" || (pending !== undefined && !isBackup(pending))) return false;
  if (kind === "file") return typeof text === "string" && typeof mode === "number";
  return kind === "link" ? typeof target === "string" : kind === "nothing";
}

function parseBackup(saved: ResolvConfBackup): ResolvConf {
  if (saved.kind === "link")
    return parseResolvConf(readText(resolve(dirname(saved.path), saved.target), MAX_BYTES) ?? "");
  return parseResolvConf(saved.kind === "file" ? saved.text : "");
}

/** Returns true if the configuration sends all queries to systemd-resolved. */
export function usesStubResolver({ servers }: ResolvConf): boolean {
  return servers.join() === RESOLVED_STUB;
}

/** Replaces the systemd-resolved stub with its default servers, for callers that need the servers on the network. */
export function bypassStubResolver(conf: ResolvConf): ResolvConf {
  const text = usesStubResolver(conf) ? readText(RESOLVED_UPSTREAMS, MAX_BYTES) : undefined;
  return text === undefined ? conf : { ...conf, servers: parseResolvConf(text).servers };
}

/** Replaces a file atomically. A bind-mounted file, as in a container, must be written in place instead. */
function replace(path: string, text: string, mode: number): void {
  const temporary = `${path}.dcos-net.${process.pid}`;
  try {
    writeFileSync(temporary, text, { mode, flush: true });
    renameSync(temporary, path);
  } catch (error) {
    rmSync(temporary, { force: true });
    if (!(error instanceof Error && "code" in error && error.code === "EBUSY")) throw error;
    writeFileSync(path, text);
  }
}

function restoreBackup(before: ResolvConfBackup, path: string): void {
  if (before.kind === "nothing") rmSync(path, { force: true });
  else if (before.kind === "file") replace(path, before.text, before.mode);
  else {
    const temporary = `${path}.dcos-net.${process.pid}`;
    rmSync(temporary, { force: true });
    symlinkSync(before.target, temporary);
    renameSync(temporary, path);
  }
}

function tryStat(path: string): BigIntStats | undefined {
  return lstatSync(path, { throwIfNoEntry: false, bigint: true });
}

function fileMode(stat: BigIntStats | undefined): number {
  return stat === undefined || stat.isSymbolicLink() ? 0o644 : Number(stat.mode) & 0o777;
}
