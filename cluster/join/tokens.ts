import * as v from "valibot";
import type { ClusterKey } from "../../gossip/key.ts";
import { NetError } from "../../lib/error.ts";
import type { Files } from "../../lib/files.ts";
import { validateJson } from "../../lib/schema.ts";
import { keyOfToken, newToken } from "./token.ts";

/** A token as this node keeps it, without the token. Times are RFC 3339, UTC. */
export interface TokenRecord {
  /** Eight hexadecimal digits that tell tokens apart, and tell nothing of them. */
  readonly id: string;
  readonly created: string;
  readonly expires: string;
  /** Hosts that may still join with it; absent: any number. */
  readonly left?: number;
  /** Names of the hosts that have joined with it. */
  readonly joined: readonly string[];
  readonly revoked?: string;
  /** The key made of the token, hexadecimal; gone once it is of no use. */
  readonly key?: string;
}

/** Why a token isn't taken. */
export type TokenProblem = "unknown" | "expired" | "revoked" | "used";

const VERSION = 1;
const MAX_FILE = 1 << 20;
const MAX_TOKENS = 100;
const MAX_NAMES = 100;
/** Linux gives hosts no longer ones (HOST_NAME_MAX); whoever joins may say anything, and the file has a bound. */
const MAX_NAME = 64;
/** Time for which it is remembered what became of a token, so that its user can be told. */
const REMEMBERED_MS = 7 * 86_400_000;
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
  key: v.exactOptional(v.pipe(v.string(), v.regex(/^[0-9a-f]{64}$/, "expected 64 hexadecimal digits"))),
});
const tokenFile = v.object({ version: v.literal(VERSION), tokens: v.array(tokenRecord) });

/** The tokens of this node, in a file that commands write and the agent reads at each use. */
export class JoinTokens {
  readonly #files: Files;
  readonly #path: string;
  readonly #now: () => number;

  /** `now`: wall clock, milliseconds since 1970. */
  constructor(files: Files, stateDir: string, now: () => number) {
    this.#files = files;
    this.#path = `${stateDir}/join-tokens.json`;
    this.#now = now;
  }

  /** Makes a token that works for `lifeMs`, and for `uses` hosts if that is given. Its text is returned and kept
   *  nowhere. Throws a NetError `exhausted` when there are too many. */
  create(lifeMs: number, uses: number | undefined, randomBytes: (count: number) => Uint8Array) {
    return this.#change((records) => {
      if (records.filter((record) => this.problemOf(record) === undefined).length >= MAX_TOKENS) {
        throw new NetError("exhausted", {
          tried: "make a token",
          said: `there are ${MAX_TOKENS} that work`,
          remedy: "revoke those that aren't needed: dcos-net token revoke --all",
        });
      }
      const now = this.#now();
      const token = newToken(randomBytes);
      const key = keyOfToken(token);
      const record: TokenRecord = {
        id: key.fingerprint.toHex(),
        created: new Date(now).toISOString(),
        expires: new Date(now + lifeMs).toISOString(),
        ...(uses === undefined ? {} : { left: uses }),
        joined: [],
        key: key.material.toHex(),
      };
      return { records: [...records.filter(({ id }) => id !== record.id), record], result: { token, record } };
    });
  }

  /** Every token that works, and what became of others lately; the newest last. */
  list(): readonly TokenRecord[] {
    const bytes = this.#files.read(this.#path, MAX_FILE);
    if (bytes === undefined) return [];
    const remedy = `remove it, and make new tokens: rm ${this.#path}`;
    const invalid = (said: string): NetError => new NetError("invalid", { tried: `read ${this.#path}`, said, remedy });
    return validateJson(tokenFile, bytes, invalid).tokens;
  }

  /** Makes tokens useless, all without `id`; returns the ids of those that worked until now. */
  revoke(id: string | undefined): readonly string[] {
    return this.#change((records) => {
      const revoked = new Date(this.#now()).toISOString();
      const meant = records.filter((record) => (id ?? record.id) === record.id && this.problemOf(record) === undefined);
      const changed = records.map((record) => (meant.includes(record) ? { ...record, revoked } : record));
      return { records: changed, result: meant.map((record) => record.id) };
    });
  }

  /** The key of the token with this fingerprint, or why there is none. */
  find(fingerprint: Uint8Array): ClusterKey | TokenProblem {
    const record = this.list().find(({ id }) => id === fingerprint.toHex());
    if (record === undefined) return "unknown";
    // An expired token loses its key, and must stay expired if the clock is set back.
    if (record.key === undefined) return this.problemOf(record) ?? "expired";
    return this.problemOf(record) ?? { fingerprint, material: Uint8Array.fromHex(record.key) };
  }

  /** Notes that a host joins with a token; why it may not when that has changed meanwhile. */
  use(fingerprint: Uint8Array, host: string): TokenProblem | undefined {
    return this.#change<TokenProblem | undefined>((records) => {
      const used = records.find(({ id }) => id === fingerprint.toHex());
      const result = used === undefined ? "unknown" : this.problemOf(used);
      const changed = records.map((record) => {
        if (record !== used || result !== undefined) return record;
        const left = record.left === undefined ? {} : { left: record.left - 1 };
        return { ...record, ...left, joined: [...record.joined, host.slice(0, MAX_NAME)].slice(-MAX_NAMES) };
      });
      return { records: changed, result };
    });
  }

  /** Why a token doesn't work; undefined when it does. */
  problemOf({ expires, left, revoked }: TokenRecord): TokenProblem | undefined {
    if (revoked !== undefined) return "revoked";
    if (left === 0) return "used";
    return this.#now() >= Date.parse(expires) ? "expired" : undefined;
  }

  #change<T>(change: (records: readonly TokenRecord[]) => { records: readonly TokenRecord[]; result: T }): T {
    this.#files.makeDirectory(this.#path.slice(0, this.#path.lastIndexOf("/")), 0o700);
    const lock = this.#files.lock(`${this.#path}.lock`, LOCK_WAIT_MS);
    try {
      const { records, result } = change(this.list());
      const kept = records.filter(({ expires }) => this.#now() < Date.parse(expires) + REMEMBERED_MS);
      const tokens = kept.map(({ key, ...record }) =>
        key === undefined || this.problemOf(record) !== undefined ? record : { ...record, key },
      );
      this.#files.replace(this.#path, `${JSON.stringify({ version: VERSION, tokens }, null, 2)}\n`, 0o600);
      return result;
    } finally {
      lock.release();
    }
  }
}
