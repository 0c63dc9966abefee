import type { Files } from "../../lib/storage/files.ts";

// A cluster can be older than passphrases, and have a secret that happens to start with their prefix. Stretching that
// secret would change the key, so its hash is listed in the state directory until the secret is rotated.

export function literalSecretsPath(stateDir: string): string {
  return `${stateDir}/literal-secrets`;
}

export function formatLiteralSecrets(secrets: readonly Uint8Array[]): string {
  return secrets.map((secret) => `${Bun.SHA256.hash(secret, "hex")}\n`).join("");
}

export function isLiteralSecret(files: Files, stateDir: string, secret: Uint8Array): boolean {
  return new TextDecoder().decode(files.read(literalSecretsPath(stateDir))).includes(formatLiteralSecrets([secret]));
}
