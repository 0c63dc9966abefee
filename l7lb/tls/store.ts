import type { Clock } from "../../lib/clock.ts";
import { findValidityProblems, selectCertificates } from "./choice.ts";
import {
  createParseCaches,
  type FileContent,
  type FileProblem,
  findIdentities,
  type Identities,
  type Identity,
} from "./identities.ts";
import { createSelfSigned } from "./make.ts";
import { isCertificate, parsePemBlocks, splitPem } from "./pem.ts";
import type { CertificateReport } from "./report.ts";
import { CertificateValidator, type ValidatorOptions } from "./validator.ts";
import { readCertificate } from "./x509.ts";

/** A reserved hostname (RFC 2606) for the self-signed certificate and the first crt-list entry. */
const PLACEHOLDER_HOSTNAME = "nobody.invalid";
const CLIENT_CA_FILE = "clients";

export interface CertificateStoreOptions extends ValidatorOptions {
  readonly clock: Clock;
  /** Returns true if an HAProxy configuration still refers to the file. */
  readonly isUsed: (path: string) => boolean;
}

/**
 * Maximum size of a command and its payload in bytes. HAProxy silently drops commands that exceed `tune.bufsize` minus
 * some reserved space.
 */
const MAX_COMMAND = 16_000;

/** A validated certificate in the store. */
export interface StoredCertificate {
  /** PEM: certificate, chain, private key. */
  readonly text: string;
  readonly fingerprint: string;
}

/**
 * Stores the certificates that HAProxy reads, each in one complete and valid file. A certificate replaces its previous
 * version only after HAProxy has validated it.
 */
export class CertificateStore {
  readonly #options: CertificateStoreOptions;
  readonly #validator: CertificateValidator;
  readonly #caches = createParseCaches();
  /** Cached file contents, keyed by path. */
  readonly #texts = new Map<string, string>();
  #stored: ReadonlyMap<string, StoredCertificate> = new Map();
  #paths: ReadonlyMap<string, string> = new Map();
  #lines: readonly string[] = [];
  #reports: readonly CertificateReport[] = [];
  #problems: readonly FileProblem[] = [];
  /** The client CA certificates in PEM format. */
  #clientCas = "";

  constructor(options: CertificateStoreOptions) {
    this.#options = options;
    this.#validator = new CertificateValidator(options);
  }

  /** The path of the crt-list file, which maps hostnames to certificates. */
  get list(): string {
    return `${this.#options.directory}/list`;
  }

