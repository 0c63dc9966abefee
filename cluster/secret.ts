import { statSync } from "node:fs";
import { type ClusterKey, deriveClusterKey, type KeyRing } from "../gossip/key.ts";
import { NetError } from "../lib/error.ts";
import type { Files } from "../lib/files.ts";

/** Maximum size of a secret file in bytes. */
const MAX_SECRET = 4096;
/** Permission bits of group and others. */
const GROUP_AND_OTHER_BITS = 0o077;

export interface SecretFiles {
  readonly secret: string;
  /** Path of a second secret, accepted for as long as the file exists. Empty if unused. */
  readonly former: string;
  /** The cluster identity. Empty if unused. */
  readonly identity: string;
}

/**
 * Loads the cluster keys. Throws a NetError: `not-found` if the file is missing, `permission` if other users can access
 * it, or `invalid` if the secret is too short. Errors never include the secret.
 */
export function readKeys(files: Files, { secret, former, identity }: SecretFiles): KeyRing {
  const others = former === "" || files.stat(former) === undefined ? [] : [readKey(files, former, identity)];
  return { primary: readKey(files, secret, identity), others };
}

function readKey(files: Files, path: string, identity: string): ClusterKey {
  return deriveClusterKey(readSecret(files, path), identity === "" ? undefined : identity);
}

/** Reads a secret file. See {@link readKeys} for errors. */
export function readSecret(files: Files, path: string): Uint8Array {
  const tried = `read the cluster secret ${path}`;
  const bytes = files.read(path, MAX_SECRET);
  if (bytes === undefined) {
    const remedy = `create a secret and copy it to all nodes: (umask 077; head -c 32 /dev/urandom | base64 > ${path})`;
    throw new NetError("not-found", { tried, said: "the file does not exist", remedy });
  }
  const mode = statSync(path).mode & 0o777;
  if ((mode & GROUP_AND_OTHER_BITS) !== 0) {
    const said = `the file is accessible to other users (mode ${mode.toString(8).padStart(4, "0")})`;
    throw new NetError("permission", { tried, said, remedy: `chmod 600 ${path}` });
  }
  return trimTrailingWhitespace(bytes);
}

/** Strips trailing whitespace. Editors and `echo` add a newline that other copies of the secret may lack. */
function trimTrailingWhitespace(bytes: Uint8Array): Uint8Array {
  let end = bytes.length;
  while (end > 0 && " \t\r\n".includes(String.fromCharCode(bytes[end - 1] ?? 0))) end -= 1;
  return bytes.subarray(0, end);
}
