import { readFileSync } from "node:fs";
import { watchDirectory } from "../../inventory/adapters/watch-directory.ts";
import { messageOf, NetError, tryOr } from "../../lib/error.ts";
import { createCheckInterval } from "../../lib/scheduling/check-interval.ts";
import { type Controller, startController } from "../../lib/scheduling/controller.ts";
import { ProblemRegistry } from "../../lib/scheduling/problems.ts";
import type { Services } from "../../lib/services.ts";
import { ACME_PREFIX } from "../tls/choice.ts";
import type { FileProblem } from "../tls/identities.ts";
import { CertificateStore } from "../tls/store.ts";
import { CertificateReader, fileSignature, readContent, scanDirectory } from "./certificate-files.ts";
import { checkConfigFile } from "./haproxy.ts";

/** Files written within this interval are loaded together. */
const DEBOUNCE_MS = 50;
/** Minimum time between directory scans. Slow scans lengthen the interval. */
const POLL_INTERVAL_MS = 500;
const SCAN_INTERVAL_FACTOR = 50;
const MAX_WATCHES = 1000;
/** Certificates are rechecked periodically, because expiry warnings start without any file changing. */
const RECHECK_INTERVAL_MS = 600_000;

export interface CertificateOptions extends Pick<Services, "files" | "log" | "clock"> {
  /** The directory of operator-supplied certificates. */
  readonly directory: string;
  /** The directory of ACME certificates. Undefined if ACME is disabled. */
  readonly acmeDirectory: string | undefined;
  /** The CA file for client certificates, or an empty string. */
  readonly clientAuthorities: string;
  /** The load balancers' state directory, such as `/var/lib/dcos-net/l7`. */
  readonly stateDir: string;
  readonly spareDirectory?: string;
  readonly haproxy: string;
  /** Called when the load balancers must update their certificates. */
  readonly onChange: () => void;
}

/** A certificate directory. Its file names are reported with `prefix` prepended. */
interface CertificateSource {
  readonly directory: string;
  readonly prefix: string;
  readonly reader: CertificateReader;
}

/** Watches the certificate directories and keeps the certificate store up to date. */
export class RunningCertificates {
  readonly certificateStore: CertificateStore;
  readonly #options: CertificateOptions;
  readonly #sources: readonly CertificateSource[];
  readonly #controller: Controller;
  /** Functions that cancel the watches, keyed by directory. */
  readonly #watched = new Map<string, () => void>();
  readonly #poller: Controller;
  #signature: string | undefined;
  #checkedAt = 0;
  #isReady = false;
  #failure: FileProblem | undefined;
  #scanProblems: readonly FileProblem[] = [];
  /**
   * The problems that have been logged. A problem is logged only once a scan finds the files unchanged, because a
   * partly written file looks invalid.
   */
  readonly #loggedProblems = new ProblemRegistry<FileProblem>(({ file, problem }) => `${file} ${problem}`);

