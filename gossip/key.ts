import { hkdfSync, scryptSync } from "node:crypto";
import { NetError } from "../lib/error.ts";
import { equalBytes } from "../lib/formats/bytes.ts";

/** The key shared by all nodes in a cluster. */
export interface ClusterKey {
  /** Identifies the key in packet headers without revealing it. */
  readonly fingerprint: Uint8Array;
  /** 32 bytes from which session and stream keys are derived. */
  readonly material: Uint8Array;
}

/**
 * A node encrypts with the primary key and decrypts with any key. To rotate keys without packet loss, add the new key
 * on all nodes, make it primary everywhere, then remove the old key.
 */
export interface KeyRing {
  readonly primary: ClusterKey;
  readonly others: readonly ClusterKey[];
}

export const FINGERPRINT_BYTES = 4;
const MIN_SECRET = 16;
/** The length of 128 random bits in base64. */
const MIN_RANDOM_SECRET = 22;
/** Marks a passphrase. */
const PASSPHRASE_PREFIX = new TextEncoder().encode("scrypt:");
/** Protocol input. These parameters use 32 MiB of memory. */
const SCRYPT = { N: 2 ** 15, r: 8, p: 3, maxmem: 64 * 1024 * 1024 };

/**
 * Derives the cluster key from the secret and the optional cluster identity (HKDF-SHA-256, RFC 5869). A different or
 * missing identity produces a different key. Throws a NetError `invalid` if the secret is shorter than 16 bytes.
 * If `isLiteral` is true, the passphrase prefix is an ordinary part of the secret.
 */
export function deriveClusterKey(secret: Uint8Array, identity: string | undefined, isLiteral = false): ClusterKey {
  const isStretched = !isLiteral && isPassphrase(secret);
  const length = secret.length - (isStretched ? PASSPHRASE_PREFIX.length : 0);
  if (length < MIN_SECRET) {
    throw new NetError("invalid", {
      tried: "derive the cluster key",
      reason: `the secret has ${length} bytes; the minimum is ${MIN_SECRET}`,
      remedy: "generate a secret with: head -c 32 /dev/urandom | base64",
    });
  }
  // Protocol input: changing these labels changes the keys and breaks compatibility with other nodes.
  const info = identity === undefined ? "cluster without identity" : `cluster identity ${identity}`;
  const input = isStretched ? scryptSync(secret, `dcos-net passphrase 1 ${info}`, 32, SCRYPT) : secret;
  const bytes = derive(input, new Uint8Array(0), info, 32 + FINGERPRINT_BYTES);
  return { material: bytes.subarray(0, 32), fingerprint: bytes.subarray(32) };
}

/** Returns true if the secret is too short to be random text. */
export function isGuessable(secret: Uint8Array): boolean {
  return secret.length < MIN_RANDOM_SECRET;
}

export function isPassphrase(secret: Uint8Array): boolean {
  return equalBytes(secret.subarray(0, PASSPHRASE_PREFIX.length), PASSPHRASE_PREFIX);
}

/** Derives a subkey for one purpose. */
export function derive(material: Uint8Array, salt: Uint8Array, purpose: string, length = 32): Uint8Array {
  // Protocol input: the prefix and every `purpose` are pinned by test/golden/crypto-vectors.json.
  return hkdf(material, salt, `dcos-net gossip 1 ${purpose}`, length);
}

/** HKDF with SHA-256 (RFC 5869). */
export function hkdf(material: Uint8Array, salt: Uint8Array, info: Uint8Array | string, length: number): Uint8Array {
  return new Uint8Array(hkdfSync("sha256", material, salt, info, length));
}

/** Finds a key in the ring by fingerprint. */
export function findKey(ring: KeyRing, fingerprint: Uint8Array): ClusterKey | undefined {
  return [ring.primary, ...ring.others].find((key) => equalBytes(key.fingerprint, fingerprint));
}
