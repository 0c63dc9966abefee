import * as v from "valibot";
import { historyPath } from "../../agent/run-dir.ts";
import { messageOf } from "../../lib/error.ts";
import type { Log } from "../../lib/log.ts";
import type { Files } from "../../lib/storage/files.ts";
import { StateFile } from "../../lib/storage/state-file.ts";
import { CONDITIONS, HISTORY_KINDS } from "../api/shape.ts";
import type { History, SavedHistory } from "./history.ts";

const time = v.pipe(v.number(), v.minValue(0), v.maxValue(8.64e15));

const SAVED: v.GenericSchema<unknown, SavedHistory> = v.object({
  minutes: v.array(
    v.object({
      at: time,
      changes: v.number(),
      bad: v.number(),
      routine: v.number(),
      notable: v.number(),
      entries: v.array(
        v.object({
          at: time,
          kind: v.picklist(HISTORY_KINDS),
          object: v.string(),
          text: v.string(),
          where: v.exactOptional(v.string()),
          link: v.exactOptional(v.string()),
          condition: v.picklist(CONDITIONS),
        }),
      ),
    }),
  ),
  ended: v.array(
    v.object({
      at: time,
      key: v.string(),
      id: v.string(),
      name: v.string(),
      group: v.exactOptional(v.string()),
      addresses: v.array(v.string()),
      where: v.string(),
    }),
  ),
});

/** Keeps the history across agent restarts. The file is in the run directory, so it causes no disk writes. */
export class HistoryFile {
  readonly #file: StateFile<SavedHistory>;
  readonly #log: Log;
  #savedVersion = 0;

  constructor(files: Files, runDir: string, log: Log) {
    this.#file = new StateFile(files, historyPath(runDir), { schema: SAVED });
    this.#log = log;
  }

  restore(history: History): void {
    const { path } = this.#file;
    const saved = this.#file.tryRead((problem) => void this.#log.warn("history not restored", { path, problem }));
    if (saved !== undefined) history.restore(saved);
  }

  /** Writes the file only if the history has changed. */
  save(history: History): void {
    if (history.version === this.#savedVersion) return;
    this.#savedVersion = history.version;
    try {
      this.#file.write(history.export());
    } catch (error) {
      this.#log.warn("history not saved", { path: this.#file.path, problem: messageOf(error) });
    }
  }
}
