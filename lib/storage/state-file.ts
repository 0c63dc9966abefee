import type * as v from "valibot";
import { messageOf, NetError } from "../error.ts";
import { validateJson } from "../formats/schema.ts";
import { replaceDurably } from "./durable.ts";
import type { Files } from "./files.ts";

export interface StateFormat<T> {
  readonly schema: v.GenericSchema<unknown, T>;
  /** Applies to reads. Default: 16 MiB. */
  readonly maxBytes?: number;
  /** Default: 0o600. */
  readonly mode?: number;
  /** `line` and `indented` end with a newline. Default: compact JSON without one. */
  readonly layout?: "line" | "indented";
}

/** A JSON file that dcos-net writes and reads back. All reads return undefined if the file does not exist. */
export class StateFile<T> {
  readonly path: string;
  readonly #files: Files;
  readonly #format: StateFormat<T>;

  constructor(files: Files, path: string, format: StateFormat<T>) {
    this.path = path;
    this.#files = files;
    this.#format = format;
  }

  /** Throws a NetError `invalid` with the suggested fix if the content is damaged. */
  read(remedy: string): T | undefined {
    return this.readOr((reason) => {
      throw new NetError("invalid", { tried: `read ${this.path}`, reason, remedy });
    });
  }

  /** Returns the result of `onDamage` if the content is damaged. I/O errors throw, because the file may be intact. */
  readOr(onDamage: (problem: string) => T | undefined): T | undefined {
    const bytes = this.#files.read(this.path, this.#format.maxBytes);
    try {
      return bytes && validateJson(this.#format.schema, bytes, (problem) => new Error(problem));
    } catch (error) {
      return onDamage(messageOf(error));
    }
  }

  /** Like {@link readOr}, but also tolerates I/O errors and oversized files. Use it for state that is safe to lose. */
  tryRead(onFailure: (problem: string) => T | undefined = () => undefined): T | undefined {
    try {
      return this.readOr(onFailure);
    } catch (error) {
      return onFailure(messageOf(error));
    }
  }

  /** Replaces the file atomically. A power failure can leave it empty. */
  write(value: T): void {
    this.#files.replace(this.path, this.#serialize(value), this.#format.mode);
  }

  /** Creates missing directories, and resolves once the value is on disk. Calls must not overlap. */
  writeDurably(value: T): Promise<void> {
    return replaceDurably(this.#files, this.path, this.#serialize(value), this.#format.mode);
  }

  #serialize(value: T): string {
    const { layout } = this.#format;
    const json = JSON.stringify(value, null, layout === "indented" ? 2 : 0);
    return layout === undefined ? json : `${json}\n`;
  }
}
