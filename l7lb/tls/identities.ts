import { messageOf } from "../../lib/error.ts";
import { isCertificate, type PemBlock, pemBlocks } from "./pem.ts";
import { type Certificate, Memory, type PrivateKey, readCertificate, readPrivateKey } from "./x509.ts";

/** What was read of a file; why it couldn't be. */
export type FileContent = { readonly text: string } | { readonly problem: string };

/** A certificate with all that a server needs to show it. */
export interface Identity {
  /** The file that it is known by, relative to the folder: `shop.pem`, `shop.example/fullchain.pem`. */
  readonly file: string;
  /** Every file that has this certificate. */
  readonly files: readonly string[];
  readonly certificate: Certificate;
  /** Certificate, chain and private key. */
  readonly pem: string;
}

/** A file that can't be used, or not for long. */
export interface FileProblem {
  readonly file: string;
  readonly problem: string;
  readonly remedy: string;
  /** Host names whose clients are turned away by it. */
  readonly names?: readonly string[];
}

export interface Identities {
  readonly identities: readonly Identity[];
  readonly problems: readonly FileProblem[];
}

/** What was read before. */
export interface Known {
  readonly certificates: Memory<Certificate>;
  readonly keys: Memory<PrivateKey>;
}

export function newKnown(): Known {
  return { certificates: new Memory(), keys: new Memory() };
}

interface Found {
  readonly file: string;
  readonly certificates: readonly Certificate[];
  readonly keys: readonly PrivateKey[];
}

const MAX_CHAIN = 10;

/** Makes identities of the files of a folder. Which key belongs to which certificate say the keys, not the names of the
 *  files: so all that write such files are understood, each in its own way. */
export function identitiesOf(files: ReadonlyMap<string, FileContent>, known = newKnown()): Identities {
  const problems: FileProblem[] = [];
  const found = [...files]
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .flatMap(([file, content]) => readFile(file, content, known, (problem) => problems.push(problem)));
  const byFolder = Map.groupBy(found, ({ file }) => file.slice(0, file.lastIndexOf("/") + 1));
  const identities = [...byFolder.values()].flatMap((there) => identitiesIn(there, problems));
  return { identities, problems };
}

function readFile(file: string, content: FileContent, known: Known, refuse: (problem: FileProblem) => void): Found[] {
  if ("problem" in content) {
    refuse({ file, problem: content.problem, remedy: "make it readable, or remove it" });
    return [];
  }
  const blocks = pemBlocks(content.text);
  if (blocks.length === 0) {
    const problem = "it has no certificate in the form PEM";
    refuse({ file, problem, remedy: `if it is DER: openssl x509 -inform der -in ${file} -out ${file}.pem` });
  }
  const certificates = blocks.flatMap((block) => {
    if (!isCertificate(block)) return [];
    return attempt(
      () => known.certificates.get(block.text, () => readCertificate(block)),
      (said) => refuse({ file, problem: `a certificate of it is damaged: ${said}`, remedy: "write it anew" }),
    );
  });
  const keys = blocks.flatMap((block) => (/PRIVATE KEY$/.test(block.label) ? keyIn(file, block, known, refuse) : []));
  return [{ file, certificates, keys }];
}

function keyIn(file: string, block: PemBlock, known: Known, refuse: (problem: FileProblem) => void): PrivateKey[] {
  if (block.label.startsWith("ENCRYPTED") || /ENCRYPTED/.test(block.text)) {
    const remedy = `take the passphrase off: openssl pkey -in ${file} -out NEW`;
    refuse({ file, problem: "its private key has a passphrase, which nobody would type", remedy });
    return [];
  }
  return attempt(
    () => known.keys.get(block.text, () => readPrivateKey(block)),
    () => refuse({ file, problem: "its private key is damaged", remedy: "write it anew" }),
  );
}

function attempt<T>(read: () => T, refused: (said: string) => void): T[] {
  try {
    return [read()];
  } catch (error) {
    refused(messageOf(error).slice(0, 200));
    return [];
  }
}

/** Files of one folder belong together. */
function identitiesIn(there: readonly Found[], problems: FileProblem[]): Identity[] {
  const keys = new Map(there.flatMap((each) => each.keys).map((key) => [key.key, key]));
  const all = there.flatMap(({ certificates }) => certificates);
  const bySubject = Map.groupBy(all, ({ subject }) => subject);
  const signers = new Set(all.flatMap((other) => bySubject.get(other.issuer)?.filter((own) => own !== other) ?? []));
  const places = there.flatMap(({ file, certificates }) =>
    certificates.map((certificate, index) => ({ file, certificate, chain: certificates.slice(index + 1), index })),
  );
  const identities: Identity[] = [];
  for (const same of Map.groupBy(places, ({ certificate }) => certificate.fingerprint).values()) {
    const [best] = same.sort(
      (a, b) => a.index - b.index || b.chain.length - a.chain.length || a.file.length - b.file.length,
    );
    if (best === undefined) continue;
    const { file, certificate } = best;
    const key = keys.get(certificate.key);
    if (key === undefined) {
      if (!certificate.isAuthority && !signers.has(certificate)) problems.push(withoutKey(file, there));
      continue;
    }
    if (certificate.names.length === 0) {
      const remedy = "have it made anew, with the host names as alternative names (subjectAltName)";
      problems.push({ file, problem: "the certificate has no host name", remedy });
      continue;
    }
    const chain = chainOf(certificate, (issuer) => [...best.chain, ...(bySubject.get(issuer) ?? [])]);
    const pem = [certificate, ...chain, key].map((part) => part.pem).join("");
    identities.push({ file, files: same.map((place) => place.file), certificate, pem });
  }
  return identities;
}

/** Signers from the certificate upwards, without the root, which clients have. */
function chainOf(certificate: Certificate, named: (subject: string) => readonly Certificate[]): Certificate[] {
  const chain: Certificate[] = [];
  for (let last = certificate; chain.length < MAX_CHAIN; ) {
    const next = named(last.issuer).find((other) => other.fingerprint !== last.fingerprint && last.isIssuedBy(other));
    if (next === undefined || next.isIssuedBy(next) || chain.includes(next)) break;
    chain.push(next);
    last = next;
  }
  return chain;
}

function withoutKey(file: string, there: readonly Found[]): FileProblem {
  const stem = file.replace(/\.[^./]*$/, "");
  const beside = there.filter(({ keys }) => keys.length > 0).map((each) => each.file);
  const near = beside.find((other) => other === file) ?? beside.find((other) => other.startsWith(stem));
  const wrong = near ?? (beside.length === 1 ? beside[0] : undefined);
  const remedy = "put the key with which the certificate was asked for beside it, as .key or in the same file";
  if (wrong === undefined) return { file, problem: "there is no private key for its certificate", remedy };
  const whose = wrong === file ? "the private key in it" : `the private key in ${wrong}`;
  return { file, problem: `${whose} is not that of its certificate`, remedy };
}
