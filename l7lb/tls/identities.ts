import { messageOf } from "../../lib/error.ts";
import { hasCertificateExtension, isBackup, isDefaultFile } from "./file-names.ts";
import { decodeFile } from "./formats.ts";
import { isCertificate, type PemBlock } from "./pem.ts";
import { type Certificate, ParseCache, type PrivateKey, readCertificate, readPrivateKey } from "./x509.ts";

/** A file's content with one character per byte, or the error from reading it. */
export type FileContent = { readonly text: string } | { readonly problem: string };

/** A server certificate with its chain and private key. */
export interface Identity {
  /** The primary file, relative to the certificate directory: `shop.pem`, `shop.example/fullchain.pem`. */
  readonly file: string;
  /** All files that contain this certificate. */
  readonly files: readonly string[];
  readonly certificate: Certificate;
  /** Certificate, chain and private key. */
  readonly pem: string;
}

/** A certificate file that is unusable or expires soon. */
export interface FileProblem {
  readonly file: string;
  readonly problem: string;
  readonly remedy: string;
  /** The hostnames for which clients will reject the connection. */
  readonly names?: readonly string[];
  /** True if the file may not be meant for the load balancer, so that the problem does not degrade the node. */
  readonly isNotice?: boolean;
}

export interface Identities {
  readonly identities: readonly Identity[];
  readonly problems: readonly FileProblem[];
  /** The files that hold no certificate or key and whose names promise none, such as `README`. */
  readonly unrelated: readonly string[];
}

/** Caches of parsed PEM blocks. */
export interface ParseCaches {
  readonly certificates: ParseCache<Certificate>;
  readonly keys: ParseCache<PrivateKey>;
}

export function createParseCaches(): ParseCaches {
  return { certificates: new ParseCache(), keys: new ParseCache() };
}

interface ParsedFile {
  readonly file: string;
  readonly certificates: readonly Certificate[];
  readonly keys: readonly PrivateKey[];
}

const MAX_CHAIN = 10;

/**
 * Assembles identities from certificate files. Pairs certificates and keys by public key instead of by file name, which
 * supports the file layout of any tool.
 */
export function findIdentities(files: ReadonlyMap<string, FileContent>, caches = createParseCaches()): Identities {
  const problems: FileProblem[] = [];
  const found = [...files]
    .filter(([file]) => !isBackup(file))
    .sort(([a], [b]) => compareExtensions(a, b) || (a < b ? -1 : 1))
    .flatMap(([file, content]) => readFile(file, content, caches, (problem) => problems.push(problem)));
  const byDirectory = Map.groupBy(found, ({ file }) => file.slice(0, file.lastIndexOf("/") + 1));
  const identities = [...byDirectory.values()].flatMap((siblings) => pairCertificatesWithKeys(siblings, problems));
  const unrelated = found
    .filter(({ file, certificates, keys }) => certificates.length + keys.length === 0 && !hasCertificateExtension(file))
    .map(({ file }) => file);
  const backups = findSkippedBackups(files, identities, caches);
  return { identities, problems: [...problems.map(classifyProblem), ...backups], unrelated };
}

/** Returns the certificate for `name`, or undefined unless `pem` contains both that certificate and its key. */
export function findCertificateFor(name: string, pem: string | undefined): Certificate | undefined {
  if (pem === undefined) return undefined;
  const [identity] = findIdentities(new Map([["issued.pem", { text: pem }]])).identities;
  return identity?.certificate.names.includes(name) === true ? identity.certificate : undefined;
}

/** Turns a problem into a notice unless the file's name promises a certificate or key. */
export function classifyProblem(problem: FileProblem): FileProblem {
  return hasCertificateExtension(problem.file) ? problem : { ...problem, isNotice: true };
}

/** Sorts files with a certificate extension first, so that a stray copy never replaces them. */
function compareExtensions(a: string, b: string): number {
  return Number(hasCertificateExtension(b)) - Number(hasCertificateExtension(a));
}

/** Names the backups that hold the only certificate for a hostname. */
function findSkippedBackups(
  files: ReadonlyMap<string, FileContent>,
  identities: readonly Identity[],
  caches: ParseCaches,
): FileProblem[] {
  const served = new Set(identities.flatMap(({ certificate }) => certificate.names));
  return [...files].flatMap(([file, content]) => {
    if (!isBackup(file)) return [];
    const [certificate] = readFile(file, content, caches, () => {})[0]?.certificates ?? [];
    const name = certificate?.names.find((each) => !served.has(each));
    if (name === undefined) return [];
    const problem = `the file is named like a backup, so its certificate for ${name} is not served`;
    return [{ file, problem, remedy: "to serve the certificate, give the file the extension .pem", isNotice: true }];
  });
}

/** Describes a file that should hold a certificate or key, but does not. */
export function describeEmptyFile(file: string): FileProblem {
  const remedy = "replace the file with a complete certificate or key in PEM or DER format";
  return { file, problem: "the file contains no PEM certificate or key, and is not in DER format", remedy };
}

