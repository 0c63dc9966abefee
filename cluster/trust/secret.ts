import { realpathSync, statSync } from "node:fs";
import { NetError } from "../../lib/error.ts";
import type { Log } from "../../lib/log.ts";
import { replaceDurably } from "../../lib/storage/durable.ts";
import type { Files } from "../../lib/storage/files.ts";
import type { MemberSettings } from "../settings.ts";
import { Keyring, type SecretFiles } from "./keyring.ts";

/** Maximum size of a secret file in bytes. */
const MAX_SECRET = 4096;
/** Permission bits of group and others. */
const GROUP_AND_OTHER_BITS = 0o077;

type SecretSettings = Pick<
  MemberSettings,
  "cluster_secret_file" | "old_cluster_secret_file" | "cluster_identity" | "state_dir"
>;

/**
 * Loads the cluster secrets without changing any file. Throws the errors of {@link readSecret}, or a NetError `invalid`
 * if a secret is too short. The paths in `config` are read again on each reload.
 */
export function openKeyring(config: SecretSettings, files: Files, log: Log): Keyring {
  const secretFiles: SecretFiles = {
    read() {
      const { cluster_secret_file: primary, old_cluster_secret_file: secondary } = config;
      const hasSecondary = secondary !== "" && files.stat(secondary) !== undefined;
      return {
        primary: readSecret(files, primary).toBase64(),
        secondary: hasSecondary ? readSecret(files, secondary).toBase64() : undefined,
      };
    },
    writePrimary(secret) {
      const content = Buffer.concat([Uint8Array.fromBase64(secret), Buffer.from("\n")]);
      return replaceDurably(files, realpathSync(config.cluster_secret_file), content);
    },
  };
  return new Keyring({
    files,
    stateDir: config.state_dir,
    secretFiles,
    clusterIdentity: config.cluster_identity,
    log,
  });
}

/**
 * Reads a secret file. Throws a NetError: `not-found` if the file is missing, or `permission` if other users can access
 * the file. Errors never include the secret.
 */
export function readSecret(files: Files, path: string): Uint8Array {
  const tried = `read the cluster secret ${path}`;
  const bytes = files.read(path, MAX_SECRET);
  if (bytes === undefined) {
    const remedy = `create a secret and copy it to all nodes: (umask 077; head -c 32 /dev/urandom | base64 > ${path})`;
    throw new NetError("not-found", { tried, reason: "the file does not exist", remedy });
  }
  const mode = statSync(path).mode & 0o777;
  if ((mode & GROUP_AND_OTHER_BITS) !== 0) {
    const reason = `the file is accessible to other users (mode ${mode.toString(8).padStart(4, "0")})`;
    throw new NetError("permission", { tried, reason, remedy: `chmod 600 ${path}` });
  }
  return trimTrailingWhitespace(bytes);
}

/** Strips trailing whitespace. Editors and `echo` add a newline that other copies of the secret may lack. */
function trimTrailingWhitespace(bytes: Uint8Array): Uint8Array {
  let end = bytes.length;
  while (end > 0 && " \t\r\n".includes(String.fromCharCode(bytes[end - 1] ?? 0))) end -= 1;
  return bytes.subarray(0, end);
}
