import type { Clock } from "../../lib/clock.ts";
import { choose, lifeProblems } from "./choice.ts";
import {
  type FileContent,
  type FileProblem,
  type Identities,
  type Identity,
  identitiesOf,
  newKnown,
} from "./identities.ts";
import { selfSigned } from "./make.ts";
import { isCertificate, partsOf, pemBlocks } from "./pem.ts";
import type { CertificateReport } from "./report.ts";
import { Trial, type TrialOptions } from "./trial.ts";
import { readCertificate } from "./x509.ts";

/** Host name of the certificate that is there before any other, and of the line that every list begins with: nobody can
 *  ask for it (RFC 2606). */
const NOBODY = "nobody.invalid";
const CLIENTS = "clients";

export interface ShelfOptions extends TrialOptions {
  readonly clock: Clock;
  /** Whether a configuration still names this file. */
  readonly isUsed: (path: string) => boolean;
}

/** Bytes of a command of HAProxy with its payload at most: what is longer than one of its buffers (`tune.bufsize`),
 *  whose end it needs itself, is dropped without a word. */
const MAX_COMMAND = 16_000;

/** A certificate as processes are to have it. */
export interface Shelved {
  /** PEM: certificate, chain, private key. */
  readonly text: string;
  readonly fingerprint: string;
}

/** The certificates that HAProxy reads: each in a file of its own that is always whole and good. What the operator's
 *  folder has is taken over when HAProxy takes it; until then the former one stays. */
export class Shelf {
  readonly #options: ShelfOptions;
  readonly #trial: Trial;
  readonly #known = newKnown();
  /** What the files on the shelf hold. */
  readonly #texts = new Map<string, string>();
  #shelved: ReadonlyMap<string, Shelved> = new Map();
  #paths: ReadonlyMap<string, string> = new Map();
  #lines: readonly string[] = [];
  #reports: readonly CertificateReport[] = [];
  #problems: readonly FileProblem[] = [];
  /** PEM. */
  #clients = "";

  constructor(options: ShelfOptions) {
    this.#options = options;
    this.#trial = new Trial(options);
  }

  /** The file that says which certificate is for which name. */
  get list(): string {
    return `${this.#options.folder}/list`;
  }

