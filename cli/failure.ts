import { CommanderError } from "commander";
import { NetError, stackOf } from "../lib/error.ts";
import { isStorageError } from "../lib/storage/errors.ts";
import { withSuggestion } from "./usage.ts";

/** Formats an expected failure as one message, and a bug as a stack trace for the bug report. */
export function formatFailure(error: unknown): string {
  const netError = asNetError(error);
  if (netError !== undefined) return `dcos-net: ${netError.message}`;
  return `dcos-net: internal error; please report this:\n${stackOf(error)}`;
}

/** Formats a failure for `--json`. `args` are the command-line arguments. */
export function toErrorJson(error: unknown, args: readonly string[]): object {
  if (error instanceof CommanderError) {
    const isIncomplete = error.code === "commander.help";
    const refusal = isIncomplete ? "a command is missing" : withSuggestion(error.message, args);
    const reason = refusal
      .trim()
      .replace(/^error: /, "")
      .replaceAll("\n", " ");
    return { error: { code: "invalid", tried: "parse the command line", said: reason, remedy: "see --help" } };
  }
  const netError = asNetError(error);
  if (netError === undefined) return { error: { code: "internal", tried: "run the command", said: stackOf(error) } };
  const { code, tried, reason, remedy, errno } = netError;
  return { error: { code, tried, said: reason, remedy, errno } };
}

/** Returns undefined for unexpected errors, which indicate a bug. */
function asNetError(error: unknown): NetError | undefined {
  const netError = error instanceof NetError ? error : convertSystemError(error);
  if (netError === undefined || netError.remedy !== undefined) return netError;
  const remedy = suggestRemedy(netError);
  if (remedy === undefined) return netError;
  const { code, tried, reason = "permission denied", errno } = netError;
  return new NetError(code, { tried, reason, remedy, ...(errno !== undefined && { errno }) });
}

function suggestRemedy(error: NetError): string | undefined {
  if (isDenied(error))
    return process.getuid?.() === 0 ? "check whether a container or a security module restricts root" : SUDO;
  return error.reason !== undefined && isStorageError(error)
    ? "free some space, or make the file system writable"
    : undefined;
}

const SUDO = "run it with sudo";

function isDenied({ code, errno }: NetError): boolean {
  return code === "permission" || errno === "EACCES" || errno === "EPERM";
}

/** Suggested fixes by errno name. */
const REMEDIES: Readonly<Record<string, string>> = {
  ENOSPC: "free some space on that file system",
  EROFS: "choose a path on a writable file system",
  ENOTDIR: "specify a directory",
  EISDIR: "specify a file",
  ENOENT: "check the path",
};

/** Converts a node:fs system error. Its message contains the errno name, reason, system call and path. */
function convertSystemError(error: unknown): NetError | undefined {
  if (!(error instanceof Error && "syscall" in error && "code" in error)) return undefined;
  const errno = String(error.code);
  const [, reason = error.message] = /^\w+: ([^,]*)/.exec(error.message) ?? [];
  const path = "path" in error ? ` ${error.path}` : "";
  const remedy = REMEDIES[errno];
  return new NetError(errno === "EACCES" || errno === "EPERM" ? "permission" : "io", {
    tried: `${error.syscall}${path}`,
    reason: `${reason} (${errno})`,
    ...(remedy !== undefined && { remedy }),
    errno,
    cause: error,
  });
}
