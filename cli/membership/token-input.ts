import { closeSync, openSync, readFileSync, writeSync } from "node:fs";
import { type Command, Option } from "commander";
import type { Output } from "../../agent/cli/output.ts";
import type { App } from "../../agent/feature.ts";
import { deriveTokenKey, isWeakToken } from "../../cluster/join/token.ts";
import { NetError } from "../../lib/error.ts";
import { readText } from "../../lib/storage/text-file.ts";

const MAX_LENGTH = 200;
const TOKEN_VARIABLE = "DCOS_NET_TOKEN";

export interface TokenOptions {
  readonly token?: string;
  readonly tokenFile?: string;
}

/** Adds `--token` and `--token-file`. `fallback` describes the behavior if no token is supplied. */
export function addTokenOptions(command: Command, description: string, fallback: string): Command {
  return command
    .option("--token <token>", `${description} (default: ${TOKEN_VARIABLE}, or else ${fallback})`)
    .addOption(new Option("--token-file <path>", "read the token from a file").conflicts("token"));
}

/** Returns the token from the options or the environment, if any. Throws a NetError if the token is malformed. */
export function readSuppliedToken({ env }: App, { token, tokenFile }: TokenOptions): string | undefined {
  if (token !== undefined) hideArgument(token);
  const text = tokenFile === undefined ? (token ?? env[TOKEN_VARIABLE]) : readTokenFile(tokenFile);
  if (text !== undefined) deriveTokenKey(text);
  return text?.trim();
}

/**
 * Like {@link readSuppliedToken}, but for a new token that other hosts will use to join. Also rejects a guessable
 * token.
 */
export function readChosenToken(app: App, options: TokenOptions): string | undefined {
  const token = readSuppliedToken(app, options);
  if (token === undefined || !isWeakToken(token)) return token;
  throw new NetError("invalid", {
    tried: "use this token",
    reason: "the token is easy to guess, and would expose the cluster secret",
    remedy: "generate a random token: dcos-net token generate",
  });
}

function readTokenFile(path: string): string {
  const text = readText(path, MAX_LENGTH);
  if (text !== undefined) return text;
  // The path is not printed, because the user may have passed the token itself.
  const remedy = "check the path given to --token-file";
  throw new NetError("not-found", { tried: "read the token file", reason: "the file does not exist", remedy });
}

/** Overwrites `text` in this process's arguments, so that other users cannot read it with `ps`. Best effort. */
function hideArgument(text: string): void {
  try {
    const stat = readFileSync("/proc/self/stat", "latin1");
    // arg_start is field 48 in proc(5). Count from field 3, because the process name may contain spaces.
    const start = Number(stat.slice(stat.lastIndexOf(")") + 2).split(" ")[45]);
    const at = readFileSync("/proc/self/cmdline").indexOf(text);
    if (at < 0 || text === "") return;
    const memory = openSync("/proc/self/mem", "r+");
    try {
      writeSync(memory, "*".repeat(Buffer.byteLength(text)), start + at);
    } finally {
      closeSync(memory);
    }
  } catch {
    // Not fatal: the user chose to pass the token on the command line.
  }
}

/**
 * Prompts for the token without echo on a terminal, or else reads the first line of standard input. Throws a NetError
 * `invalid` if no token is entered.
 */
export async function promptForToken({ note }: Output): Promise<string> {
  const { stdin } = process;
  const isTerminal = stdin.isTTY === true;
  if (isTerminal) {
    stdin.setRawMode(true);
    note("token (input is hidden):");
  }
  try {
    let typed = "";
    for await (const chunk of stdin) {
      typed = applyKeystrokes(typed, String(chunk));
      if (/[\r\n]/.test(typed) || typed.length > MAX_LENGTH) break;
    }
    const [token = ""] = typed.split(/[\r\n]/);
    if (token === "" || token.length > MAX_LENGTH) throw missingTokenError();
    return token;
  } finally {
    if (isTerminal) stdin.setRawMode(false);
    stdin.pause();
  }
}

/** Applies keystrokes to a line. Backspace deletes one character; Ctrl-C and Ctrl-D submit an empty line. */
function applyKeystrokes(line: string, keys: string): string {
  let text = line;
  for (const key of keys) {
    if (key === "\u007f" || key === "\b") text = text.slice(0, -1);
    else text = key === "\u0003" || key === "\u0004" ? "\n" : text + key;
  }
  return text;
}

function missingTokenError(): NetError {
  return new NetError("invalid", {
    tried: "read the token",
    reason: "no token was provided",
    remedy: "run `dcos-net token create` on a cluster node",
  });
}
