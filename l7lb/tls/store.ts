import { type ColonFiles, readColonFiles } from "../../history/migrations/certificates.ts";
import { formatIp, tryParseIp } from "../../lib/address.ts";
import type { Clock } from "../../lib/clock.ts";
import { isStorageError, writeIfPossible } from "../../lib/storage/errors.ts";
import { findNextChange, findValidityProblems, isPreferred, listServed, selectCertificates } from "./choice.ts";
import { decodeFile } from "./formats.ts";
import {
  classifyProblem,
  createParseCaches,
  describeEmptyFile,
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
import { toWildcard } from "./wildcard.ts";
import { matchesAddress, readCertificate } from "./x509.ts";

/** A reserved hostname (RFC 2606) for the self-signed certificate and the first crt-list entry. */
const PLACEHOLDER_HOSTNAME = "nobody.invalid";
const CLIENT_CA_FILE = "clients";
/** Leaves room for suffixes within the 255 bytes of a file name. */
const MAX_NAME = 220;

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
/** Keeps a crt-list entry within `MAX_COMMAND`. */
const MAX_EXCLUSIONS = 50;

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
  readonly #colonFiles: ColonFiles;
  #operatorHostnames: ReadonlySet<string> = new Set();
  #servedHostnames: ReadonlySet<string> = new Set();
  #nextChange = Number.POSITIVE_INFINITY;
  #saveError: unknown;

  constructor(options: CertificateStoreOptions) {
    this.#options = options;
    this.#validator = new CertificateValidator(options);
    this.#colonFiles = readColonFiles(options.files, options.directory);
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
    // HAProxy cannot delete a crt-list entry at runtime if its path contains a colon.
    const fixedEntries = this.#options.directory.includes(":") ? this.#lines : this.#colonFiles.names;
    const list = fixedEntries.length === 0 ? [] : [Bun.hash(fixedEntries.join()).toString(16)];
    // A worker that starts in the meantime loads outdated files.
    const unsaved = this.#saveError === undefined ? [] : ["unsaved"];
    const fingerprints = oversized.map(([, { fingerprint }]) => fingerprint.slice(0, 8));
    return [...clients, ...list, ...unsaved, ...fingerprints].join(" ");
  }

  /** Set if the last update is only in memory, from where a running HAProxy still receives it. */
  get saveError(): unknown {
    return this.#saveError;
  }

  get reports(): readonly CertificateReport[] {
    return this.#reports;
  }

  get problems(): readonly FileProblem[] {
    return this.#problems;
  }

  /** The Unix time in milliseconds at which `update` is due because a certificate expires or becomes valid. */
  get nextChange(): number {
    return this.#nextChange;
  }

  /** Returns true if an operator-supplied certificate covers the hostname for at least another day. */
  hasOwn(name: string): boolean {
    return this.#operatorHostnames.has(name) || this.#operatorHostnames.has(toWildcard(name));
  }

  /** Returns true if a served certificate matches the hostname or IP address, whether or not it has expired. */
  covers(host: string): boolean {
    const address = tryParseIp(host.replace(/^\[|\]$/g, ""));
    if (address === undefined) return [host, toWildcard(host)].some((name) => this.#servedHostnames.has(name));
    // Clients send no SNI for an address.
    const fallback = this.#stored.get(this.#fallback);
    return fallback !== undefined && matchesAddress(fallback.text, formatIp(address));
  }

  /** Returns the names in the served certificates, and those of the IP addresses among `hosts` that they cover. */
  listCovered(hosts: readonly string[]): string[] {
    const addresses = hosts.filter(
      (host) => !this.#servedHostnames.has(host) && /^[\d[]/.test(host) && this.covers(host),
    );
    return [...new Set([...this.#servedHostnames, ...addresses])].filter((name) => name !== "*").sort();
  }

  /** Returns the stored path of the certificate in a source file, or undefined if there is none. */
  pathOf(file: string): string | undefined {
    return this.#paths.get(file) ?? this.#paths.get(`${file}.pem`);
  }

  /** Like `pathOf`, for a task label. marathon-lb calls its default certificate `cert.pem`. */
  pathOfLabel(file: string): string | undefined {
    return this.pathOf(file) ?? (file === "cert.pem" ? this.#fallback : undefined);
  }

  /** The path of the client CA file. Undefined if there are no client CAs. */
  get clientAuthorities(): string | undefined {
    return this.#clientCas === "" ? undefined : `${this.#options.directory}/${CLIENT_CA_FILE}`;
  }

  /** Updates the store from the current contents of the source files. */
  async update(contents: ReadonlyMap<string, FileContent>, clients: FileContent = { text: "" }): Promise<void> {
    const { files, directory, clock } = this.#options;
    writeIfPossible(() => files.makeDirectory(directory, 0o700));
    const now = clock.now();
    const found = findIdentities(contents, this.#caches);
    this.#caches.certificates.evictUnused();
    this.#caches.keys.evictUnused();
    const previous = this.#previousVersions(found);
    await this.#validator.validate([...found.identities, ...previous].map(({ pem }) => pem));
    const isAccepted = ({ pem }: Identity): boolean => this.#validator.errorFor(pem) === undefined;
    const accepted = found.identities.filter(isAccepted);
    const present = new Set(accepted.map(({ file }) => file));
    const retained = previous.filter((each) => !present.has(each.file) && isAccepted(each));
    const identities = [...accepted, ...retained];
    const problems = reportRetained([...found.problems, ...this.#listRejections(found.identities)], retained);
    const choice = selectCertificates(identities, now);
    const fallback = choice.fallback?.pem ?? this.#loadPlaceholder(now);
    const clientProblems = await this.#updateClientCas(clients, fallback);
    const stored = new Map([
      [this.#fallback, { text: fallback, fingerprint: fingerprintOf(fallback) }],
      ...identities.map(({ file, pem, certificate }) => {
        return [this.#pathFor(file), { text: pem, fingerprint: certificate.fingerprint }] as const;
      }),
    ]);
    const lines = [...choice.names].flatMap(([identity, names]) => {
      const hostnames = names.filter((name) => name !== "*");
      const exclusions = (choice.exclusions.get(identity) ?? []).slice(0, MAX_EXCLUSIONS).map((name) => `!${name}`);
      return hostnames.length === 0 ? [] : [[this.#pathFor(identity.file), ...hostnames, ...exclusions].join(" ")];
    });
    const entries = [`${this.#fallback} ${PLACEHOLDER_HOSTNAME}`, ...lines.sort()];
    try {
      this.#write(stored, entries);
      this.#saveError = undefined;
    } catch (error) {
      if (!isStorageError(error)) throw error;
      this.#saveError = error;
    }
    this.#stored = stored;
    this.#lines = entries;
    this.#paths = new Map(identities.flatMap(({ file, files: all }) => all.map((each) => [each, this.#pathFor(file)])));
    this.#problems = [...clientProblems, ...problems, ...findValidityProblems(choice, now)];
    this.#reports = listServed(choice).map(([{ file, certificate }, names]) => {
      return { file, names, fingerprint: certificate.fingerprint, from: certificate.from, until: certificate.until };
    });
    this.#servedHostnames = new Set(this.#reports.flatMap(({ names }) => names));
    this.#operatorHostnames = new Set(
      [...choice.names].flatMap(([each, names]) => (isPreferred(each, now) ? names : [])),
    );
    this.#nextChange = findNextChange(identities, now);
  }

  /** Reuses the stored default certificate only if it is the placeholder, and not the copy of a removed certificate. */
  #loadPlaceholder(now: number): string {
    const text = this.#read(this.#fallback) ?? "";
    const [stored] = findIdentities(new Map([["default.pem", { text }]])).identities;
    return stored?.certificate.names[0] === PLACEHOLDER_HOSTNAME ? text : createSelfSigned(PLACEHOLDER_HOSTNAME, now);
  }

  /**
   * Keeps the previous client CAs if the new CAs are invalid. `pem` is any server certificate with its key, which
   * HAProxy needs in order to validate the CAs.
   */
  async #updateClientCas(clients: FileContent, pem: string): Promise<FileProblem[]> {
    const path = `${this.#options.directory}/${CLIENT_CA_FILE}`;
    const before = this.#read(path) ?? "";
    const blocks = "text" in clients ? decodeFile(CLIENT_CA_FILE, clients.text).blocks.filter(isCertificate) : [];
    const text = blocks.map((block) => block.text).join("");
    let problem = "problem" in clients ? clients.problem : undefined;
    if ("text" in clients && clients.text !== "" && text === "") problem = "the CA file contains no certificate";
    if (text !== "" && text !== this.#clientCas && (await this.#validator.validateClientCas(text, pem)) !== undefined) {
      problem = "HAProxy rejected the CA certificates";
    }
    this.#clientCas = problem === undefined ? text : before;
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
      const remedy = "reissue the certificate with an RSA key of 2048 bits or more, or an ECDSA key";
      return [classifyProblem({ file, problem, remedy })];
    });
  }

  /** Returns the last valid versions of changed or broken files, for use if the new versions are rejected. */
  #previousVersions({ identities, problems, unrelated }: Identities): Identity[] {
    const changed = identities.filter(({ file, pem }) => this.#read(this.#pathFor(file)) !== pem);
    const files = new Set([...[...changed, ...problems].map(({ file }) => file), ...unrelated]);
    return [...files].flatMap((file) => {
      const colonPath = this.#colonFiles.findPath(encodeName(file));
      const text = this.#read(this.#pathFor(file)) ?? (colonPath ? this.#read(colonPath) : undefined);
      if (text === undefined) return [];
      // Only a default certificate may lack hostnames, and a link may have made this file the default.
      const [identity] = findIdentities(new Map([["default.pem", { text }]])).identities;
      return identity === undefined ? [] : [{ ...identity, file, files: [file] }];
    });
  }

  #write(stored: ReadonlyMap<string, StoredCertificate>, lines: readonly string[]): void {
    const { files, directory, isUsed } = this.#options;
    const clients = `${directory}/${CLIENT_CA_FILE}`;
    if (this.#clientCas !== (this.#read(clients) ?? "")) this.#replace(clients, this.#clientCas);
    for (const [path, { text }] of stored) this.#replace(path, text);
    this.#replace(this.list, `${lines.join("\n")}\n`);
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

  #pathFor(file: string): string {
    const name = encodeName(file);
    const short = name.length > MAX_NAME ? `${name.slice(0, MAX_NAME - 30)}+${Bun.hash(file).toString(16)}.pem` : name;
    return `${this.#options.directory}/${short}`;
  }
}

/**
 * Maps a source file to a unique name that needs no quoting. The name always ends in `.pem`, because HAProxy treats a
 * file with an extension such as `.key` as one part of another certificate.
 */
function encodeName(file: string): string {
  const plain = file.replace(/[^\w.-]/gu, (character) =>
    character === "/" ? "+" : `+${character.codePointAt(0)?.toString(16)}+`,
  );
  return plain.endsWith(".pem") ? plain : `${plain}+.pem`;
}

/** A file that is served from its last valid version is broken whatever its name, so its problem is no mere notice. */
function reportRetained(problems: readonly FileProblem[], retained: readonly Identity[]): FileProblem[] {
  const broken = new Set(retained.map(({ file }) => file));
  const reported = new Set(problems.map(({ file }) => file));
  return [
    ...problems.map((problem) => (broken.has(problem.file) ? { ...problem, isNotice: false } : problem)),
    ...[...broken].filter((file) => !reported.has(file)).map(describeEmptyFile),
  ];
}

/** Returns true if the chain is too long for the runtime API, so that loading it requires a reload. */
export function isTooLong(path: string, text: string): boolean {
  return path.length + splitPem(text).chain.length > MAX_COMMAND;
}

function fingerprintOf(pem: string): string {
  const [first] = parsePemBlocks(pem);
  return first === undefined ? "" : readCertificate(first).fingerprint;
}