  /** The path of the default certificate. It cannot collide with an operator-supplied file. */
  get #fallback(): string {
    return `${this.#options.directory}/:fallback.pem`;
  }

  /** The crt-list entries. The first entry is the default certificate. */
  get lines(): readonly string[] {
    return this.#lines;
  }

  /** The stored certificates, keyed by path. */
  get stored(): ReadonlyMap<string, StoredCertificate> {
    return this.#stored;
  }

  /** A value that changes whenever a certificate update requires a reload. */
  get revision(): string {
    const oversized = [...this.#stored].filter(([path, { text }]) => isTooLong(path, text));
    const clients = this.#clientCas === "" ? [] : [Bun.hash(this.#clientCas).toString(16)];
    return [...clients, ...oversized.map(([, { fingerprint }]) => fingerprint.slice(0, 8))].join(" ");
  }

  get reports(): readonly CertificateReport[] {
    return this.#reports;
  }

  get problems(): readonly FileProblem[] {
    return this.#problems;
  }

  /** Returns the stored path of the certificate in a source file, or undefined if there is none. */
  pathOf(file: string): string | undefined {
    return this.#paths.get(file);
  }

  /** The path of the client CA file. Undefined if there are no client CAs. */
  get clientAuthorities(): string | undefined {
    return this.#clientCas === "" ? undefined : `${this.#options.directory}/${CLIENT_CA_FILE}`;
  }

  /** Updates the store from the current contents of the source files. */
  async update(contents: ReadonlyMap<string, FileContent>, clients: FileContent = { text: "" }): Promise<void> {
    const { files, directory, clock } = this.#options;
    files.makeDirectory(directory, 0o700);
    const now = clock.now();
    const found = findIdentities(contents, this.#caches);
    this.#caches.certificates.evictUnused();
    this.#caches.keys.evictUnused();
    const previous = this.#previousVersions(found);
    await this.#validator.validate([...found.identities, ...previous].map(({ pem }) => pem));
    const isAccepted = ({ pem }: Identity): boolean => this.#validator.errorFor(pem) === undefined;
    const accepted = found.identities.filter(isAccepted);
    const present = new Set(accepted.map(({ file }) => file));
    const identities = [...accepted, ...previous.filter((each) => !present.has(each.file) && isAccepted(each))];
    const problems = [...found.problems, ...this.#listRejections(found.identities)];
    const choice = selectCertificates(identities, now);
    const fallback = choice.fallback?.pem ?? this.#read(this.#fallback) ?? createSelfSigned(PLACEHOLDER_HOSTNAME, now);
    const clientProblems = await this.#updateClientCas(clients, fallback);
    const stored = new Map([
      [this.#fallback, { text: fallback, fingerprint: fingerprintOf(fallback) }],
      ...identities.map(({ file, pem, certificate }) => {
        return [this.#pathFor(file), { text: pem, fingerprint: certificate.fingerprint }] as const;
      }),
    ]);
    const lines = [...choice.names].flatMap(([{ file }, names]) => {
      const hostnames = names.filter((name) => name !== "*");
      return hostnames.length === 0 ? [] : [[this.#pathFor(file), ...hostnames].join(" ")];
    });
    this.#write(stored, [`${this.#fallback} ${PLACEHOLDER_HOSTNAME}`, ...lines.sort()]);
    this.#paths = new Map(identities.flatMap(({ file, files: all }) => all.map((each) => [each, this.#pathFor(file)])));
    this.#problems = [...clientProblems, ...problems, ...findValidityProblems(choice, now)];
    this.#reports = [...choice.names].map(([{ file, certificate }, names]) => {
      return { file, names, until: certificate.until };
    });
  }

  /**
   * Keeps the previous client CAs if the new CAs are invalid. `pem` is any server certificate with its key, which
   * HAProxy needs in order to validate the CAs.
   */
  async #updateClientCas(clients: FileContent, pem: string): Promise<FileProblem[]> {
    const path = `${this.#options.directory}/${CLIENT_CA_FILE}`;
    const before = this.#read(path) ?? "";
    const blocks = "text" in clients ? parsePemBlocks(clients.text).filter(isCertificate) : [];
    const text = blocks.map((block) => block.text).join("");
    let problem = "problem" in clients ? clients.problem : undefined;
    if ("text" in clients && clients.text !== "" && text === "") problem = "the CA file contains no certificate";
    if (text !== "" && text !== this.#clientCas && (await this.#validator.validateClientCas(text, pem)) !== undefined) {
      problem = "HAProxy rejected the CA certificates";
    }
    this.#clientCas = problem === undefined ? text : before;
    if (this.#clientCas !== before) this.#replace(path, this.#clientCas);
    if (problem === undefined) return [];
    const remedy = "set l7_client_authorities to a PEM file with the client CA certificates";
    return [{ file: "client authorities", problem, remedy }];
  }

  #listRejections(identities: readonly Identity[]): FileProblem[] {
    return identities.flatMap(({ file, pem, certificate }) => {
      const error = this.#validator.errorFor(pem);
      if (error === undefined) return [];
      const reason = /key too small|ca md too weak|unable to load SSL certificate/.test(error)
        ? ""
        : `: ${error.slice(0, 200)}`;
      const problem = `HAProxy rejected the certificate (${certificate.algorithm})${reason}`;
      return [
        { file, problem, remedy: "reissue the certificate with an RSA key of 2048 bits or more, or an ECDSA key" },
      ];
    });
  }

  /** Returns the last valid versions of changed or broken files, for use if the new versions are rejected. */
  #previousVersions({ identities, problems }: Identities): Identity[] {
    const changed = identities.filter(({ file, pem }) => this.#read(this.#pathFor(file)) !== pem);
    const files = new Set([...changed, ...problems].map(({ file }) => file));
    return [...files].flatMap((file) => {
      const text = this.#read(this.#pathFor(file));
      return text === undefined ? [] : findIdentities(new Map([[file, { text }]])).identities;
    });
  }

  #write(stored: ReadonlyMap<string, StoredCertificate>, lines: readonly string[]): void {
    const { files, directory, isUsed } = this.#options;
    for (const [path, { text }] of stored) this.#replace(path, text);
    this.#replace(this.list, `${lines.join("\n")}\n`);
    this.#stored = stored;
    this.#lines = lines;
    for (const name of files.list(directory)) {
      const path = `${directory}/${name}`;
      if (path === this.list || name === CLIENT_CA_FILE || stored.has(path) || isUsed(path)) continue;
      files.remove(path);
      this.#texts.delete(path);
    }
  }

  #read(path: string): string | undefined {
    if (this.#texts.has(path)) return this.#texts.get(path);
    const bytes = this.#options.files.read(path);
    const text = bytes && new TextDecoder().decode(bytes);
    if (text !== undefined) this.#texts.set(path, text);
    return text;
  }

  #replace(path: string, text: string): void {
    if (this.#read(path) === text) return;
    this.#options.files.replace(path, text, 0o600);
    this.#texts.set(path, text);
  }

  /**
   * Maps a source file to a unique store path that needs no quoting. The path always ends in `.pem`, because HAProxy
   * treats a file with an extension such as `.key` as one part of another certificate.
   */
  #pathFor(file: string): string {
    const plain = file.replace(/[^\w.-]/gu, (character) =>
      character === "/" ? ":" : `:${character.codePointAt(0)?.toString(16)}:`,
    );
    return `${this.#options.directory}/${plain.endsWith(".pem") ? plain : `${plain}:.pem`}`;
  }
}

/** Returns true if the chain is too long for the runtime API, so that loading it requires a reload. */
export function isTooLong(path: string, text: string): boolean {
  return path.length + splitPem(text).chain.length > MAX_COMMAND;
}

function fingerprintOf(pem: string): string {
  const [first] = parsePemBlocks(pem);
  return first === undefined ? "" : readCertificate(first).fingerprint;
}
