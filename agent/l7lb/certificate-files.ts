import { readdirSync, readFileSync, type Stats, statSync } from "node:fs";
import type { FileContent } from "../../l7lb/tls/identities.ts";
import { messageOf } from "../../lib/error.ts";

/** Common file extensions of certificates and keys, including those that certbot, lego, dehydrated and acme.sh use. */
const EXTENSION = /\.(?:pem|crt|cer|cert|key|chain|bundle)$/i;
const MAX_FILE_BYTES = 1 << 20;
const MAX_FILES = 5000;

/** The result of a directory scan: a change signature for each file, keyed by relative path. */
export interface CertificateFiles {
  readonly signatures: ReadonlyMap<string, string>;
  /** The scanned directory and its immediate subdirectories. */
  readonly directories: readonly string[];
}

/** Scans a directory without opening files. Follows symlinks, because certbot's directory contains only symlinks. */
export function scanDirectory(directory: string): CertificateFiles {
  const signatures = new Map<string, string>();
  const directories = [directory];
  const visit = (prefix: string, recurse: boolean): void => {
    for (const name of listVisibleEntries(`${directory}/${prefix}`)) {
      const path = `${prefix}${name}`;
      const hasCertificateExtension = EXTENSION.test(name);
      if (signatures.size >= MAX_FILES || (!hasCertificateExtension && !recurse)) continue;
      const stat = tryStat(`${directory}/${path}`);
      if (stat?.isDirectory() === true) {
        if (!recurse) continue;
        directories.push(`${directory}/${path}`);
        visit(`${path}/`, false);
      } else if (hasCertificateExtension) signatures.set(path, statSignature(stat));
    }
  };
  visit("", true);
  return { signatures, directories };
}

/** Reads certificate files and caches them until they change. */
export class CertificateReader {
  readonly #directory: string;
  #cache: ReadonlyMap<string, { readonly signature: string; readonly content: FileContent }> = new Map();

  constructor(directory: string) {
    this.#directory = directory;
  }

  read({ signatures }: CertificateFiles): Map<string, FileContent> {
    const entries = [...signatures].map(([path, signature]) => {
      const cached = this.#cache.get(path);
      return [
        path,
        cached?.signature === signature ? cached : { signature, content: readContent(`${this.#directory}/${path}`) },
      ] as const;
    });
    this.#cache = new Map(entries);
    return new Map(entries.map(([path, { content }]) => [path, content]));
  }
}

/** Returns a signature that changes whenever the file does. */
export function fileSignature(path: string): string {
  return statSignature(tryStat(path));
}

function statSignature(stat: Stats | undefined): string {
  return stat === undefined ? "gone" : `${stat.ino} ${stat.size} ${stat.mtimeMs}`;
}

/** Returns undefined for a missing file or a dangling symlink. */
function tryStat(path: string): Stats | undefined {
  return statSync(path, { throwIfNoEntry: false });
}

export function readContent(path: string): FileContent {
  try {
    if (statSync(path).size > MAX_FILE_BYTES) return { problem: "the file is larger than 1 MiB" };
    return { text: readFileSync(path, "latin1") };
  } catch (error) {
    return { problem: messageOf(error).replace(/,.*/, "") };
  }
}

function listVisibleEntries(directory: string): string[] {
  try {
    return readdirSync(directory)
      .filter((name) => !name.startsWith("."))
      .sort();
  } catch {
    return [];
  }
}