function readFile(
  file: string,
  content: FileContent,
  caches: ParseCaches,
  refuse: (problem: FileProblem) => void,
): ParsedFile[] {
  if ("problem" in content) {
    refuse({ file, problem: content.problem, remedy: "make the file readable, or remove it" });
    return [];
  }
  const { blocks, unsupported } = decodeFile(file, content.text);
  const blockStarts = content.text.match(/-----BEGIN [A-Z0-9 ]*(?:CERTIFICATE|PRIVATE KEY)-----/g)?.length ?? 0;
  if (unsupported !== undefined) refuse({ file, ...unsupported });
  else if (blocks.length === 0 && hasCertificateExtension(file)) refuse(describeEmptyFile(file));
  else if (blocks.length > 0 && blockStarts > blocks.length) {
    const remedy = "complete the block, and put each BEGIN and END marker on its own line";
    refuse({ file, problem: "the file contains an incomplete PEM block, which is skipped", remedy, isNotice: true });
  }
  const certificates = blocks.flatMap((block) => {
    if (!isCertificate(block)) return [];
    return attempt(
      () => caches.certificates.get(block.text, () => readCertificate(block)),
      (message) =>
        refuse({ file, problem: `the file contains a corrupt certificate: ${message}`, remedy: "replace the file" }),
    );
  });
  const keys = blocks.flatMap((block) =>
    /PRIVATE KEY$/.test(block.label) ? parseKeyBlock(file, block, caches, refuse) : [],
  );
  return [{ file, certificates, keys }];
}

function parseKeyBlock(
  file: string,
  block: PemBlock,
  caches: ParseCaches,
  refuse: (problem: FileProblem) => void,
): PrivateKey[] {
  if (block.label.startsWith("ENCRYPTED") || /ENCRYPTED/.test(block.text)) {
    const remedy = `remove the passphrase: openssl pkey -in ${file} -out NEW`;
    refuse({ file, problem: "the private key has a passphrase, which is not supported", remedy });
    return [];
  }
  return attempt(
    () => caches.keys.get(block.text, () => readPrivateKey(block)),
    () => refuse({ file, problem: "the private key is corrupt", remedy: "replace the file" }),
  );
}

function attempt<T>(read: () => T, onError: (message: string) => void): T[] {
  try {
    return [read()];
  } catch (error) {
    onError(messageOf(error).slice(0, 200));
    return [];
  }
}

/** Pairs the certificates and keys within one directory. */
function pairCertificatesWithKeys(siblings: readonly ParsedFile[], problems: FileProblem[]): Identity[] {
  const keys = new Map(siblings.flatMap((each) => each.keys).map((key) => [key.key, key]));
  const all = siblings.flatMap(({ certificates }) => certificates);
  const bySubject = Map.groupBy(all, ({ subject }) => subject);
  const issuers = new Set(all.flatMap((other) => bySubject.get(other.issuer)?.filter((own) => own !== other) ?? []));
  const occurrences = siblings.flatMap(({ file, certificates }) =>
    certificates.map((certificate, index) => ({ file, certificate, chain: certificates.slice(index + 1), index })),
  );
  const identities: Identity[] = [];
  for (const duplicates of Map.groupBy(occurrences, ({ certificate }) => certificate.fingerprint).values()) {
    const [best] = duplicates.sort(
      (a, b) =>
        compareExtensions(a.file, b.file) ||
        a.index - b.index ||
        b.chain.length - a.chain.length ||
        a.file.length - b.file.length,
    );
    if (best === undefined) continue;
    const { file, certificate } = best;
    const key = keys.get(certificate.key);
    if (key === undefined) {
      // `openssl req -x509` also marks a server's own certificate as a CA, so a hostname deserves a notice.
      const { isAuthority, names } = certificate;
      const isIssuer = issuers.has(certificate) || (isAuthority && !names.some((name) => name.includes(".")));
      if (!isIssuer) problems.push({ ...describeMissingKey(file, siblings), ...(isAuthority && { isNotice: true }) });
      continue;
    }
    const files = duplicates.map((occurrence) => occurrence.file);
    if (certificate.names.length === 0 && !files.some(isDefaultFile)) {
      const remedy = "name the file default.pem, or reissue the certificate with the hostnames in subjectAltName";
      problems.push({ file, problem: "the certificate has no hostname", remedy });
      continue;
    }
    const chain = buildChain(certificate, (issuer) => [...best.chain, ...(bySubject.get(issuer) ?? [])]);
    const pem = [certificate, ...chain, key].map((part) => part.pem).join("");
    identities.push({ file, files, certificate, pem });
  }
  return identities;
}

/** Builds the chain of intermediate certificates. Omits the root, which clients already have. */
function buildChain(
  certificate: Certificate,
  findBySubject: (subject: string) => readonly Certificate[],
): Certificate[] {
  const chain: Certificate[] = [];
  for (let last = certificate; chain.length < MAX_CHAIN;) {
    const next = findBySubject(last.issuer).find(
      (other) => other.fingerprint !== last.fingerprint && last.isIssuedBy(other),
    );
    if (next === undefined || next.isIssuedBy(next) || chain.includes(next)) break;
    chain.push(next);
    last = next;
  }
  return chain;
}

function describeMissingKey(file: string, siblings: readonly ParsedFile[]): FileProblem {
  const stem = file.replace(/\.[^./]*$/, "");
  const keyFiles = siblings.filter(({ keys }) => keys.length > 0).map((each) => each.file);
  const relatedKeyFile = keyFiles.find((other) => other === file) ?? keyFiles.find((other) => other.startsWith(stem));
  const mismatchedKeyFile = relatedKeyFile ?? (keyFiles.length === 1 ? keyFiles[0] : undefined);
  const remedy = "add the matching private key to the certificate file, or to a .key file in the same directory";
  if (mismatchedKeyFile === undefined) return { file, problem: "the certificate has no private key", remedy };
  const keyDescription =
    mismatchedKeyFile === file ? "the private key in the file" : `the private key in ${mismatchedKeyFile}`;
  return { file, problem: `${keyDescription} does not match the certificate`, remedy };
}
