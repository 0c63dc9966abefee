import { readdirSync, readFileSync, type Stats, statSync } from "node:fs";
import type { FileContent } from "../../l7lb/tls/identities.ts";
import { messageOf } from "../../lib/error.ts";

/** Common certificate and key extensions, including the ones used by certbot, lego, dehydrated and acme.sh. */
const ENDING = /\.(?:pem|crt|cer|cert|key|chain|bundle)$/i;
const MAX_FILE = 1 << 20;
const MAX_FILES = 5000;

/** The result of a directory scan: a change signature for each file, keyed by relative path. */
export interface CertificateFiles {
  readonly signs: ReadonlyMap<string, string>;
  /** The scanned directory and its immediate subdirectories. */
  readonly folders: readonly string[];
}

/** Scans a directory without opening files. Follows symlinks, because certbot's directory contains only symlinks. */
export function lookAt(folder: string): CertificateFiles {
  const signs = new Map<string, string>();
  const folders = [folder];
  const visit = (below: string, deep: boolean): void => {
    for (const name of namesIn(`${folder}/${below}`)) {
      const path = `${below}${name}`;
      const isNamed = ENDING.test(name);
      if (signs.size >= MAX_FILES || (!isNamed && !deep)) continue;
      const stat = statOf(`${folder}/${path}`);
      if (stat?.isDirectory() === true) {
        if (!deep) continue;
        folders.push(`${folder}/${path}`);
        visit(`${path}/`, false);
      } else if (isNamed) signs.set(path, signIn(stat));
    }
  };
  visit("", true);
  return { signs, folders };
}

/** Reads certificate files and caches them until they change. */
export class CertificateReader {
  readonly #folder: string;
  #known: ReadonlyMap<string, { readonly sign: string; readonly content: FileContent }> = new Map();

  constructor(folder: string) {
    this.#folder = folder;
  }

  read({ signs }: CertificateFiles): Map<string, FileContent> {
    const known = [...signs].map(([path, sign]) => {
      const before = this.#known.get(path);
      return [path, before?.sign === sign ? before : { sign, content: contentOf(`${this.#folder}/${path}`) }] as const;
    });
    this.#known = new Map(known);
    return new Map(known.map(([path, { content }]) => [path, content]));
  }
}

/** Returns a signature that changes whenever the file does. */
export function signOf(path: string): string {
  return signIn(statOf(path));
}

function signIn(stat: Stats | undefined): string {
  return stat === undefined ? "gone" : `${stat.ino} ${stat.size} ${stat.mtimeMs}`;
}

/** Returns undefined for a missing file or a dangling symlink. */
function statOf(path: string): Stats | undefined {
  return statSync(path, { throwIfNoEntry: false });
}

export function contentOf(path: string): FileContent {
  try {
    if (statSync(path).size > MAX_FILE) return { problem: "the file is larger than 1 MiB" };
    return { text: readFileSync(path, "latin1") };
  } catch (error) {
    return { problem: messageOf(error).replace(/,.*/, "") };
  }
}

function namesIn(folder: string): string[] {
  try {
    return readdirSync(folder)
      .filter((name) => !name.startsWith("."))
      .sort();
  } catch {
    return [];
  }
}
