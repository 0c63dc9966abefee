import type { Files } from "../lib/files.ts";
import type { DataplaneKind } from "./dataplane.ts";

const KINDS: readonly DataplaneKind[] = ["nftables", "ipvs", "socket"];

/**
 * Records on disk which data planes this node has used. After the setting changes, the agent can then remove the
 * previous data plane's objects without touching other programs' objects.
 */
export class UsedDataplanes {
  readonly #files: Files;
  readonly #path: string;
  #kinds: ReadonlySet<DataplaneKind>;

  constructor(files: Files, stateDir: string) {
    this.#files = files;
    this.#path = `${stateDir}/l4lb-dataplanes`;
    const words = new TextDecoder().decode(files.read(this.#path) ?? new Uint8Array()).split(/\s+/);
    this.#kinds = new Set(KINDS.filter((kind) => words.includes(kind)));
  }

  /** Returns the recorded data planes other than `kind`. */
  others(kind: DataplaneKind | undefined): DataplaneKind[] {
    return [...this.#kinds].filter((each) => each !== kind);
  }

  /** Records a data plane. Call before it creates any service. */
  add(kind: DataplaneKind): void {
    if (!this.#kinds.has(kind)) this.#write(new Set([...this.#kinds, kind]));
  }

  /** Call after all of the data plane's objects are removed. */
  delete(kind: DataplaneKind): void {
    if (this.#kinds.has(kind)) this.#write(this.#kinds.difference(new Set([kind])));
  }

  #write(kinds: ReadonlySet<DataplaneKind>): void {
    this.#files.replace(this.#path, `${[...kinds].join("\n")}\n`, 0o644);
    this.#kinds = kinds;
  }
}
