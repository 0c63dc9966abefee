import * as v from "valibot";
import type { NodeKeys } from "../../facts/kinds/node.ts";
import { NetError } from "../../lib/error.ts";
import type { Services } from "../../lib/services.ts";
import { defineMethod, type Rpc } from "../rpc/rpc.ts";
import type { Identities } from "./identities.ts";
import type { Keyring } from "./keyring.ts";
import {
  excludesAll,
  isNewer,
  type Rotation,
  type RotationVersion,
  rotationSchema,
  secretSchema,
  union,
  versionSchema,
} from "./rotation.ts";

/** If other nodes already encrypt with the new secret, this node's live peers get this long to fetch it. */
const CATCH_UP_GRACE_MS = 2000;
/** Expected number of requests per pass to each node that has the new secret. */
const FETCHES_PER_HOLDER = 16;

const FETCH_SECRET = defineMethod({
  name: "secret.fetch",
  request: versionSchema,
  response: v.object({
    /** Present if the responder's rotation is newer than the caller's. */
    offer: v.optional(v.object({ rotation: rotationSchema, secret: secretSchema })),
    /** Fingerprint of the responder's primary secret. */
    primary: v.string(),
  }),
  timeoutMs: 5000,
});

/** A live peer. `keys` is undefined until its node fact arrives. */
export interface LivePeer {
  readonly id: string;
  readonly keys: NodeKeys | undefined;
}

export interface RotatorOptions extends Pick<Services, "log" | "clock" | "random"> {
  readonly keyring: Keyring;
  readonly identities: Identities;
  readonly rpc: Rpc;
  /** Must be cryptographically secure. */
  readonly randomBytes: (count: number) => Uint8Array;
  readonly livePeers: () => readonly LivePeer[];
  /** Returns the newest rotation that any node advertises. Must be cheap. */
  readonly newestRotation: () => RotationVersion;
  /** True once the list of live peers is complete. */
  readonly isSettled: () => boolean;
  /** Revokes this node's join tokens, which a removed host may still have. */
  readonly revokeTokens: () => Promise<void>;
  /** Called after the keyring changes. */
  readonly onChange: () => void;
}

/**
 * Rotates the cluster secret without a coordinator. Each node advertises its secrets' fingerprints, and:
 * 1. fetches and accepts the secret of a newer rotation,
 * 2. encrypts with that secret once all live nodes accept it,
 * 3. drops the earlier secrets once all live nodes encrypt with the new secret.
 */
export class SecretRotator {
  readonly #options: RotatorOptions;
  #queue: Promise<unknown> = Promise.resolve();
  /** Monotonic time after which this node encrypts with the new secret (step 2) without waiting for its peers. */
  #activateAt = Number.POSITIVE_INFINITY;
  #isStopped = false;

  constructor(options: RotatorOptions) {
    this.#options = options;
    const { rpc, keyring, identities } = options;
    rpc.handle(FETCH_SECRET, (version, caller) => {
      // The caller may have been removed since its handshake.
      if (identities.check(caller) !== "trusted") {
        throw new NetError("permission", {
          tried: "fetch the cluster secret",
          reason: `node ${caller} is not trusted`,
        });
      }
      const { rotation, newest: secret, primary } = keyring;
      return {
        primary: keyring.fingerprint(primary),
        ...(isNewer(rotation, version) && { offer: { rotation, secret } }),
      };
    });
  }

