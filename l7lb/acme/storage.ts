import * as v from "valibot";
import { replaceDurably } from "../../lib/storage/durable.ts";
import type { Files } from "../../lib/storage/files.ts";
import { StateFile } from "../../lib/storage/state-file.ts";
import { findCertificateFor } from "../tls/identities.ts";
import { encodeKeyPem, newKey } from "../tls/make.ts";
import type { AcmeOptions, SavedOrder } from "./client.ts";
import { isHostname } from "./names.ts";
import { computeRenewalTime } from "./plan.ts";

/** The subdirectory for certificates from the previous CA. Each is served until the current CA has replaced it. */
const PREVIOUS = "previous";
/** A hostname may be unused briefly, such as during a deployment. */
const UNUSED_GRACE_MS = 86_400_000;

const savedOrder = v.object({
  url: v.string(),
  finalize: v.string(),
  key: v.string(),
  renews: v.string(),
  savedAt: v.number(),
});

const historyEntry = v.object({
  /** Identifies the current certificate. Empty if there is none. */
  fingerprint: v.string(),
  generation: v.pipe(v.number(), v.safeInteger(), v.minValue(0)),
  /** The IDs of the other nodes that have had the current key. */
  holders: v.array(v.string()),
  /** Earlier certificates with their keys, which a revocation needs. */
  replaced: v.array(v.object({ fingerprint: v.string(), until: v.number(), pem: v.string() })),
});
export type HistoryEntry = v.InferOutput<typeof historyEntry>;

/** Stores the account keys, saved orders and certificates of one ACME directory. */
export class AcmeStorage {
  /** The directory of issued certificates. They have the same file format as operator-supplied certificates. */
  readonly certificates: string;
  readonly #files: Files;
  readonly #directory: string;
  /** The time at which each stored certificate was first found unused, keyed by path. */
  #unusedSince: ReadonlyMap<string, number> = new Map();

  /** `root` holds one subdirectory for each ACME directory URL. `now` is Unix time in milliseconds. */
  constructor(files: Files, root: string, url: string, now: number) {
    this.#files = files;
    // The first URL on a host gets the host's name.
    const host = new URL(url).host.replace(/[^\w.-]/g, "_");
    const name = (this.#readText(`${root}/${host}/url`) || url) === url ? host : `${host}_${digest(url)}`;
    this.#directory = `${root}/${name}`;
    this.certificates = `${this.#directory}/certificates`;
    const last = this.#readText(`${root}/last-server`);
    const isNew = files.stat(this.#directory) === undefined;
    files.makeDirectory(this.certificates, 0o700);
    if (this.#readText(`${this.#directory}/url`) !== url) files.replace(`${this.#directory}/url`, url, 0o600);
    if (last === name) return;
    const others = files.list(root).filter((each) => each !== name && (last === undefined ? isNew : each === last));
    for (const other of others) this.#carryOver(`${root}/${other}`, now);
    files.replace(`${root}/last-server`, name, 0o600);
  }

  read(name: string): string | undefined {
    return this.#readText(`${this.certificates}/${name}.pem`);
  }

  /** Stores a certificate with its key, and removes the files that it supersedes. */
  async write(name: string, pem: string): Promise<void> {
    await replaceDurably(this.#files, `${this.certificates}/${name}.pem`, pem);
    this.#files.remove(`${this.certificates}/${PREVIOUS}/${name}.pem`);
    this.orders.remove(name);
  }

  remove(name: string): void {
    this.#files.remove(`${this.certificates}/${name}.pem`);
    this.orders.remove(name);
  }

  historyFile(name: string): StateFile<HistoryEntry> {
    return new StateFile(this.#files, `${this.#directory}/history/${name}.json`, { schema: historyEntry });
  }

  removeHistory(name: string): void {
    this.#files.remove(this.historyFile(name).path);
  }

  /** Lists the hostnames that have a certificate or a history. */
  listNames(): string[] {
    const current = this.#list(this.certificates).map(({ name }) => name);
    const histories = this.#files
      .list(`${this.#directory}/history`)
      .flatMap((file) => /^(.*)\.json$/.exec(file)?.[1] ?? []);
    return [...new Set([...current, ...histories])].filter(isHostname);
  }

  readonly orders: AcmeOptions["orders"] = {
    read: (name) => this.#orderFile(name).readOr(() => undefined),
    write: (name, order) => this.#orderFile(name).writeDurably(order),
    remove: (name) => void this.#files.remove(this.#orderFile(name).path),
  };

  /**
   * Loads or creates the account key, which never leaves this node. A CA binds an account only when it creates the
   * account, so each external key ID has its own account key.
   */
  async loadAccountKey(externalKeyId: string): Promise<string> {
    const path = `${this.#directory}/account${externalKeyId === "" ? "" : `-${digest(externalKeyId)}`}.pem`;
    const existing = this.#readText(path);
    if (existing) return existing;
    const generated = encodeKeyPem(newKey().privateKey);
    await replaceDurably(this.#files, path, generated);
    return generated;
  }

  /** Removes certificates that are due for renewal but no longer needed, which would otherwise expire in use. */
  removeUnused(needed: ReadonlySet<string>, now: number): string[] {
    const unused = this.#list(this.certificates).filter(({ name }) => !needed.has(name));
    this.#unusedSince = new Map(unused.map(({ path }) => [path, this.#unusedSince.get(path) ?? now]));
    return unused.flatMap(({ name, path }) => {
      const certificate = findCertificateFor(name, this.#readText(path));
      if (certificate === undefined || now < computeRenewalTime(certificate)) return [];
      if (now < certificate.until && now - (this.#unusedSince.get(path) ?? now) < UNUSED_GRACE_MS) return [];
      this.#files.remove(path);
      this.orders.remove(name);
      return [name];
    });
  }

  #carryOver(from: string, now: number): void {
    if (this.#files.stat(from)?.type !== "directory") return;
    const isValid = (name: string, pem: string | undefined): boolean =>
      (findCertificateFor(name, pem)?.until ?? 0) > now;
    for (const { name, path } of this.#list(`${from}/certificates`)) {
      const pem = this.#readText(path) ?? "";
      if (!isValid(name, pem) || isValid(name, this.read(name))) continue;
      this.#files.makeDirectory(`${this.certificates}/${PREVIOUS}`, 0o700);
      this.#files.replace(`${this.certificates}/${PREVIOUS}/${name}.pem`, pem, 0o600);
    }
  }

  /** Lists the certificates from the previous CA first. */
  #list(certificates: string): { readonly name: string; readonly path: string }[] {
    return [`${certificates}/${PREVIOUS}`, certificates].flatMap((directory) =>
      this.#files
        .list(directory)
        .filter((file) => file.endsWith(".pem"))
        .map((file) => ({ name: file.slice(0, -".pem".length), path: `${directory}/${file}` })),
    );
  }

  #orderFile(name: string): StateFile<SavedOrder> {
    return new StateFile(this.#files, `${this.#directory}/orders/${name}`, { schema: savedOrder });
  }

  #readText(path: string): string | undefined {
    const bytes = this.#files.read(path);
    return bytes && new TextDecoder().decode(bytes);
  }
}

/** Returns a short, stable hash. */
export function digest(text: string): string {
  return new Bun.CryptoHasher("sha256").update(text).digest("hex").slice(0, 16);
}
