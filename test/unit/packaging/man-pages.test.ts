import { expect } from "chai";
import type { Command } from "commander";
import { createApp } from "../../../agent/cli/app.ts";
import { FEATURES, KEYS } from "../../../cli/features.ts";
import { buildCommandTree } from "../../../cli/tree.ts";
import { generateManPages } from "../../../packaging/man-pages.ts";

describe("the manual pages", () => {
  const pages = new Map(generateManPages("2025-01-31").map(({ name, text }) => [name, text]));
  const shown = (name: string): string => pages.get(name)?.replaceAll("\\-", "-") ?? "";

  it("explain every command of the tree with its options", () => {
    const visit = (command: Command, words: readonly string[]): void => {
      const [help, path] = [command.createHelp(), words.join(" ")];
      const page = shown(path === "" ? "dcos-net.8" : `dcos-net-${words[0]}.8`);
      expect(page, path).to.include(`.B dcos-net ${path}`.trimEnd());
      for (const { flags } of help.visibleOptions(command)) expect(page, path).to.include(flags);
      for (const child of help.visibleCommands(command))
        if (child.name() !== "help") visit(child, [...words, child.name()]);
    };
    visit(buildCommandTree(createApp(FEATURES, { line: () => {}, note: () => {} }, {})), []);
  });

  it("have what help adds, examples among it, as it stands", () => {
    expect(shown("dcos-net-cleanup.8")).to.include("\n  dcos-net cleanup --state --force\n");
    expect(shown("dcos-net-cleanup.8")).to.include("Stop the agent first");
  });

  it("list every setting", () => {
    for (const key of KEYS) expect(shown("dcos-net-settings.5")).to.include(`.B ${key}\n`);
  });

  it("hand no line of text to troff as a request", () => {
    const requests = /^\.(?:TH|SH|TP|PP|B|BR|I|nf|fi|br|nh|ad)\b|^[^.']/;
    for (const [name, text] of pages) {
      for (const line of text.trimEnd().split("\n")) if (line !== "") expect(line, name).to.match(requests);
    }
  });
});
