import { type Dirent, readdirSync, type Stats, statSync } from "node:fs";
import { messageOf, NetError, tryOr } from "../../lib/error.ts";
import { readTextFile } from "../../lib/storage/text-file.ts";
import { hasCertificateExtension } from "../tls/file-names.ts";
import { mayHoldCertificates } from "../tls/formats.ts";
import type { FileContent, FileProblem } from "../tls/identities.ts";
import { findIdentities } from "../tls/identities.ts";

const MAX_FILE_BYTES = 1 << 20;
/** Applies separately to files with and without a certificate extension, so that neither displaces the other. */
const MAX_FILES = 5000;

/** The result of a directory scan: a change signature for each file, keyed by relative path. */
export interface CertificateFiles {
  readonly signatures: ReadonlyMap<string, string>;
  /** The scanned directory and its immediate subdirectories. */
  readonly directories: readonly string[];
  /** Unreadable directories, and files beyond the limit. */
  readonly problems: readonly FileProblem[];
}

/** Scans a directory without opening files. Follows symlinks, because certbot's directory contains only symlinks. */
export function scanDirectory(directory: string, maxFiles = MAX_FILES): CertificateFiles {
  const signatures = new Map<string, string>();
  const directories = [directory];
  const problems: FileProblem[] = [];
  const [named, others]: [string[], string[]] = [[], []];
  const add = (path: string): void => {
    const group = hasCertificateExtension(path) ? named : others;
    if (group.length >= maxFiles) return void group.push(path);
    const stat = tryStat(`${directory}/${path}`);
    const isCandidate = stat === undefined || (stat.isFile() && stat.size <= MAX_FILE_BYTES);
    if (stat?.isDirectory() === true || (group === others && !isCandidate)) return;
    group.push(path);
    signatures.set(path, statSignature(stat));
  };
  for (const entry of listVisibleEntries(directory, problems)) {
    const path = `${directory}/${entry.name}`;
    if (entry.isFile() || tryStat(path)?.isDirectory() !== true) add(entry.name);
    else {
      directories.push(path);
      for (const { name } of listVisibleEntries(path, problems)) add(`${entry.name}/${name}`);
    }
  }
  for (const group of [named, others]) {
    const file = group[maxFiles];
    if (file === undefined) continue;
    const problem = `the directory exceeds the limit of ${maxFiles} files, so ${group.length - maxFiles} files are not read, starting with this file`;
    const remedy = "remove unused files, or combine each certificate, its chain and its key in one file";
    problems.push({ file, problem, remedy, isNotice: group === others });
  }
  return { signatures, directories, problems };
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
      if (cached?.signature === signature && "text" in cached.content) return [path, cached] as const;
      const content = readContent(`${this.#directory}/${path}`);
      const isUnrelated = "text" in content && !mayHoldCertificates(content.text);
      return [path, { signature, content: isUnrelated ? { text: "" } : content }] as const;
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
  return stat === undefined ? "gone" : `${stat.ino} ${stat.size} ${stat.mtimeMs} ${stat.ctimeMs}`;
}

/** Returns undefined for a missing file, or a dangling or circular symlink. Reading the file reports the cause. */
function tryStat(path: string): Stats | undefined {
  return tryOr(() => statSync(path, { throwIfNoEntry: false }), undefined);
}

export function readContent(path: string): FileContent {
  try {
    const bytes = readTextFile(path, MAX_FILE_BYTES);
    if (bytes === undefined) return { problem: "ENOENT: no such file or directory" };
    return { text: Buffer.from(bytes).toString("latin1") };
  } catch (error) {
    return { problem: (error instanceof NetError && error.reason) || messageOf(error) };
  }
}

function listVisibleEntries(directory: string, problems: FileProblem[]): Dirent[] {
  try {
    return readdirSync(directory, { withFileTypes: true })
      .filter(({ name }) => !name.startsWith("."))
      .sort((a, b) => (a.name < b.name ? -1 : 1));
  } catch (error) {
    const problem = messageOf(error).replace(/,.*/, "");
    // The certificate directory is optional.
    if (problem.startsWith("ENOENT")) return [];
    problems.push({ file: directory, problem, remedy: "make the path a readable directory" });
    return [];
  }
}

/** Reads the certificate directory, because the agent knows no certificates while the load balancer is off. */
export function listInstalledNames(config: { readonly l7_certificates: string }): string[] {
  const scan = scanDirectory(config.l7_certificates);
  const { identities } = findIdentities(new CertificateReader(config.l7_certificates).read(scan));
  return identities.flatMap(({ certificate }) => certificate.names);
}
