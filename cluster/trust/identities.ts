import { LIMIT } from "../../facts/limit.ts";
import type { Clock } from "../../lib/clock.ts";
import { dcosNodeId, isDcosNodeId } from "../allocation/dcos-id.ts";
import type { ClusterDefinition } from "../definition/definition.ts";
import { identityKind, type Pin } from "../definition/kinds/identity.ts";
import type { Keyring } from "./keyring.ts";
import { type Rotation, subjectOf, union } from "./rotation.ts";

/** How long this node reports that a peer has rejected it. A rejected node retries within this time. */
const REJECTION_MS = 180_000;

/** `mismatch`: another key is pinned. `unknown`: the node has neither a valid pin nor the current secret. */
export const VERDICTS = ["trusted", "removed", "mismatch", "unknown"] as const;
export type Verdict = (typeof VERDICTS)[number];

/** The result of a handshake with a peer. */
export interface PeerCredentials {
  readonly node: string;
  readonly publicKey: string;
  /** Fingerprints of this node's secrets that the peer has proved to have. */
  readonly secrets: readonly string[];
  /** The remote address of the connection. */
  readonly host?: string;
}

export interface IdentitiesOptions {
  readonly publicKey: string;
  readonly definition: ClusterDefinition;
  readonly keyring: Keyring;
  readonly clock: Clock;
  /** Returns a node's name and gossip endpoint, or empty strings if they are unknown. */
  readonly describe: (node: string) => Pick<Pin, "name" | "address">;
  /** Returns the fingerprint of the primary secret in a node's last node fact. */
  readonly lastSecretOf: (node: string) => string | undefined;
}

/** Pins identity keys and decides which nodes to trust. */
export class Identities {
  readonly #options: IdentitiesOptions;
  #rejection: { readonly verdict: Verdict; readonly until: number } | undefined;
  #index: { readonly rotation: Rotation; readonly removed: Set<string>; readonly retained: Set<string> } | undefined;

  constructor(options: IdentitiesOptions) {
    this.#options = options;
  }

