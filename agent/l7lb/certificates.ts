import { readFileSync } from "node:fs";
import { watchDirectory } from "../../facts/sources/file-watch.ts";
import { FROM_ACME } from "../../l7lb/tls/choice.ts";
import type { FileProblem } from "../../l7lb/tls/identities.ts";
import { Shelf } from "../../l7lb/tls/shelf.ts";
import { type Cancel, systemClock } from "../../lib/clock.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import type { Files } from "../../lib/files.ts";
import type { Log } from "../../lib/log.ts";
import { type Loop, startLoop } from "../../lib/loop.ts";
import { CertificateReader, contentOf, lookAt, signOf } from "./certificate-files.ts";
import { refusalOf } from "./haproxy.ts";

/** Files written within this interval are loaded together. */
const GATHER_MS = 50;
/** Minimum time between directory scans. Slow scans lengthen the interval. */
const POLL_INTERVAL_MS = 500;
const GAP_PER_LOOK = 50;
const MAX_WATCHES = 1000;
/** Certificates are rechecked periodically, because they expire without any file changing. */
const JUDGE_MS = 600_000;
const DAY_MS = 86_400_000;

export interface CertificateOptions {
  /** The directory of operator-supplied certificates. */
  readonly folder: string;
  /** The directory of ACME certificates. Undefined if ACME is disabled. */
  readonly acmeFolder: string | undefined;
  /** The CA file for client certificates, or an empty string. */
  readonly clientAuthorities: string;
  /** The load balancers' state directory, such as `/var/lib/dcos-net/l7`. */
  readonly stateDir: string;
  readonly haproxy: string;
  readonly files: Files;
  readonly log: Log;
  /** Called when the load balancers must update their certificates. */
  readonly onChange: () => void;
}

/** A certificate directory. Its file names are reported with `prefix` prepended. */
interface Place {
  readonly folder: string;
  readonly prefix: string;
  readonly reader: CertificateReader;
}

/** Watches the certificate directories and keeps the certificate store up to date. */
export class RunningCertificates {
  readonly shelf: Shelf;
  readonly #options: CertificateOptions;
  readonly #places: readonly Place[];
  readonly #loop: Loop;
  /** Functions that cancel the watches, keyed by directory. */
  readonly #watched = new Map<string, () => void>();
  #cancel: Cancel;
  #signature: string | undefined;
  #judgedAt = 0;
  #isReady = false;
  #failure: FileProblem | undefined;
  /** The problems already logged. Logging waits for a stable scan, because a partly written file looks invalid. */
  #named: readonly string[] = [];
  /** The hostnames of operator-supplied certificates, cached for one version of the store's reports. */
  #own: { readonly of: unknown; readonly names: ReadonlySet<string> } = { of: undefined, names: new Set() };

