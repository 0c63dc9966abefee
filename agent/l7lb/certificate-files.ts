import { readdirSync, readFileSync, type Stats, statSync } from "node:fs";
import type { FileContent } from "../../l7lb/tls/identities.ts";
import { messageOf } from "../../lib/error.ts";

/** Files of certificates and keys, by the endings that certbot, lego, dehydrated, acme.sh and people give them. */
const ENDING = /\.(?:pem|crt|cer|cert|key|chain|bundle)$/i;
const MAX_FILE = 1 << 20;
const MAX_FILES = 5000;

/** The files of a folder and of those in it: what tells their states apart, by their path below it. */
export interface CertificateFiles {
  readonly signs: ReadonlyMap<string, string>;
  /** The folder and those in it that may have such files. */
  readonly folders: readonly string[];
}

/** Looks at the folder without opening a file. Links are followed: certbot's folder has nothing else. */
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

/** Reads the files of a folder, those again that have changed. */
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

/** Differs when the file does. */
export function signOf(path: string): string {
  return signIn(statOf(path));
}

function signIn(stat: Stats | undefined): string {
  return stat === undefined ? "gone" : `${stat.ino} ${stat.size} ${stat.mtimeMs}`;
}

/** Undefined for what isn't there, and for a link that leads nowhere. */
function statOf(path: string): Stats | undefined {
  return statSync(path, { throwIfNoEntry: false });
}

export function contentOf(path: string): FileContent {
  try {
    if (statSync(path).size > MAX_FILE) return { problem: "it is larger than 1 MiB" };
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
