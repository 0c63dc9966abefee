import { NetError } from "../../lib/error.ts";
import type { Log } from "../../lib/log.ts";
import type { SendCommand } from "../control.ts";
import { parsePemBlocks, splitPem } from "./pem.ts";
import { type CertificateStore, isTooLong, type StoredCertificate } from "./store.ts";

/** The number of certificates to query per request. */
const QUERY_BATCH_SIZE = 50;

/** Matches HAProxy's success responses. */
const SUCCESS_PATTERN = /^(?:Success!|New empty|Transaction (?:created|updated)|Entry .* deleted)/m;

export interface ProcessOptions {
  readonly certificateStore: CertificateStore;
  readonly socket: string;
  readonly sendCommand: SendCommand;
  readonly log: Log;
}

/** Synchronizes a running HAProxy with the certificate store (HAProxy Management Guide 2.6, section 9.3). */
export class ProcessCertificates {
  readonly #options: ProcessOptions;
  /**
   * The certificates loaded in HAProxy, keyed by path. Each value is the PEM text if known, or else a summary.
   * Undefined until HAProxy has been queried.
   */
  #loadedCertificates: Map<string, string> | undefined;
  /** The store contents that were last applied. */
  #applied: ReadonlyMap<string, StoredCertificate> | undefined;

  constructor(options: ProcessOptions) {
    this.#options = options;
  }

  /** Discards the cached state after a new worker starts. */
  reset(): void {
    this.#loadedCertificates = undefined;
  }

  /** Applies the store's contents to HAProxy. */
  async sync(): Promise<void> {
    const { certificateStore } = this.#options;
    if (this.#loadedCertificates !== undefined && this.#applied === certificateStore.stored) return;
    const { stored, lines } = certificateStore;
    this.#loadedCertificates ??= await this.#readLoaded();
    const known = this.#loadedCertificates;
    const loaded = await this.#readCrtList();
    // If HAProxy has not loaded the crt-list, no frontend uses it.
    const desired = loaded === undefined ? [] : lines;
    const listedPaths = new Set(desired.map(parseEntryPath));
    for (const [path, { text, fingerprint }] of stored) {
      const current = known.get(path);
      if (current === text || (current === undefined && !listedPaths.has(path))) continue;
      // The chain can change while the certificate stays the same. The other two blocks are the certificate and key.
      if (current === summarize(fingerprint, parsePemBlocks(text).length - 2)) continue;
      if (!isTooLong(path, text)) await this.#replace(path, text, known);
    }
    await this.#syncCrtList(
      desired.filter((line) => known.has(parseEntryPath(line))),
      loaded ?? new Map(),
    );
    for (const path of known.keys()) {
      // HAProxy rejects the deletion while a frontend still uses the certificate.
      if (!stored.has(path) && (await this.#send(`del ssl cert ${path}`)).includes("deleted")) known.delete(path);
    }
    this.#applied = stored;
  }

  /** Adds new entries before removing old entries, so that every hostname always has a certificate. */
  async #syncCrtList(desired: readonly string[], loaded: ReadonlyMap<string, string>): Promise<void> {
    const { list } = this.#options.certificateStore;
    for (const line of desired) if (!loaded.has(line)) await this.#runCommand(`add ssl crt-list ${list} <<\n${line}\n`);
    const all = new Set(desired);
    for (const [line, reference] of loaded) {
      // HAProxy reads everything after the first colon as the line number. The store requests a reload instead.
      if (!all.has(line) && !parseEntryPath(line).includes(":"))
        await this.#runCommand(`del ssl crt-list ${list} ${reference}`);
    }
  }

  /** Logs a rejected certificate instead of throwing, so that the other certificates are still updated. */
  async #replace(path: string, text: string, known: Map<string, string>): Promise<void> {
    const { log } = this.#options;
    const file = path.slice(path.lastIndexOf("/") + 1);
    const isNew = !known.has(path);
    const { chain, key } = splitPem(text);
    // Send the chain and the key separately to leave room for long chains.
    const commands = [
      `set ssl cert ${path} <<\n${chain}`,
      `set ssl cert ${path}.key <<\n${key}`,
      `commit ssl cert ${path}`,
    ];
    for (const command of isNew ? [`new ssl cert ${path}`, ...commands] : commands) {
      const response = await this.#send(command);
      if (SUCCESS_PATTERN.test(response)) continue;
      log.error("certificate refused by the running balancer", { file, problem: response.trim().slice(0, 300) });
      await this.#send(`abort ssl cert ${path}`);
      if (isNew) await this.#send(`del ssl cert ${path}`);
      return;
    }
    known.set(path, text);
    log.info("certificate taken", { file });
  }

  async #readLoaded(): Promise<Map<string, string>> {
    const { certificateStore } = this.#options;
    const directory = certificateStore.list.slice(0, certificateStore.list.lastIndexOf("/") + 1);
    const paths = (await this.#send("show ssl cert")).split("\n").filter((line) => line.startsWith(directory));
    const known = new Map(paths.map((path) => [path, ""]));
    for (let index = 0; index < paths.length; index += QUERY_BATCH_SIZE) {
      const batch = paths.slice(index, index + QUERY_BATCH_SIZE).map((path) => `show ssl cert ${path}`);
      const response = await this.#send(batch.join(";"));
      for (const details of response.split(/^Filename: /m).slice(1)) {
        const fingerprint = /^SHA1 FingerPrint: (\w+)$/m.exec(details)?.[1] ?? "";
        const chainLength = details.match(/^Chain Subject: /gm)?.length ?? 0;
        known.set(details.slice(0, details.indexOf("\n")), summarize(fingerprint, chainLength));
      }
    }
    return known;
  }

  /**
   * Maps each loaded crt-list entry to the `path:line` reference that deletes it. Returns undefined if HAProxy has not
   * loaded the list.
   */
  async #readCrtList(): Promise<Map<string, string> | undefined> {
    const response = await this.#send(`show ssl crt-list -n ${this.#options.certificateStore.list}`);
    if (!response.startsWith("# ")) return undefined;
    return new Map(
      [...response.matchAll(/^(\/.*):(\d+) (.*)$/gm)].map(([, path, number, names]) => {
        return [`${path} ${names}`, `${path}:${number}`] as const;
      }),
    );
  }

  async #runCommand(command: string): Promise<void> {
    const response = await this.#send(command);
    if (SUCCESS_PATTERN.test(response)) return;
    const [tried = ""] = command.split("\n");
    throw new NetError("unavailable", {
      tried,
      reason: response.trim().slice(0, 300) || "HAProxy returned an empty response",
    });
  }

  #send(command: string): Promise<string> {
    return this.#options.sendCommand(this.#options.socket, command);
  }
}

/** Describes a certificate by the properties that HAProxy reports. */
function summarize(fingerprint: string, chainLength: number): string {
  return `${fingerprint} ${chainLength}`;
}

/** Returns the certificate path of a crt-list entry. */
function parseEntryPath(line: string): string {
  return line.slice(0, line.indexOf(" "));
}