  constructor(options: CertificateOptions) {
    const { clock, files, stateDir, haproxy, log, directory, acmeDirectory } = options;
    this.#options = options;
    const sources = [
      { directory, prefix: "" },
      ...(acmeDirectory === undefined ? [] : [{ directory: acmeDirectory, prefix: ACME_PREFIX }]),
    ];
    this.#sources = sources.map((source) => ({ ...source, reader: new CertificateReader(source.directory) }));
    this.certificateStore = new CertificateStore({
      directory: `${stateDir}/certificates`,
      spareDirectory: options.spareDirectory,
      files,
      clock,
      check: (file) => checkConfigFile(haproxy, file),
      isUsed: (path) =>
        files
          .list(stateDir)
          .some((pool) => tryOr(() => readFileSync(`${stateDir}/${pool}/haproxy.cfg`, "utf8"), "").includes(path)),
    });
    this.#controller = startController(clock, {
      name: "certificates",
      run: () => this.#load(),
      pace: RECHECK_INTERVAL_MS,
      minGapMs: DEBOUNCE_MS,
      backoff: { first: 1000, max: 10_000 },
      onFailure: (error) => {
        // Do not log the same error on every retry.
        if (messageOf(error) !== this.#failure?.problem) {
          log.error("certificates not taken", { problem: messageOf(error) });
        }
        const remedy = (error instanceof NetError && error.remedy) || "see the agent's log";
        this.#failure = { file: directory, problem: messageOf(error), remedy };
      },
    });
    const intervalAfter = createCheckInterval(POLL_INTERVAL_MS, SCAN_INTERVAL_FACTOR);
    let intervalMs = POLL_INTERVAL_MS;
    this.#poller = startController(clock, {
      name: "certificate-files",
      run: () => {
        const startedAt = clock.monotonic();
        this.#poll();
        intervalMs = intervalAfter(clock.monotonic() - startedAt);
      },
      pace: () => intervalMs,
    });
  }

  /** True once the store has a certificate to serve. */
  get isReady(): boolean {
    return this.#isReady;
  }

  /** The error that keeps the store from becoming ready, and thus every load balancer from starting. */
  get startProblem(): string | undefined {
    return this.#isReady ? undefined : this.#failure?.problem;
  }

  problems(): readonly FileProblem[] {
    return [...(this.#failure === undefined ? [] : [this.#failure]), ...this.#listFileProblems()];
  }

  #listFileProblems(): FileProblem[] {
    return [...this.#scanProblems, ...this.certificateStore.problems];
  }

  /** Returns true if an operator-supplied certificate covers the hostname for at least another day. */
  hasOwn(name: string): boolean {
    return this.certificateStore.hasOwn(name);
  }

  async stop(): Promise<void> {
    this.#poller.cancel();
    for (const unwatch of this.#watched.values()) unwatch();
    await this.#controller.stop();
  }

  /** Polls for changes that inotify misses, such as a modified symlink target or a newly created directory. */
  #poll(): void {
    // The reconciler repeats a failed scan, and reports its error.
    const signature = tryOr(() => this.#scan().signature, undefined);
    const now = this.#options.clock.now();
    const isDue = now >= this.certificateStore.nextChange || Math.abs(now - this.#checkedAt) > RECHECK_INTERVAL_MS;
    if (signature !== this.#signature || isDue) this.#controller.request();
    else this.#logProblems();
  }

  #scan() {
    const { clientAuthorities: clientCaFile } = this.#options;
    const scans = this.#sources.map((source) => ({
      ...source,
      found: scanDirectory(source.directory),
    }));
    const signatures = scans.map(({ found }) => [...found.signatures, JSON.stringify(found.problems)].join("\n"));
    return {
      scans,
      signature: [...signatures, clientCaFile === "" ? "" : fileSignature(clientCaFile)].join("\n\n"),
    };
  }

  async #load(): Promise<void> {
    const { clock, clientAuthorities: clientCaFile, onChange } = this.#options;
    const { scans, signature } = this.#scan();
    this.#watch(scans.flatMap(({ found }) => found.directories));
    const contents = scans.flatMap(({ prefix, reader, found }) =>
      [...reader.read(found)].map(([path, content]) => [`${prefix}${path}`, content] as const),
    );
    await this.certificateStore.update(new Map(contents), clientCaFile === "" ? undefined : readContent(clientCaFile));
    this.#scanProblems = scans.flatMap(({ found }) => found.problems);
    this.#signature = signature;
    this.#checkedAt = clock.now();
    this.#isReady = true;
    if (this.certificateStore.saveError === undefined) this.#failure = undefined;
    onChange();
    // The loop reports the error and retries.
    if (this.certificateStore.saveError !== undefined) throw this.certificateStore.saveError;
  }

  #watch(directories: readonly string[]): void {
    for (const [directory, unwatch] of this.#watched) {
      if (directories.includes(directory)) continue;
      unwatch();
      this.#watched.delete(directory);
    }
    for (const directory of directories.slice(0, MAX_WATCHES)) {
      if (this.#watched.has(directory)) continue;
      try {
        this.#watched.set(
          directory,
          watchDirectory(directory, () => this.#controller.request()),
        );
      } catch {
        // The directory does not exist yet, or the inotify limit is reached. Polling covers both cases.
      }
    }
  }

  #logProblems(): void {
    for (const { file, problem, remedy, isNotice } of this.#loggedProblems.replace(this.#listFileProblems()).added) {
      if (isNotice === true) this.#options.log.info("certificate file skipped", { file, problem, remedy });
      else this.#options.log.warn("certificate with a problem", { file, problem, remedy });
    }
  }
}
