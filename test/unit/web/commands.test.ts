import { expect } from "chai";
import { createApp } from "../../../agent/cli/app.ts";
import { FEATURES } from "../../../cli/features.ts";
import { buildCommandTree } from "../../../cli/tree.ts";
import { COMMANDS } from "../../../web/commands.ts";

const NAMES = ["web", "web.marathon:80", "it's", 'a "b" $(date) `id`', "-x", "--json", "שלום", "<script>"];

/** Splits a command line as a shell would. */
async function wordsOf(line: string): Promise<string[]> {
  const shell = Bun.spawn(["sh", "-c", `for word in ${line}; do printf '%s\\0' "$word"; done`]);
  return (await shell.stdout.text()).split("\0").slice(0, -1);
}

describe("commands shown in the web UI", () => {
  for (const [what, commandOf] of Object.entries(COMMANDS)) {
    it(`exist and accept their options: ${what}`, async () => {
      for (const name of NAMES) {
        const line = (commandOf as (...names: readonly string[]) => string)(what === "facts" ? "task" : name, name);
        const [program, ...words] = await wordsOf(line);
        expect(program).to.equal("dcos-net");
        const parsed: string[] = [];
        const tree = buildCommandTree(
          createApp(FEATURES, { line: () => {}, note: (text) => parsed.push(text) }, {}),
          words,
        );
        // The leaf command parses the remaining arguments but is not run.
        let command = tree;
        while (command.commands.some((each) => each.name() === words[0])) {
          const next = command.commands.find((each) => each.name() === words[0]);
          if (next === undefined) break;
          command = next;
          words.shift();
        }
        expect(command, line).not.to.equal(tree);
        const { unknown, operands } = command.parseOptions(words);
        expect(
          unknown.filter((word) => word !== "--"),
          line,
        ).to.deep.equal([]);
        expect(operands.length, line).to.be.at.least(
          command.registeredArguments.filter((each) => each.required).length,
        );
      }
    });
  }
});