  constructor(options: CertificateOptions) {
    const { files, stateDir, haproxy, log, folder, acmeFolder } = options;
    this.#options = options;
    const places = [
      { folder, prefix: "" },
      ...(acmeFolder === undefined ? [] : [{ folder: acmeFolder, prefix: FROM_ACME }]),
    ];
    this.#places = places.map((place) => ({ ...place, reader: new CertificateReader(place.folder) }));
    this.shelf = new Shelf({
      folder: `${stateDir}/certificates`,
      files,
      clock: systemClock,
      check: (file) => refusalOf(haproxy, file),
      isUsed: (path) => files.list(stateDir).some((pool) => textOf(`${stateDir}/${pool}/haproxy.cfg`).includes(path)),
    });
    this.#loop = startLoop({
      run: () => this.#take(),
      clock: systemClock,
      random: Math.random,
      minGapMs: GATHER_MS,
      maxGapMs: JUDGE_MS,
      firstRetryMs: 1000,
      maxRetryMs: 30_000,
      onFailure: (error) => {
        // Do not log the same error on every retry.
        if (messageOf(error) !== this.#failure?.problem) {
          log.error("certificates not taken", { problem: messageOf(error) });
        }
        const remedy = (error instanceof NetError && error.remedy) || "see the agent's log";
        this.#failure = { file: folder, problem: messageOf(error), remedy };
      },
    });
    this.#cancel = systemClock.schedule(POLL_INTERVAL_MS, () => this.#look());
  }

  /** True once the store has a certificate to serve. */
  get isReady(): boolean {
    return this.#isReady;
  }

  problems(): readonly FileProblem[] {
    return [...(this.#failure === undefined ? [] : [this.#failure]), ...this.shelf.problems];
  }

  /** Returns true if an operator-supplied certificate covers the hostname for at least another day. */
  hasOwn(name: string): boolean {
    const { reports } = this.shelf;
    if (this.#own.of !== reports) {
      const soon = systemClock.now() + DAY_MS;
      const good = reports.filter(({ file, until }) => !file.startsWith(FROM_ACME) && until > soon);
      this.#own = { of: reports, names: new Set(good.flatMap(({ names }) => names)) };
    }
    return this.#own.names.has(name) || this.#own.names.has(name.replace(/^[^.]*/, "*"));
  }

  async stop(): Promise<void> {
    this.#cancel();
    for (const end of this.#watched.values()) end();
    await this.#loop.stop();
  }

  /** Polls for changes that watches miss: symlink targets and newly created directories. */
  #look(): void {
    const startedAt = systemClock.monotonic();
    const { signature } = this.#seen();
    if (signature !== this.#signature || systemClock.now() - this.#judgedAt > JUDGE_MS) this.#loop.request();
    else this.#nameProblems();
    const tookMs = systemClock.monotonic() - startedAt;
    this.#cancel = systemClock.schedule(Math.max(POLL_INTERVAL_MS, GAP_PER_LOOK * tookMs), () => this.#look());
  }

  #seen() {
    const { clientAuthorities: clients } = this.#options;
    const looks = this.#places.map((place) => ({ ...place, found: lookAt(place.folder) }));
    const signs = looks.map(({ found }) => [...found.signs].join("\n"));
    return { looks, signature: [...signs, clients === "" ? "" : signOf(clients)].join("\n\n") };
  }

  async #take(): Promise<void> {
    const { clientAuthorities: clients, onChange } = this.#options;
    const { looks, signature } = this.#seen();
    this.#watch(looks.flatMap(({ found }) => found.folders));
    const contents = looks.flatMap(({ prefix, reader, found }) =>
      [...reader.read(found)].map(([path, content]) => [`${prefix}${path}`, content] as const),
    );
    await this.shelf.take(new Map(contents), clients === "" ? undefined : contentOf(clients));
    this.#signature = signature;
    this.#judgedAt = systemClock.now();
    this.#isReady = true;
    this.#failure = undefined;
    onChange();
  }

  #watch(folders: readonly string[]): void {
    for (const [folder, end] of this.#watched) {
      if (folders.includes(folder)) continue;
      end();
      this.#watched.delete(folder);
    }
    for (const folder of folders.slice(0, MAX_WATCHES)) {
      if (this.#watched.has(folder)) continue;
      try {
        this.#watched.set(
          folder,
          watchDirectory(folder, () => this.#loop.request()),
        );
      } catch {
        // The directory does not exist yet, or the inotify limit is reached. Polling covers both cases.
      }
    }
  }

  #nameProblems(): void {
    const { problems } = this.shelf;
    const texts = problems.map(({ file, problem }) => `${file} ${problem}`);
    for (const [index, { file, problem, remedy }] of problems.entries()) {
      if (this.#named.includes(texts[index] ?? "")) continue;
      this.#options.log.warn("certificate with a problem", { file, problem, remedy });
    }
    this.#named = texts;
  }
}

function textOf(path: string): string {
  try {
    return readFileSync(path, "utf8");
  } catch {
    return "";
  }
}