  /** Starts a rotation, unless one is in progress. */
  rotate(): Promise<void> {
    const { keyring } = this.#options;
    return this.#serialize(async () => {
      if (!keyring.isRotating) await this.#generate(keyring.rotation, []);
    });
  }

  /** Starts a rotation that withholds the secret from these subjects, unless the latest rotation already does. */
  exclude(subjects: readonly string[]): Promise<void> {
    const { keyring } = this.#options;
    return this.#serialize(async () => {
      if (!excludesAll(keyring.rotation, subjects)) await this.#generate(keyring.rotation, subjects);
    });
  }

  reload(): Promise<void> {
    return this.#serialize(async () => {
      this.#options.keyring.reload();
      this.#options.onChange();
    });
  }

  /** Returns the live peers that have a newer rotation. */
  peersAhead(): string[] {
    const { rotation } = this.#options.keyring;
    if (!isNewer(this.#options.newestRotation(), rotation)) return [];
    return this.#options.livePeers().flatMap(({ id, keys }) => {
      return keys !== undefined && isNewer(keys.rotation, rotation) && this.#participates(id) ? [id] : [];
    });
  }

  /** Returns the live peers that hold up the next step. */
  peersBehind(): string[] {
    const { keyring, livePeers } = this.#options;
    if (!keyring.isRotating) return [];
    const newest = keyring.fingerprint(keyring.newest);
    const isActive = keyring.primary === keyring.newest;
    return livePeers().flatMap(({ id, keys }) => {
      const isReady = isActive ? keys?.primary === newest : keys?.accepted.includes(newest);
      return isReady || !this.#participates(id) ? [] : [id];
    });
  }

  /** Takes the steps that are currently possible. */
  async advance(): Promise<void> {
    const { keyring, clock, log, random, livePeers, isSettled, onChange } = this.#options;
    await this.#serialize(async () => {
      if (!keyring.isRotating) return;
      const isReady = isSettled() && this.peersBehind().length === 0;
      if (keyring.primary !== keyring.newest) {
        if (!isReady && clock.monotonic() < this.#activateAt) return;
        await keyring.activate();
      } else {
        if (!isReady) return;
        await keyring.retire();
        log.info("cluster secret rotated", { fingerprint: keyring.fingerprint(keyring.primary) });
      }
      onChange();
    });
    const holders = this.peersAhead();
    const holder = holders[Math.floor(random() * holders.length)];
    if (holder === undefined || random() * livePeers().length > holders.length * FETCHES_PER_HOLDER) return;
    await this.fetchFrom(holder);
  }

  /** Fetches a node's secret if that node has a newer rotation. */
  async fetchFrom(node: string): Promise<void> {
    const { rpc, keyring, identities, clock, livePeers } = this.#options;
    const { generation, id } = keyring.rotation;
    const { offer, primary } = await rpc.call(node, FETCH_SECRET, { generation, id });
    await this.#serialize(async () => {
      if (identities.check(node) !== "trusted") return;
      if (offer !== undefined && isNewer(offer.rotation, keyring.rotation))
        await this.#adopt(offer.rotation, offer.secret);
      if (primary !== keyring.fingerprint(keyring.newest)) return;
      // The other nodes may have dropped this node's primary secret, in which case this node cannot receive their
      // progress through gossip. Limit the wait for them.
      const graceMs = livePeers().length === 0 ? 0 : CATCH_UP_GRACE_MS;
      this.#activateAt = Math.min(this.#activateAt, clock.monotonic() + graceMs);
    });
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#queue;
  }

  /**
   * Returns true if the rotation must wait for this node. A rotation that removes a node waits only for trusted nodes,
   * so that the removed host cannot delay it under a new ID.
   */
  #participates(node: string): boolean {
    const { identities, keyring } = this.#options;
    const verdict = identities.check(node);
    if (verdict !== "unknown") return verdict === "trusted";
    return !keyring.fingerprints().some((fingerprint) => keyring.rotation.exposed.includes(fingerprint));
  }

  #adopt(offered: Rotation, secret: string): Promise<void> {
    const { keyring } = this.#options;
    const { removed } = keyring.rotation;
    if (excludesAll(offered, removed)) return this.#install(offered, secret);
    // The offered rotation was concurrent with a removal, so the removed node may have its secret.
    return this.#generate({ ...offered, retired: [...offered.retired, keyring.fingerprint(secret)] }, removed);
  }

  /** Installs a random secret that supersedes `base` and is also withheld from `excluded`. */
  #generate(base: Rotation, excluded: readonly string[]): Promise<void> {
    const { keyring, identities, randomBytes } = this.#options;
    // The secret itself is base64 text, like a secret from `init`, so that the secret file stays printable.
    const secret = btoa(randomBytes(32).toBase64());
    const retired = union(base.retired, keyring.rotation.retired, keyring.fingerprints());
    const withdrawn = union(base.withdrawn ?? [], keyring.withdrawn());
    const next = { ...base, generation: base.generation + 1, id: keyring.fingerprint(secret), retired, withdrawn };
    if (excluded.length === 0) return this.#install(next, secret);
    const removed = union(base.removed, excluded);
    const retainedByBase = new Set(base.retained);
    const retained = identities.list("trusted").flatMap((node) => {
      const subject = identities.subject(node);
      const isVoid = base.exposed.includes(identities.pin(node)?.admittedWith ?? "") && !retainedByBase.has(subject);
      return isVoid || removed.includes(subject) ? [] : subject;
    });
    return this.#install({ ...next, removed, exposed: retired, retained }, secret);
  }

  async #install(rotation: Rotation, secret: string): Promise<void> {
    const { keyring, identities, revokeTokens, log, onChange } = this.#options;
    // Revoke this node's join tokens only if it joined before the removal. Having the new secret does not prove that
    // the node joined later, because it may have received the secret as a file, so also check which secret admitted it.
    const predatesRemoval =
      secret !== keyring.newest || rotation.exposed.includes(identities.ownPin()?.admittedWith ?? "");
    if (predatesRemoval && !excludesAll(keyring.rotation, rotation.removed)) await revokeTokens();
    await keyring.install(rotation, secret);
    this.#activateAt = Number.POSITIVE_INFINITY;
    log.info("cluster secret installed", { generation: rotation.generation, fingerprint: keyring.fingerprint(secret) });
    onChange();
  }

  #serialize(change: () => Promise<void>): Promise<void> {
    const result = this.#queue.then(() => {
      if (!this.#isStopped) return change();
      throw new NetError("unavailable", { tried: "change the cluster secret", reason: "the agent is stopping" });
    });
    this.#queue = result.catch(() => {});
    return result;
  }
}
