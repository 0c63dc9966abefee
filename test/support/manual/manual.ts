import { readFileSync } from "node:fs";
import { isIP } from "node:net";
import { dirname, join } from "node:path";

export const ROOT = join(import.meta.dir, "../../..");
export const JOIN_TOKEN = /dcosnet-[0-9a-f]+/;

const CONFIG = "/etc/dcos-net/config.json";
const CODE_BLOCK = /^( *)```(.*)\n([\s\S]*?)^\1```/gm;
/** A prompt, a command with its here-document or continuation lines, and the output up to the next prompt. */
const PROMPTED = /^([\w-]*)[#$] (.*<<END\n(?:.*\n)*?END|(?:.*\\\n)*.*)\n((?:(?![\w-]*[#$] ).*\n)*)/gm;

/** A shell command from the manual, with its documented output. */
export interface Step {
  readonly page: string;
  readonly line: number;
  /** The host that the page specifies, if any. */
  readonly host: string | undefined;
  readonly command: string;
  readonly output: string;
}

/** Returns the command of the one step on a page that starts with `prefix`. */
export function findCommand(page: string, prefix: string): string {
  const [step, ...others] = parseSteps(page).filter(({ command }) => command.startsWith(prefix));
  if (step === undefined || others.length > 0) throw new Error(`${page} must have one step that starts with ${prefix}`);
  return step.command;
}

export function manualPages(): string[] {
  return ["README.md", ...[...new Bun.Glob("docs/**/*.md").scanSync(ROOT)].sort()];
}

export function readPage(page: string): string {
  return readFileSync(join(ROOT, page), "utf8");
}

/**
 * Extracts the steps from a page's code blocks, according to each block's info string:
 * - `sh`: the whole block is one step.
 * - `console` or none: each prompt starts a step.
 * - `LANGUAGE file=PATH`: the step writes the block to that file.
 * - `json settings`: the step merges the block into config.json.
 *
 * A block without prompts can select its host with `host=NAME`.
 */
export function parseSteps(page: string, text = readPage(page)): Step[] {
  return [...text.matchAll(CODE_BLOCK)].flatMap((match): Step[] => {
    const [, indent = "", info = "", content = ""] = match;
    const block = content.replaceAll(new RegExp(`^${indent}`, "gm"), "");
    const line = linesBefore(text, match.index) + 2;
    if (info === "" || info === "console") {
      return [...block.matchAll(PROMPTED)].map((prompted) => {
        const [, host, command = "", output = ""] = prompted;
        return { page, line: line + linesBefore(block, prompted.index), host: host || undefined, command, output };
      });
    }
    const command = blockCommand(info, block);
    return command === undefined ? [] : [{ page, line, host: / host=(\S+)/.exec(info)?.[1], command, output: "" }];
  });
}

function blockCommand(info: string, block: string): string | undefined {
  const file = / file=(\S+)/.exec(info)?.[1];
  if (file !== undefined) return `mkdir -p ${dirname(file)}; cat >${file} <<'END'\n${block}END`;
  if (info.startsWith("json settings")) {
    return `merged=$(jq --slurp add ${CONFIG} - <<'END'\n${block}END\n); echo "$merged" >${CONFIG}`;
  }
  return info.split(" ")[0] === "sh" ? block.trimEnd() : undefined;
}

function linesBefore(text: string, offset: number): number {
  return text.slice(0, offset).split("\n").length - 1;
}

/** A single documented line must match exactly. Longer output is compared by its data, so that rewording a message
 *  does not break the manual. A line of "..." marks an excerpt, whose data must appear contiguously. */
export function matchesOutput(documented: string, actual: string): boolean {
  const lines = documented.trim().split("\n");
  const expected = extractData(documented);
  if (lines.length === 1 || expected === "") return actual.trim() === documented.trim();
  return lines.includes("...") ? extractData(actual).includes(expected) : extractData(actual) === expected;
}

function extractData(output: string): string {
  const keyword = /^(?:node-[ab]|master|agent|alive|unreachable|ok|vtep\d+|--[a-z-]+|(?:\w\w:){5}\w\w)$/;
  const words = output.split(/[\s,]+/).filter((word) => keyword.test(word) || isIP(word.replace(/\/\d+$/, "")) !== 0);
  return words.map((word) => `<${word}>`).join("");
}

/** Returns the anchors that Markdown renderers generate for a page's headings. */
export function headingAnchors(text: string): string[] {
  const headings = text.replace(CODE_BLOCK, "").match(/(?<=^#+ ).*/gm) ?? [];
  return headings.map((heading) =>
    heading
      .toLowerCase()
      .replace(/[^\w -]/g, "")
      .replaceAll(" ", "-"),
  );
}
