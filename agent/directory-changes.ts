import { watchDirectory } from "../inventory/adapters/watch-directory.ts";
import { MAX_REVISION_AGE_MS } from "../kernel/netlink/change-watch.ts";
import type { Cancel, Clock } from "../lib/clock.ts";
import type { Revised } from "../lib/collections/memo.ts";
import type { Files } from "../lib/storage/files.ts";

/**
 * Counts the changes of a directory's files with inotify. Without a working watch, every call counts as a change. The
 * revision also expires, because inotify does not report the targets of symbolic links.
 */
export class DirectoryChanges implements Revised {
  readonly #files: Pick<Files, "stat">;
  readonly #clock: Pick<Clock, "monotonic" | "rest">;
  readonly #path: string;
  #watched: { readonly inode: bigint | undefined; readonly until: number; readonly stop: Cancel } | undefined;
  #hasEvent = false;
  #revision = 0;

  constructor(
    { files, clock }: { files: Pick<Files, "stat">; clock: Pick<Clock, "monotonic" | "rest"> },
    path: string,
  ) {
    this.#files = files;
    this.#clock = clock;
    this.#path = path;
  }

  revision(): number {
    const now = this.#clock.monotonic();
    try {
      // The trailing dot follows a symbolic link to the directory.
      const inode = this.#files.stat(`${this.#path}/.`)?.inode;
      const watched = this.#watched;
      if (!this.#hasEvent && watched !== undefined && watched.inode === inode && now < watched.until)
        return this.#revision;
      // A directory that was deleted and created again can have the same inode, and needs a new watch.
      this.close();
      this.#hasEvent = false;
      const stop = inode === undefined ? () => {} : watchDirectory(this.#path, this.#recordEvent);
      this.#watched = { inode, until: now + MAX_REVISION_AGE_MS, stop };
    } catch {
      this.close();
    }
    return ++this.#revision;
  }

  close(): void {
    this.#watched?.stop();
    this.#watched = undefined;
  }

  readonly #recordEvent = (): void => {
    this.#hasEvent = true;
    this.#clock.rest?.stir();
  };
}
