import * as v from "valibot";
import type { RecordKind } from "../record.ts";

const text = v.pipe(v.string(), v.maxLength(256));

/** An Ed25519 public key in hexadecimal. */
export const publicKeySchema = v.pipe(v.string(), v.regex(/^[0-9a-f]{64}$/, "expected 64 hexadecimal digits"));

const pinned = v.object({
  state: v.literal("pinned"),
  publicKey: publicKeySchema,
  /**
   * Unix time in milliseconds. The time decides the winner if two disconnected nodes pinned different keys for the same
   * node ID.
   */
  pinnedAt: v.number(),
  /** Number of times that the key was replaced. */
  replacements: v.number(),
  /** Fingerprint of the cluster secret that admitted the node. */
  admittedWith: text,
  /** The name and gossip endpoint are stored here because gossip forgets a node after three days. */
  name: text,
  address: text,
});

const revoked = v.object({
  state: v.literal("revoked"),
  name: text,
  /** Fingerprints of the last secrets that the node may have. */
  exposed: v.array(text),
  /**
   * Limits the revocation to one pin. Set for a DC/OS host, whose ID passes to the next host at its address.
   * `publicKey` is empty if no key was pinned.
   */
  pin: v.exactOptional(v.object({ publicKey: text, replacements: v.number() })),
});

export type Pin = v.InferOutput<typeof pinned>;
export type IdentityRecord = Pin | v.InferOutput<typeof revoked>;

/**
 * Binds a node ID (the record key) to an identity key. This binding is called a pin. The earliest pin wins unless an
 * operator or a new DC/OS host replaces it. A revocation is permanent, but a new DC/OS host supersedes the
 * revocation of its predecessor's pin.
 */
export const identityKind: RecordKind<IdentityRecord> = {
  name: "identity",
  schema: v.variant("state", [pinned, revoked]),
  rank(record) {
    if (record.state === "pinned") return [0, record.replacements, -record.pinnedAt];
    return record.pin === undefined ? [1] : [0, record.pin.replacements, 1];
  },
};
