import { expect } from "chai";
import type { Command } from "commander";
import { createApp } from "../../../agent/cli/app.ts";
import { FEATURES } from "../../../cli/features.ts";
import { buildCommandTree } from "../../../cli/tree.ts";
import { GENERATED_PAGES } from "../../../scripts/docs.ts";
import { parseSteps, ROOT, readPage } from "../../support/manual/manual.ts";

const PAGES = ["README.md", "docs/**/*.md", "*/README.md", "*/*/README.md"];
/** Marks an incomplete example, which cannot be parsed. */
const PLACEHOLDER = /…|\.\.\.|\||‹/;
/** Shell tokens that precede a command. */
const SEPARATORS = new Set(["&&", "||", "|", ";", "!", "then", "do", "("]);

function commandLines(page: string): string[] {
  const lines = parseSteps(page).flatMap(({ command }) => command.replaceAll("\\\n", " ").split("\n"));
  return lines.filter((line) => !line.trimStart().startsWith("#"));
}

/** Splits a line into shell words and removes the quotes. */
function splitWords(line: string): string[] {
  const found = line.replace(/\s#\s.*$/, "").match(/(?:'[^']*'|"[^"]*"|[^\s'"])+/g) ?? [];
  return found.map((word) => word.replaceAll(/'([^']*)'|"([^"]*)"/g, "$1$2"));
}

/** Returns the arguments of each dcos-net invocation in a line. */
function findInvocations(line: string): string[][] {
  const words = splitWords(line);
  return words.flatMap((word, index) => {
    const before = words[index - 1];
    const isCommand = before === undefined || SEPARATORS.has(before) || before === "--" || /^\w+=/.test(before);
    if (!isCommand || !/^(?:dist\/|\.\/)?dcos-net$/.test(word)) return [];
    const rest = words.slice(index + 1);
    const end = rest.findIndex((each) => /^(?:&&|\|\|?|;|&|\d?[<>].*)$/.test(each));
    return [end === -1 ? rest : rest.slice(0, end)];
  });
}

function disableActions(command: Command): void {
  command.action(() => {});
  for (const child of command.commands) disableActions(child);
}

describe("the manual", () => {
  const pages = PAGES.flatMap((pattern) => [...new Bun.Glob(pattern).scanSync(ROOT)])
    .filter((page) => !/^(?:node_modules|dist)\//.test(page))
    .sort();

  for (const [page, render] of Object.entries(GENERATED_PAGES)) {
    it(`has an up-to-date ${page}`, () => {
      expect(readPage(page), "run `make docs`").to.equal(render());
    });
  }

  for (const page of pages) {
    const calls = commandLines(page).flatMap((line) => findInvocations(line));
    const whole = calls.filter((args) => !args.some((arg) => PLACEHOLDER.test(arg)));
    if (whole.length === 0) continue;
    it(`uses valid commands and options in ${page}`, () => {
      const invalid = whole.flatMap((args) => {
        const errors: string[] = [];
        const program = buildCommandTree(
          createApp(FEATURES, { line: () => {}, note: (text) => errors.push(text) }, {}),
          args,
        );
        for (const command of program.commands) disableActions(command);
        try {
          program.parse(args, { from: "user" });
          return [];
        } catch (error) {
          return [`dcos-net ${args.join(" ")}: ${errors[0] ?? error}`];
        }
      });
      expect(invalid).to.deep.equal([]);
    });
  }
});
