import { NetError, tryOr } from "../../../lib/error.ts";
import { readText } from "../../../lib/storage/text-file.ts";
import type { MarathonLogin } from "../../marathon-lb/standalone-options.ts";
import type { GivenFlags } from "./flags.ts";
import type { Environment, Notice } from "./notice.ts";

const FILE_FLAG = "--marathon-auth-credential-file";
const MAX_FILE_BYTES = 64 << 10;

/** A login whose user and password may still have to be read from `credentialFile`. */
export interface GivenLogin extends MarathonLogin {
  readonly credentialFile?: string;
}

/**
 * Selects the credentials in marathon-lb's order of precedence, and reports the unused ones. Throws a NetError
 * `invalid` if the credentials are malformed.
 */
export function selectLogin(
  flags: GivenFlags,
  env: Environment,
  urls: readonly string[],
  notices: Notice[],
): GivenLogin {
  const flag = (name: string): string | undefined => flags.get(name)?.[0];
  const [user, password] = [env["MARATHON_USER"], env["MARATHON_PASSWORD"]];
  if (Boolean(user) !== Boolean(password)) {
    const [name, missing] = user ? ["MARATHON_USER", "MARATHON_PASSWORD"] : ["MARATHON_PASSWORD", "MARATHON_USER"];
    notices.push({ name, problem: `${missing} is not set`, remedy: "set both variables" });
  }
  const basic = (text: string, name: string): GivenLogin => ({ basic: parseCredentials(text, name) });
  const serviceAccount = (text: string): GivenLogin => ({ serviceAccount: text });
  const sources: readonly [name: string, text: string | undefined, read: typeof basic][] = [
    [FILE_FLAG, flag(FILE_FLAG), (credentialFile) => ({ credentialFile })],
    ["--auth-credentials", flag("--auth-credentials"), basic],
    ["MARATHON_USER", user && password && `${user}:${password}`, basic],
    ["--dcos-auth-credentials", flag("--dcos-auth-credentials"), serviceAccount],
    ["DCOS_SERVICE_ACCOUNT_CREDENTIAL", env["DCOS_SERVICE_ACCOUNT_CREDENTIAL"], serviceAccount],
    ...[...new Set(urls.map(readUrlCredentials))].map((text): (typeof sources)[number] => ["--marathon", text, basic]),
  ];
  const [selected, ...unused] = sources.filter(([, text]) => text);
  for (const [name] of unused) {
    notices.push({ name, problem: `the credentials are not used, because ${selected?.[0]} takes precedence` });
  }
  const authorities = flag("--marathon-ca-cert");
  return { ...selected?.[2](selected[1] ?? "", selected[0]), ...(authorities && { authorities }) };
}

/** Reads the credential file, if any. Throws a NetError if the file is missing or malformed. */
export function loadLogin({ credentialFile, ...login }: GivenLogin): MarathonLogin {
  if (credentialFile === undefined) return login;
  const text = readText(credentialFile, MAX_FILE_BYTES);
  if (text === undefined) {
    throw new NetError("not-found", {
      tried: `read ${credentialFile}`,
      reason: "the file does not exist",
      remedy: `create the file, or correct ${FILE_FLAG}`,
    });
  }
  // For marathon-lb, an empty file means that Marathon needs no credentials.
  const [line = ""] = text.split(/\r?\n/);
  return line === "" ? login : { ...login, basic: parseCredentials(line, credentialFile) };
}

/** Removes the user and password from a URL, because error messages contain the URL. */
export function withoutCredentials(url: string): string {
  return url.replace(/^(\w+:\/\/)?.*@/, "$1");
}

function readUrlCredentials(url: string): string | undefined {
  const text = /^(?:\w+:\/\/)?(.*)@/.exec(url)?.[1];
  // Like marathon-lb, treat a percent sign that starts no escape sequence as a literal character.
  return tryOr(() => text && decodeURIComponent(text), text);
}

function parseCredentials(text: string, source: string): NonNullable<MarathonLogin["basic"]> {
  const colon = text.indexOf(":");
  if (colon > 0) return { user: text.slice(0, colon), password: text.slice(colon + 1) };
  throw new NetError("invalid", {
    tried: `use the credentials in ${source}`,
    reason: "the value is not of the form user:password",
  });
}
