import type { Config } from "../../agent/config/config.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import type { Log } from "../../lib/log.ts";
import { readText } from "../../lib/storage/text-file.ts";
import { AcmeError } from "../acme/errors.ts";
import { parseAcmeNames } from "../acme/names.ts";
import type { AccountBinding } from "../acme/session.ts";

/** Aliases for well-known ACME directory URLs. */
const DIRECTORIES: ReadonlyMap<string, string> = new Map([
  ["letsencrypt", "https://acme-v02.api.letsencrypt.org/directory"],
  ["staging", "https://acme-staging-v02.api.letsencrypt.org/directory"],
]);
const MAX_KEY_FILE_BYTES = 4096;

/** Throws a NetError `invalid` for settings that prevent ACME from starting, and logs a warning for other errors. */
export function checkAcmeSettings({ config, log }: { readonly config: Config; readonly log: Log }): void {
  if (config.l7_acme === "") return;
  const warn = (problem: string): void => log.warn("odd settings", { problem });
  const { exact, suffixes, invalid } = parseAcmeNames(config.l7_acme_names);
  for (const { problem } of invalid) warn(problem);
  if (exact.length + suffixes.length + invalid.length === 0) warn("l7_acme has no effect without l7_acme_names");
  resolveDirectoryUrl(config.l7_acme);
  const binding = resolveBinding(config);
  try {
    binding?.readKey();
  } catch (error) {
    warn(messageOf(error));
  }
}

export function isKnownDirectory(text: string): boolean {
  return DIRECTORIES.has(text.toLowerCase());
}

export function resolveDirectoryUrl(text: string): string {
  const url = DIRECTORIES.get(text.toLowerCase()) ?? text;
  if (URL.parse(url)?.protocol === "https:") return url;
  throw new NetError("invalid", {
    tried: "use the setting l7_acme",
    reason: `${JSON.stringify(text)} is not an HTTPS URL`,
    remedy: `use ${[...DIRECTORIES.keys()].join(", ")}, or an ACME directory URL`,
  });
}

export function resolveBinding(config: Config): AccountBinding | undefined {
  const { l7_acme_eab_key_id: keyId, l7_acme_eab_key_file: path } = config;
  if (keyId === "" && path === "") return undefined;
  if (keyId !== "" && path !== "") return { keyId, readKey: () => readBindingKey(path) };
  throw new NetError("invalid", {
    tried: "use external account binding",
    reason: "only one of l7_acme_eab_key_id and l7_acme_eab_key_file is set",
    remedy: "set both settings, or neither",
  });
}

/** The errors never quote the file's content. */
function readBindingKey(path: string): Uint8Array {
  const failure = (problem: string): AcmeError =>
    new AcmeError("use external account binding", `l7_acme_eab_key_file: ${problem}`, { reason: "account" });
  let text: string | undefined;
  try {
    text = readText(path, MAX_KEY_FILE_BYTES)?.trim();
  } catch (error) {
    throw failure(messageOf(error));
  }
  if (text === undefined) throw failure(`${path} does not exist`);
  if (!/^[\w+/-]{2,}={0,2}$/.test(text)) throw failure(`${path} must contain only the HMAC key in base64url`);
  return Buffer.from(text, "base64url");
}
