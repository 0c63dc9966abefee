import { closeSync, openSync, readFileSync, writeSync } from "node:fs";
import type { Output } from "../../host/output.ts";
import { NetError } from "../../lib/error.ts";

const MAX_LENGTH = 200;

/** Takes a text out of this process's arguments as `ps` shows them to everybody. Where that can't be done they stay. */
export function hideArgument(text: string): void {
  try {
    const stat = readFileSync("/proc/self/stat", "latin1");
    // Field 48 of proc(5), arg_start; the name before the third may hold spaces.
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
    // The caller chose to give it so.
  }
}

/** Asks for the token: on a terminal without showing what is typed, otherwise it is the first line of standard input.
 *  Throws a NetError `invalid` when none comes. */
export async function askForToken({ note }: Output): Promise<string> {
  const { stdin } = process;
  const isTerminal = stdin.isTTY === true;
  if (isTerminal) {
    stdin.setRawMode(true);
    note("token (what you type isn't shown):");
  }
  try {
    let typed = "";
    for await (const chunk of stdin) {
      typed = edited(typed, String(chunk));
      if (/[\r\n]/.test(typed) || typed.length > MAX_LENGTH) break;
    }
    const [token = ""] = typed.split(/[\r\n]/);
    if (token === "" || token.length > MAX_LENGTH) throw noToken();
    return token;
  } finally {
    if (isTerminal) stdin.setRawMode(false);
    stdin.pause();
  }
}

/** What stands on a line after more keys were pressed: backspace takes the last letter away, Ctrl-C and Ctrl-D all. */
function edited(line: string, keys: string): string {
  let text = line;
  for (const key of keys) {
    if (key === "\u007f" || key === "\b") text = text.slice(0, -1);
    else text = key === "\u0003" || key === "\u0004" ? "\n" : text + key;
  }
  return text;
}

function noToken(): NetError {
  return new NetError("invalid", {
    tried: "read the token",
    said: "none was given",
    remedy: "`dcos-net token create` on a member prints one",
  });
}
