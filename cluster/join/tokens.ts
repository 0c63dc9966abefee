import * as v from "valibot";
import type { ClusterKey } from "../../gossip/key.ts";
import { asNetError, NetError } from "../../lib/error.ts";
import type { Files } from "../../lib/storage/files.ts";
import { StateFile } from "../../lib/storage/state-file.ts";
import { deriveTokenKey, newToken } from "./token.ts";

/** Stored metadata for a token, without the token itself. Times are RFC 3339 in UTC. */
export interface TokenRecord {
  /** Eight hexadecimal digits that identify the token without revealing it. */
  readonly id: string;
  readonly created: string;
  readonly expires: string;
  /** Remaining uses. Unlimited if absent. */
  readonly left?: number;
  /** Names of the hosts that joined with this token. */
  readonly joined: readonly string[];
  readonly revoked?: string;
  /** Set if the user supplied the token. The record is kept, so that a repeated `init` cannot revive the token. */
  readonly chosen?: boolean;
  /**
   * Identifies the joins that consumed a use. A host that was interrupted can repeat its join without consuming another
   * use.
   */
  readonly receipts?: readonly string[];
  /** The derived key in hexadecimal. Erased once the token can admit no host. */
  readonly key?: string;
}

type TokenFile = { readonly version: number; readonly tokens: readonly TokenRecord[] };

/** The reason for rejecting a token. */
export type TokenProblem = "unknown" | "expired" | "revoked" | "used";

const VERSION = 1;
const MAX_TOKENS = 100;
const MAX_NAMES = 100;
const MAX_RECEIPTS = 32;
/** HOST_NAME_MAX on Linux. Names come from the client and are truncated to bound the file size. */
const MAX_NAME = 64;
/** Records are kept this long after expiry, so that a rejection can give the exact reason. */
const RETENTION_MS = 7 * 86_400_000;
const LOCK_WAIT_MS = 5000;

/** Unknown fields are preserved when the file is rewritten. */
const tokenRecord = v.looseObject({
  id: v.string(),
  created: v.string(),
  expires: v.pipe(
    v.string(),
    v.check((text) => Number.isFinite(Date.parse(text)), "expected a timestamp"),
  ),
  left: v.exactOptional(v.pipe(v.number(), v.integer(), v.minValue(0))),
  joined: v.array(v.string()),
  revoked: v.exactOptional(v.string()),
  chosen: v.exactOptional(v.boolean()),
  receipts: v.exactOptional(v.array(v.string())),
  key: v.exactOptional(v.pipe(v.string(), v.regex(/^[0-9a-f]{64}$/, "expected 64 hexadecimal digits"))),
});
const tokenFile = v.object({ version: v.literal(VERSION), tokens: v.array(tokenRecord) });
const FORMAT = { schema: tokenFile, maxBytes: 1 << 20, mode: 0o600, layout: "indented" } as const;

/** This node's join tokens. CLI commands write the token file, and the agent rereads it for each request. */
export class JoinTokens {
  readonly #files: Files;
  readonly #directory: string;
  readonly #file: StateFile<TokenFile>;
  readonly #now: () => number;

  /** `now` returns Unix time in milliseconds. */
  constructor(files: Files, stateDir: string, now: () => number) {
    this.#files = files;
    this.#directory = stateDir;
    this.#file = new StateFile<TokenFile>(files, `${stateDir}/join-tokens.json`, FORMAT);
    this.#now = now;
  }

  /**
   * Creates a token that is valid for `lifetimeMs` and, optionally, a limited number of `uses`. The token is returned
   * but never stored. Throws a NetError `exhausted` if too many tokens are valid.
   */
  create(lifetimeMs: number, uses: number | undefined, randomBytes: (count: number) => Uint8Array) {
    return this.#add(newToken(randomBytes), lifetimeMs, uses, {});
  }

  /** Adds or renews a token that the user chose. Throws a NetError `permission` if the token was revoked. */
  register(token: string, lifetimeMs: number, uses: number | undefined) {
    return this.#add(token, lifetimeMs, uses, { chosen: true });
  }

  /** Returns the record of a token, whether or not the token is still valid. */
  get(token: string): TokenRecord | undefined {
    const tokenId = deriveTokenKey(token).fingerprint.toHex();
    return this.list().find(({ id }) => id === tokenId);
  }

