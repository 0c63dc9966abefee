import { globSync, readFileSync } from "node:fs";
import { expect } from "chai";
import type { Command } from "commander";
import { createApp } from "../../../agent/cli/app.ts";
import { FEATURES } from "../../../cli/features.ts";
import { buildCommandTree } from "../../../cli/tree.ts";
import { ROOT } from "../../runner/root.ts";
import { EXAMPLES } from "../../support/diagnosis/examples/all.ts";
import { FAULTS } from "../../support/diagnosis/faults.ts";
import {
  INSPECTIONS,
  listPrintedCommands,
  NOT_FOLLOWED,
  RUN_BY_FAULT,
  RUN_BY_FILE,
  RUN_DIRECTLY,
} from "../../support/diagnosis/remedy-coverage.ts";

/** Parses a command line with the real command tree, without running the command. */
function parse(line: string): void {
  const program = buildCommandTree(createApp(FEATURES, { line: () => {}, note: () => {} }, {}));
  const disarm = (command: Command): void => {
    if (command.commands.length === 0 || command.registeredArguments.length > 0) command.action(() => {});
    command.commands.forEach(disarm);
  };
  disarm(program);
  const words = Array.from(
    line.matchAll(/'([^']*)'|"([^"]*)"|(\S+)/g),
    ([, single, double, plain]) => single ?? double ?? plain ?? "",
  );
  program.parse(words.slice(1), { from: "user" });
}

describe("the commands that findings print", () => {
  const printed = listPrintedCommands();
  const listed = [...RUN_BY_FAULT, ...Object.values(RUN_BY_FILE).flat(), ...RUN_DIRECTLY];
  const matches = ({ kind, command }: (typeof printed)[number], entry: (typeof listed)[number]): boolean =>
    entry[0] === kind && command.startsWith(entry[1]);

  it("are valid dcos-net command lines", () => {
    for (const invalid of ["dcos-net node lst", "dcos-net status --none", "dcos-net network rm", "dcos-net status x"])
      expect(() => parse(invalid), invalid).to.throw();
    const lines = new Set(printed.flatMap(({ command }) => command.split(/ (?:&&|\|\|?) /)));
    for (const line of lines) if (line.startsWith("dcos-net ")) expect(() => parse(line), line).not.to.throw();
  });

  it("are valid shell syntax", () => {
    const script = printed.map(({ command }) => command).join("\n");
    expect(Bun.spawnSync(["sh", "-n", "-c", script]).stderr.toString()).to.equal("");
  });

  it("are each run by a test that test/support/diagnosis/remedy-coverage.ts names", () => {
    const unknown = printed.filter(
      (each) => !INSPECTIONS.test(each.command) && !listed.some((entry) => matches(each, entry)),
    );
    expect(unknown).to.deep.equal([]);
  });

  it("have no outdated entry in that file", () => {
    expect(listed.filter((entry) => !printed.some((each) => matches(each, entry)))).to.deep.equal([]);
    expect(FAULTS.map(({ name }) => name)).to.include.members(RUN_BY_FAULT.map(([, , fault]) => fault));
    const read = (file: string) => readFileSync(new URL(`../../../${file}`, import.meta.url), "utf8");
    for (const [, , file] of RUN_DIRECTLY) expect(read(file), file).to.match(/remedy|command/);
    for (const [file, entries] of Object.entries(RUN_BY_FILE)) {
      const text = read(file).replaceAll(/\s+/g, " ");
      expect(
        entries.filter(([kind, prefix]) => !text.includes(`"${kind}", "${prefix}`)),
        file,
      ).to.deep.equal([]);
    }
  });
});

describe("each kind of finding", () => {
  it("has a test that follows its remedy until the node is healthy", () => {
    const sources = globSync(`${ROOT}/test/**/*.test.ts`).map((path) => readFileSync(path, "utf8"));
    const calls = sources.flatMap((source) => [...source.matchAll(/\.(?:apply|follow)\(\s*"([\w-]+)"/g)]);
    const followed = new Set([...calls.map(([, kind]) => kind), ...FAULTS.map(({ kind }) => kind)]);
    expect(Object.keys(EXAMPLES).filter((kind) => !followed.has(kind))).to.have.members(Object.keys(NOT_FOLLOWED));
  });
});
