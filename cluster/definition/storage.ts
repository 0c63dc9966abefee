import { messageOf, NetError } from "../../lib/error.ts";
import { Deferred } from "../../lib/scheduling/deferred.ts";
import type { Services } from "../../lib/services.ts";
import { replaceDurably } from "../../lib/storage/durable.ts";
import { testWrite } from "../../lib/storage/errors.ts";
import { definitionPath, formatDefinitionFile, loadDefinitionFile, unreadableDefinitionPath } from "./file.ts";
import type { RecordSet } from "./record-set.ts";

const RETRY_MS = 5000;
/** Each save rewrites the file, so background saves are delayed in proportion to its size. */
const SAVED_BYTES_PER_MS = 2000;
/** The room for a change, in addition to the second copy of the file that each save needs. */
const HEADROOM_BYTES = 16 << 10;

export interface StorageOptions extends Pick<Services, "files" | "log" | "clock"> {
  readonly stateDir: string;
}

/** Loads the definition file and keeps it up to date. The caller must hold the lock on the state directory. */
export class DefinitionStorage {
  readonly records: RecordSet;
  readonly #options: StorageOptions;
  #hasSynced: boolean;
  #isDirty = false;
  #isStopped = false;
  /** True until a damaged file has been moved aside. */
  #isDamaged: boolean;
  #hasUnreadableFile: boolean;
  #saveProblem: string | undefined;
  #lastSave: Promise<void> = Promise.resolve();
  readonly #pendingSave = new Deferred(() => {
    // #save reports and retries a failure.
    this.flush().catch(() => {});
  });

  constructor(options: StorageOptions) {
    const { files, stateDir, log } = options;
    const { records, hasSynced, damage } = loadDefinitionFile(files, stateDir);
    this.#options = options;
    this.records = records;
    this.#hasSynced = hasSynced;
    this.#isDamaged = damage !== undefined;
    this.#hasUnreadableFile = this.#isDamaged || files.stat(unreadableDefinitionPath(stateDir)) !== undefined;
    if (damage === undefined) return;
    log.error("cluster definition file unreadable", { path: definitionPath(stateDir), problem: damage });
    this.markChanged();
  }

  /** True if this copy has been merged with the rest of the cluster, in this run or an earlier one. */
  get hasSynced(): boolean {
    return this.#hasSynced;
  }

  /** The error of the last save, if that save failed. */
  get saveProblem(): string | undefined {
    return this.#saveProblem;
  }

  /** Returns the path of a preserved unreadable file, unless the cluster has since replaced the lost records. */
  unrecoveredFile(): string | undefined {
    const path = unreadableDefinitionPath(this.#options.stateDir);
    this.#hasUnreadableFile &&= !this.#hasSynced && (this.#isDamaged || this.#options.files.stat(path) !== undefined);
    return this.#hasUnreadableFile ? path : undefined;
  }

  /** Throws a NetError `unavailable` if a save would fail. `node` names this node in the error. */
  requireWritable(tried: string, node: string): void {
    const { files, stateDir } = this.#options;
    try {
      testWrite(files, stateDir, (files.stat(definitionPath(stateDir))?.size ?? 0) + HEADROOM_BYTES);
    } catch (cause) {
      const reason = (cause instanceof NetError && cause.reason) || messageOf(cause);
      throw new NetError("unavailable", {
        tried,
        reason: `node ${node} cannot store changes in ${stateDir}: ${reason}`,
        remedy: "nothing was changed; run `dcos-net status` on that node for the fix, or use another node",
        cause,
      });
    }
  }

  markSynced(): void {
    if (this.#hasSynced) return;
    this.#hasSynced = true;
    this.markChanged();
  }

  markChanged(): void {
    this.#scheduleSave(Math.floor(this.records.bytes / SAVED_BYTES_PER_MS));
  }

  /** Resolves once all earlier changes are durable. Concurrent calls share one write. */
  flush(): Promise<void> {
    if (this.#isStopped) return this.#lastSave;
    const save = (): Promise<void> => this.#save();
    this.#lastSave = this.#lastSave.then(save, save);
    return this.#lastSave;
  }

  /** Saves pending changes. The file is never written afterwards, because the caller releases the lock. */
  async stop(): Promise<void> {
    const saved = this.flush();
    this.#isStopped = true;
    this.#pendingSave.cancel();
    await saved.catch(() => {});
  }

  #scheduleSave(delayMs: number): void {
    this.#isDirty = true;
    if (this.#isStopped) return;
    this.#pendingSave.request(this.#options.clock, delayMs);
  }

  async #save(): Promise<void> {
    if (!this.#isDirty) return;
    const { files, stateDir, log } = this.#options;
    const path = definitionPath(stateDir);
    this.#isDirty = false;
    try {
      if (this.#isDamaged && files.stat(path) !== undefined) files.rename(path, unreadableDefinitionPath(stateDir));
      this.#isDamaged = false;
      await replaceDurably(files, path, formatDefinitionFile(this));
      this.#saveProblem = undefined;
    } catch (error) {
      if (this.#saveProblem === undefined) log.error("cluster definition not saved", { problem: messageOf(error) });
      this.#saveProblem = messageOf(error);
      this.#scheduleSave(RETRY_MS);
      throw error;
    }
  }
}