  #add(token: string, lifetimeMs: number, uses: number | undefined, origin: Pick<TokenRecord, "chosen">) {
    return this.#updateRecords((records) => {
      const previous = this.get(token);
      if (previous?.revoked !== undefined) {
        const remedy = "generate another token: dcos-net token generate";
        throw new NetError("permission", { tried: "register the token", reason: "the token was revoked", remedy });
      }
      if (records.filter((record) => this.problemOf(record) === undefined).length >= MAX_TOKENS) {
        throw new NetError("exhausted", {
          tried: "create a token",
          reason: `this node already has ${MAX_TOKENS} valid tokens`,
          remedy: "revoke the unneeded tokens with `dcos-net token revoke`",
        });
      }
      const now = this.#now();
      const key = deriveTokenKey(token);
      const record: TokenRecord = {
        id: key.fingerprint.toHex(),
        created: new Date(now).toISOString(),
        expires: new Date(now + lifetimeMs).toISOString(),
        ...(uses === undefined ? {} : { left: uses }),
        ...origin,
        joined: previous?.joined ?? [],
        key: key.material.toHex(),
      };
      return { records: [...records.filter(({ id }) => id !== record.id), record], result: { token, record } };
    });
  }

  /** Returns valid and recently invalidated tokens, oldest first. */
  list(): readonly TokenRecord[] {
    return this.#file.read(`remove the file, then create new tokens: rm ${this.#file.path}`)?.tokens ?? [];
  }

  /** Revokes one token, or all tokens if `id` is undefined. Returns the IDs of the newly revoked tokens. */
  revoke(id: string | undefined): readonly string[] {
    return this.#updateRecords((records) => {
      const revoked = new Date(this.#now()).toISOString();
      const selected = records.filter(
        (record) => (id ?? record.id) === record.id && (this.#needsKey(record) || isRenewable(record)),
      );
      const changed = records.map((record) => (selected.includes(record) ? { ...record, revoked } : record));
      return { records: changed, result: selected.map((record) => record.id) };
    });
  }

  /** Revokes all tokens, and resolves once a power failure can no longer bring them back. */
  async revokeAllDurably(): Promise<void> {
    if (this.#files.stat(this.#file.path) === undefined) return;
    try {
      this.revoke(undefined);
      await this.#files.flush(this.#file.path);
    } catch (error) {
      if (asNetError(error).code !== "invalid") throw error;
      // A damaged file must not delay the removal of a node.
      this.#files.remove(this.#file.path);
    }
    await this.#files.flush(this.#directory);
  }

  /** Returns the key for a token fingerprint, or the reason why the token is invalid. */
  find(fingerprint: Uint8Array): ClusterKey | TokenProblem {
    const record = this.list().find(({ id }) => id === fingerprint.toHex());
    if (record === undefined) return "unknown";
    // An expired token loses its key, and must stay expired if the clock is set back.
    if (record.key === undefined) return this.problemOf(record) ?? "expired";
    const problem = this.#needsKey(record) ? undefined : this.problemOf(record);
    return problem ?? { fingerprint, material: Uint8Array.fromHex(record.key) };
  }

  /** Returns the reason why a token cannot admit the join that `receipt` identifies, if any. */
  check(fingerprint: Uint8Array, receipt?: string): TokenProblem | undefined {
    const record = this.list().find(({ id }) => id === fingerprint.toHex());
    if (record === undefined) return "unknown";
    return hasReceipt(record, receipt) && this.#needsKey(record) ? undefined : this.problemOf(record);
  }

  /** Records a join. If the token has become invalid since the handshake, returns the reason instead. */
  use(fingerprint: Uint8Array, host: string, receipt?: string): TokenProblem | undefined {
    return this.#updateRecords<TokenProblem | undefined>((records) => {
      const used = records.find(({ id }) => id === fingerprint.toHex());
      const result = this.check(fingerprint, receipt);
      const changed = records.map((record) => {
        if (record !== used || result !== undefined || hasReceipt(record, receipt)) return record;
        const receipts = [...(record.receipts ?? []), ...(receipt === undefined ? [] : [receipt])].slice(-MAX_RECEIPTS);
        const left = record.left === undefined ? {} : { left: record.left - 1, receipts };
        return { ...record, ...left, joined: [...record.joined, host.slice(0, MAX_NAME)].slice(-MAX_NAMES) };
      });
      return { records: changed, result };
    });
  }

  /** Returns the reason why a token is invalid, or undefined if it is valid. */
  problemOf({ expires, left, revoked }: TokenRecord): TokenProblem | undefined {
    if (revoked !== undefined) return "revoked";
    if (left === 0) return "used";
    return this.#now() >= Date.parse(expires) ? "expired" : undefined;
  }

  /** Returns true if the token can admit a new host or repeat an interrupted join. */
  #needsKey(record: TokenRecord): boolean {
    const problem = this.problemOf(record);
    const canRepeat = (record.receipts?.length ?? 0) > 0 && this.#now() < Date.parse(record.expires);
    return problem === undefined || (problem === "used" && canRepeat);
  }

  #updateRecords<T>(change: (records: readonly TokenRecord[]) => { records: readonly TokenRecord[]; result: T }): T {
    this.#files.makeDirectory(this.#directory, 0o700);
    const lock = this.#files.lock(`${this.#file.path}.lock`, LOCK_WAIT_MS);
    try {
      const { records, result } = change(this.list());
      const retained = records.filter(
        ({ expires, chosen }) => chosen === true || this.#now() < Date.parse(expires) + RETENTION_MS,
      );
      const tokens = retained.map(({ key, ...record }) =>
        key === undefined || !this.#needsKey(record) ? record : { ...record, key },
      );
      this.#file.write({ version: VERSION, tokens });
      return result;
    } finally {
      lock.release();
    }
  }
}

function isRenewable({ chosen, revoked }: TokenRecord): boolean {
  return chosen === true && revoked === undefined;
}

function hasReceipt({ receipts = [] }: TokenRecord, receipt: string | undefined): boolean {
  return receipt !== undefined && receipts.includes(receipt);
}
