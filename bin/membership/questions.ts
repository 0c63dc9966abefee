import { createInterface } from "node:readline";
import type { App } from "../../agent/feature.ts";
import { systemClock } from "../../lib/clock.ts";
import { withTimeLimit } from "../../lib/scheduling/time-limit.ts";
import { findEncryptionProblem } from "../../overlay/encryption/agent/wireguard/support.ts";
import type { PresetName } from "./presets.ts";

/** A script can run on a terminal too, and must not wait forever. */
const ANSWER_TIMEOUT_MS = 120_000;
const NO_PRESET = "none";

const KINDS: Readonly<Record<PresetName | typeof NO_PRESET, string>> = {
  docker: "Docker, Compose or Podman",
  nomad: "Nomad",
  mesos: "Mesos",
  none: "no preset; uses the address ranges of DC/OS, which are public",
};

export interface Answers {
  readonly preset?: PresetName;
  readonly encrypt?: true;
}

/** Returns the user's line, or undefined if none will come. */
export type Ask = (question: string) => Promise<string | undefined>;

export function isInteractive(): boolean {
  return [process.stdin, process.stdout, process.stderr].every(({ isTTY }) => isTTY === true);
}

/** Asks for the choices that `init` has options for. A choice without an answer keeps the default of its option. */
export async function askOnTerminal(app: App): Promise<Answers> {
  // Without `terminal`, the kernel edits the line and turns Ctrl-C into a signal.
  const reader = createInterface({ input: process.stdin, terminal: false });
  const lines = reader[Symbol.asyncIterator]();
  const ask: Ask = async (question) => {
    process.stderr.write(question);
    const next = lines.next().then(({ value }): string | undefined => value);
    const line = await withTimeLimit(ANSWER_TIMEOUT_MS, next, systemClock, () => Promise.resolve(undefined));
    if (line === undefined) app.out.note("\nno answer, so init continues with its defaults");
    return line;
  };
  try {
    const problem = findEncryptionProblem(app.kernel);
    return await askForSetup(app.out.note, ask, problem && `${problem.cause}; ${problem.remedy}`);
  } finally {
    reader.close();
  }
}

export async function askForSetup(note: App["out"]["note"], ask: Ask, encryptionProblem?: string): Promise<Answers> {
  const choose = async <Word extends string>(question: string, words: readonly Word[]): Promise<Word | undefined> => {
    for (;;) {
      const typed = (await ask(`${question} [${words[0]}]: `))?.trim().toLowerCase();
      if (typed === undefined) return undefined;
      const matches = words.filter((word) => word.startsWith(typed));
      if (typed === "" || matches.length === 1) return matches[0];
      note(`Enter one of: ${words.join(", ")}`);
    }
  };
  note("A preset selects private address ranges and the recommended settings:");
  for (const [name, text] of Object.entries(KINDS)) note(`  ${name.padEnd(8)}${text}`);
  const kind = await choose("Preset", Object.keys(KINDS) as (keyof typeof KINDS)[]);
  if (kind === undefined) return {};
  const preset = kind === NO_PRESET ? {} : { preset: kind };
  if (encryptionProblem !== undefined) {
    note(`This host cannot encrypt its traffic: ${encryptionProblem}`);
    return preset;
  }
  const encrypts = await choose("Encrypt the traffic between hosts with WireGuard? It costs CPU time.", ["yes", "no"]);
  return { ...preset, ...(encrypts === "yes" && { encrypt: true }) };
}
