import * as v from "valibot";
import type { Kernel } from "../kernel/kernel.ts";
import { listTableAndCopy } from "../kernel/packet-path/drift/protected-table.ts";
import type { Table } from "../kernel/packet-path/rules/syntax.ts";
import { tryOr } from "../lib/error.ts";
import { replaceSmallJson } from "../lib/storage/errors.ts";
import type { Files } from "../lib/storage/files.ts";
import { StateFile } from "../lib/storage/state-file.ts";

const SCHEMA = v.object({ netns: v.string(), tables: v.array(v.string()) });
type Saved = v.InferOutput<typeof SCHEMA>;

/** Parses an entry of a feature's `tables`. */
export function parseTableKey(key: string): Table {
  const [name = key, family = "inet"] = key.split(" ").reverse();
  return { family: family as Table["family"], name };
}

/** Records which tables the agent leaves in the kernel, so that `status` notices their loss while no agent runs. */
export class TableInventory {
  readonly #kernel: Kernel;
  readonly #files: Files;
  readonly #file: StateFile<Saved>;
  #generation: number | undefined;
  #saved: readonly string[] | undefined;

  constructor(kernel: Kernel, files: Files, runDir: string) {
    this.#kernel = kernel;
    this.#files = files;
    this.#file = new StateFile(files, `${runDir}/tables.json`, { schema: SCHEMA });
  }

  /** Saves those of the declared tables that exist. */
  record(declared: readonly string[]): void {
    try {
      const generation = this.#kernel.nftables.generation();
      if (generation === this.#generation) return;
      const tables = declared.filter((key) => this.#exists(key));
      if (!Bun.deepEquals(tables, this.#saved))
        replaceSmallJson(this.#files, this.#file.path, { netns: this.#readNetnsId(), tables });
      [this.#generation, this.#saved] = [generation, tables];
    } catch {
      // Other checks report a full disk or a lack of nftables, and the next call tries again.
    }
  }

  /** Returns undefined if this process cannot tell, because it lacks privileges or is in another network namespace. */
  listMissing(): string[] | undefined {
    const saved = this.#file.tryRead();
    if (saved === undefined) return undefined;
    return tryOr(() => {
      if (saved.netns !== this.#readNetnsId()) return undefined;
      return saved.tables.filter((key) => !this.#exists(key)).map((key) => parseTableKey(key).name);
    }, undefined);
  }

  #exists(key: string): boolean {
    const { family, name } = parseTableKey(key);
    return listTableAndCopy(this.#kernel.nftables, family, name).length > 0;
  }

  #readNetnsId(): string {
    const netns = this.#kernel.netns();
    netns.close();
    return netns.id;
  }
}
