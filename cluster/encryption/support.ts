import type { NodeBody } from "../../facts/fact.ts";

/** A node lists this feature in its node fact, and a host in its join request, if it can encrypt the tunnel. */
export const ENCRYPTION_FEATURE = "encryption";

/** Announced by nodes whose load balancers reach other nodes' own addresses through the tunnel under `required`. */
export const TUNNELED_BACKENDS_FEATURE = "tunneled-backends";

export function supportsEncryption({ features }: NodeBody): boolean {
  return features?.includes(ENCRYPTION_FEATURE) === true;
}

/** Returns the encryption entry for a node's feature list. The DC/OS mode shares its tunnel with DC/OS. */
export function listEncryptionFeatures({ migration_mode }: { readonly migration_mode: string }): string[] {
  return migration_mode === "dcos" ? [] : [ENCRYPTION_FEATURE, TUNNELED_BACKENDS_FEATURE];
}