  /** The file of the certificate for who asks for no name that we have. No file of the operator has such a name. */
  get #fallback(): string {
    return `${this.#options.folder}/:fallback.pem`;
  }

  /** Its lines: the first is for who asks for no name that we have. */
  get lines(): readonly string[] {
    return this.#lines;
  }

  /** By path. */
  get shelved(): ReadonlyMap<string, Shelved> {
    return this.#shelved;
  }

  /** Differs when a certificate has changed that a running process can't be told: it takes a new worker. */
  get revision(): string {
    const long = [...this.#shelved].filter(([path, { text }]) => isTooLong(path, text));
    const clients = this.#clients === "" ? [] : [Bun.hash(this.#clients).toString(16)];
    return [...clients, ...long.map(([, { fingerprint }]) => fingerprint.slice(0, 8))].join(" ");
  }

  get reports(): readonly CertificateReport[] {
    return this.#reports;
  }

  get problems(): readonly FileProblem[] {
    return this.#problems;
  }

  /** The path of a certificate by any file of the operator's folder that has it; undefined when none does. */
  pathOf(file: string): string | undefined {
    return this.#paths.get(file);
  }

  /** Path of the file with those who sign the certificates of clients; undefined where there are none. */
  get clientAuthorities(): string | undefined {
    return this.#clients === "" ? undefined : `${this.#options.folder}/${CLIENTS}`;
  }

  /** Takes what the operator's folder holds now. */
  async take(contents: ReadonlyMap<string, FileContent>, clients: FileContent = { text: "" }): Promise<void> {
    const { files, folder, clock } = this.#options;
    files.makeDirectory(folder, 0o700);
    const now = clock.now();
    const found = identitiesOf(contents, this.#known);
    for (const memory of Object.values(this.#known)) memory.turn();
    const former = this.#former(found);
    await this.#trial.ask([...found.identities, ...former].map(({ pem }) => pem));
    const isGood = ({ pem }: Identity): boolean => this.#trial.refusal(pem) === undefined;
    const accepted = found.identities.filter(isGood);
    const present = new Set(accepted.map(({ file }) => file));
    const identities = [...accepted, ...former.filter((each) => !present.has(each.file) && isGood(each))];
    const problems = [...found.problems, ...this.#refusals(found.identities)];
    const choice = choose(identities, now);
    const fallback = choice.fallback?.pem ?? this.#read(this.#fallback) ?? selfSigned(NOBODY, now);
    const clientProblems = await this.#takeClients(clients, fallback);
    const shelved = new Map([
      [this.#fallback, { text: fallback, fingerprint: fingerprintOf(fallback) }],
      ...identities.map(({ file, pem, certificate }) => {
        return [this.#pathFor(file), { text: pem, fingerprint: certificate.fingerprint }] as const;
      }),
    ]);
    const lines = [...choice.names].flatMap(([{ file }, names]) => {
      const own = names.filter((name) => name !== "*");
      return own.length === 0 ? [] : [[this.#pathFor(file), ...own].join(" ")];
    });
    this.#write(shelved, [`${this.#fallback} ${NOBODY}`, ...lines.sort()]);
    this.#paths = new Map(identities.flatMap(({ file, files: all }) => all.map((each) => [each, this.#pathFor(file)])));
    this.#problems = [...clientProblems, ...problems, ...lifeProblems(choice, now)];
    this.#reports = [...choice.names].map(([{ file, certificate }, names]) => {
      return { file, names, until: certificate.until };
    });
  }

  /** Good ones stay until there are others. `pem`: any certificate. */
  async #takeClients(clients: FileContent, pem: string): Promise<FileProblem[]> {
    const path = `${this.#options.folder}/${CLIENTS}`;
    const before = this.#read(path) ?? "";
    const blocks = "text" in clients ? pemBlocks(clients.text).filter(isCertificate) : [];
    const text = blocks.map((block) => block.text).join("");
    let problem = "problem" in clients ? clients.problem : undefined;
    if ("text" in clients && clients.text !== "" && text === "") problem = "it has no certificate";
    if (text !== "" && text !== this.#clients && (await this.#trial.askOfClients(text, pem)) !== undefined) {
      problem = "HAProxy doesn't take its certificates";
    }
    this.#clients = problem === undefined ? text : before;
    if (this.#clients !== before) this.#replace(path, this.#clients);
    if (problem === undefined) return [];
    const remedy = "name a PEM file with the certificates of those who sign (setting l7_client_authorities)";
    return [{ file: "client authorities", problem, remedy }];
  }

  #refusals(identities: readonly Identity[]): FileProblem[] {
    return identities.flatMap(({ file, pem, certificate }) => {
      const said = this.#trial.refusal(pem);
      if (said === undefined) return [];
      const reason = /key too small|ca md too weak|unable to load SSL certificate/.test(said)
        ? ""
        : `: ${said.slice(0, 200)}`;
      const problem = `HAProxy doesn't take the certificate (${certificate.algorithm})${reason}`;
      return [{ file, problem, remedy: "have it made anew, with an RSA key of 2048 bits or more, or an ECDSA key" }];
    });
  }

  /** What files held before, as far as it was good: it stays if what they hold now isn't. */
  #former({ identities, problems }: Identities): Identity[] {
    const changed = identities.filter(({ file, pem }) => this.#read(this.#pathFor(file)) !== pem);
    const files = new Set([...changed, ...problems].map(({ file }) => file));
    return [...files].flatMap((file) => {
      const text = this.#read(this.#pathFor(file));
      return text === undefined ? [] : identitiesOf(new Map([[file, { text }]])).identities;
    });
  }

  #write(shelved: ReadonlyMap<string, Shelved>, lines: readonly string[]): void {
    const { files, folder, isUsed } = this.#options;
    for (const [path, { text }] of shelved) this.#replace(path, text);
    this.#replace(this.list, `${lines.join("\n")}\n`);
    this.#shelved = shelved;
    this.#lines = lines;
    for (const name of files.list(folder)) {
      const path = `${folder}/${name}`;
      if (path === this.list || name === CLIENTS || shelved.has(path) || isUsed(path)) continue;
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

  /** One name for each file, of letters that need no quotes. HAProxy takes other endings for parts of a certificate. */
  #pathFor(file: string): string {
    const plain = file.replace(/[^\w.-]/gu, (sign) => (sign === "/" ? ":" : `:${sign.codePointAt(0)?.toString(16)}:`));
    return `${this.#options.folder}/${plain.endsWith(".pem") ? plain : `${plain}:.pem`}`;
  }
}

/** Such a certificate, whose chain no command has room for, reaches a process only when it starts. */
export function isTooLong(path: string, text: string): boolean {
  return path.length + partsOf(text).chain.length > MAX_COMMAND;
}

function fingerprintOf(pem: string): string {
  const [first] = pemBlocks(pem);
  return first === undefined ? "" : readCertificate(first).fingerprint;
}