  /**
   * Decides whether to exchange requests with a peer. Pins the key of a new peer that has the current secret. The ID of
   * a DC/OS host is derived from its address, so a new host at that address also counts as a new peer, even if
   * its predecessor was removed.
   */
  admit({ node, publicKey, secrets, host }: PeerCredentials): Verdict {
    const { definition, keyring } = this.#options;
    const verdict = this.check(node, publicKey);
    if (verdict === "trusted" && secrets.length === 0 && this.missedManualChange(node)) return "unknown";
    const isSuccessor =
      verdict === "mismatch" && host !== undefined && node === dcosNodeId(host) && node !== definition.self;
    if (verdict !== "unknown" && !isSuccessor) return verdict;
    const record = definition.get(identityKind, node);
    // A revocation can arrive before its rotation.
    const exposed = [...keyring.rotation.exposed, ...(record?.state === "revoked" ? record.exposed : [])];
    const admittedWith = secrets.find((secret) => !exposed.includes(secret));
    if (admittedWith === undefined) return verdict;
    if (isSuccessor) this.replace(node, publicKey, admittedWith);
    else definition.put(identityKind, node, { ...(this.pin(node) ?? this.#createPin(node, publicKey)), admittedWith });
    return "trusted";
  }

  /**
   * Returns true if an operator has replaced the last secret that a node is known to have. A pin lets a node catch up
   * with automatic rotations only, so that changing the secret file on the other hosts locks a host out.
   */
  missedManualChange(node: string): boolean {
    const { keyring, lastSecretOf } = this.#options;
    const known = [this.pin(node)?.admittedWith, lastSecretOf(node)];
    return !known.some((secret) => secret !== undefined && keyring.descendsFrom(secret));
  }

  /** Records in this node's pin that the node has followed a manual change of the secret, if `isConfirmed` agrees. */
  renewOwnPin(isConfirmed: (secret: string) => boolean): void {
    const { definition, keyring } = this.#options;
    const pin = this.ownPin();
    if (pin === undefined || keyring.descendsFrom(pin.admittedWith) || this.ownVerdict() !== "trusted") return;
    const admittedWith = keyring.fingerprint(keyring.primary);
    if (isConfirmed(admittedWith)) definition.put(identityKind, definition.self, { ...pin, admittedWith });
  }

  /** Checks a node's pin, and compares the pin with `publicKey` if that is given. */
  check(node: string, publicKey?: string): Verdict {
    const record = this.#options.definition.get(identityKind, node);
    const { rotation, removed, retained } = this.#indexRotation();
    const subject = subjectOf(node, publicKey ?? this.#recordedPin(node)?.publicKey);
    if (removed.has(subject)) return "removed";
    if (record === undefined) return "unknown";
    if (record.state === "revoked")
      return record.pin === undefined || subject === this.subject(node) ? "removed" : "mismatch";
    if (publicKey !== undefined && publicKey !== record.publicKey) return "mismatch";
    // Distrust a pin that was made with a secret that a removed host knows, unless the node was trusted at the time of
    // the removal. A node that missed the removal may have pinned the removed host again, under a new ID.
    return rotation.exposed.includes(record.admittedWith) && !retained.has(subject) ? "unknown" : "trusted";
  }

  /** Returns the name under which a rotation lists the recorded host of a node. */
  subject(node: string): string {
    return subjectOf(node, this.#recordedPin(node)?.publicKey);
  }

  pin(node: string): Pin | undefined {
    const record = this.#options.definition.get(identityKind, node);
    return record?.state === "pinned" ? record : undefined;
  }

  ownPin(): Pin | undefined {
    return this.pin(this.#options.definition.self);
  }

  /** Returns the IDs of the recorded nodes that have this verdict. */
  list(verdict: Verdict): string[] {
    return [...this.#options.definition.list(identityKind).keys()].filter((node) => this.check(node) === verdict);
  }

  /** Pins this node's own key, and keeps the name and address in the pin current. */
  pinSelf(): void {
    const { definition, keyring, publicKey, describe } = this.#options;
    const node = definition.self;
    this.admit({ node, publicKey, secrets: [keyring.fingerprint(keyring.primary)] });
    const pin = this.pin(node);
    if (pin?.publicKey === publicKey) definition.put(identityKind, node, { ...pin, ...describe(node) });
  }

  /** Pins a key, replacing any earlier pin. An operator's approval counts as proof of the newest secret. */
  replace(node: string, publicKey: string, admittedWith?: string): void {
    const { definition, keyring } = this.#options;
    const earlier = this.pin(node);
    definition.put(identityKind, node, {
      ...(earlier ?? this.#createPin(node, publicKey)),
      publicKey,
      replacements: (this.#recordedPin(node)?.replacements ?? 0) + 1,
      admittedWith: admittedWith ?? keyring.fingerprint(keyring.newest),
    });
  }

  revoke(node: string): void {
    const { definition, keyring, describe } = this.#options;
    const record = definition.get(identityKind, node);
    if (record?.state === "revoked") return;
    // A removed node never receives the rotation that lists its secrets as exposed. Its record can replace the original
    // revocation on other nodes, so it must list these secrets too.
    const ownSecrets = node === definition.self ? keyring.fingerprints() : [];
    const { publicKey = "", replacements = 0 } = this.#recordedPin(node) ?? {};
    const pin = { publicKey: node === definition.self ? this.#options.publicKey : publicKey, replacements };
    definition.put(identityKind, node, {
      state: "revoked",
      ...(isDcosNodeId(node) && { pin }),
      name: record?.name || describe(node).name,
      exposed: union(keyring.rotation.exposed, ownSecrets).slice(-LIMIT.secrets),
    });
  }

  /** Records a trusted peer's verdict on this node. `generation` is the peer's latest rotation. */
  recordVerdict(verdict: Verdict, generation: number): void {
    const { definition, keyring, clock } = this.#options;
    if (verdict === "removed") this.revoke(definition.self);
    // Ignore `unknown` unless the peer has a later rotation. A peer that has been absent does not know the nodes that
    // joined in the meantime.
    if (verdict === "unknown" && generation <= keyring.rotation.generation) return;
    this.#rejection = verdict === "trusted" ? undefined : { verdict, until: clock.monotonic() + REJECTION_MS };
  }

  /** Returns the cluster's verdict on this node, as far as this node knows. */
  ownVerdict(): Verdict {
    const { definition, publicKey, clock } = this.#options;
    const verdict = this.check(definition.self, publicKey);
    if (verdict === "removed" || verdict === "mismatch") return verdict;
    const rejection = this.#rejection;
    return rejection !== undefined && clock.monotonic() < rejection.until ? rejection.verdict : "trusted";
  }

  /** Call when this node's pin changes, because earlier rejections were based on the previous pin. */
  clearRejection(): void {
    this.#rejection = undefined;
  }

  /** Returns the current or the revoked pin. */
  #recordedPin(node: string): Pick<Pin, "publicKey" | "replacements"> | undefined {
    const record = this.#options.definition.get(identityKind, node);
    return record?.state === "revoked" ? record.pin : record;
  }

  #createPin(node: string, publicKey: string): Omit<Pin, "admittedWith"> {
    const { clock, describe } = this.#options;
    return { state: "pinned", publicKey, pinnedAt: clock.now(), replacements: 0, ...describe(node) };
  }

  #indexRotation() {
    const { rotation } = this.#options.keyring;
    if (this.#index?.rotation !== rotation) {
      this.#index = { rotation, removed: new Set(rotation.removed), retained: new Set(rotation.retained) };
    }
    return this.#index;
  }
}
