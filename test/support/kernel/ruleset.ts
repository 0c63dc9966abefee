import { expect } from "chai";
import type { Kernel } from "../../../kernel/kernel.ts";

/** Reads and changes the ruleset of a namespace with nft(8), as a firewall or an operator would. */
export class Ruleset {
  /** With `only`, the methods `describe` and `forEachTable` skip the tables of other names. */
  constructor(
    private readonly kernel: Kernel,
    private readonly only?: string,
  ) {}

  /** Returns the commands that restore the current ruleset. */
  save(): string {
    return `flush ruleset\n${this.#run(["list", "ruleset"])}`;
  }

  load(commands: string): void {
    this.#run(["--file", "-"], commands);
  }

  /** Returns the flags and chains of each table by `FAMILY NAME`, without counters. */
  describe(): Record<string, string[]> {
    const parts = (body: string) => [...(body.match(/^\tflags [^\n]*|^\tchain .*?^\t\}/gms) ?? [])].sort();
    return Object.fromEntries(this.#listTables().map(({ table, body }) => [table, parts(body)]));
  }

  /** Returns one command for each table, about its first rule. */
  forEachTable(command: (rule: { table: string; chain: string; handle: string; comment: string }) => string): string {
    const commands = this.#listTables("--handle").map(({ table, body }) => {
      const [, chain = "", text = "", handle = ""] =
        /^\tchain (\S+) .*\n(?:\t\ttype .*\n)?\t\t(.*) # handle (\d+)$/m.exec(body) ??
        expect.fail(`${table} has no rule`);
      return command({ table, chain, handle, comment: /comment "[^"]*"$/.exec(text)?.[0] ?? "" });
    });
    return commands.join("\n");
  }

  #listTables(...options: string[]) {
    const listing = this.#run([...options, "--stateless", "list", "ruleset"]);
    return [...listing.matchAll(/^table (\S+ (\S+)) \{(.*?)^\}/gms)].flatMap(([, table = "", name, body = ""]) =>
      name === (this.only ?? name) ? { table, body } : [],
    );
  }

  #run(args: string[], input = ""): string {
    const result = this.kernel.enter(() => Bun.spawnSync(["nft", ...args], { stdin: Buffer.from(input) }));
    expect(result.exitCode, result.stderr.toString()).to.equal(0);
    return result.stdout.toString();
  }
}

/** Commands that damage every table of a ruleset. */
export const RULESET_DAMAGE: Readonly<Record<string, (ruleset: Ruleset) => string>> = {
  "a flush of the ruleset": () => "flush ruleset",
  "a flush of the rules": (ruleset) => ruleset.forEachTable(({ table }) => `flush table ${table}`),
  "the replacement of a rule": (ruleset) =>
    ruleset.forEachTable(
      ({ table, chain, handle, comment }) =>
        `replace rule ${table} ${chain} handle ${handle} meta mark 7 accept ${comment}`,
    ),
  "the replacement of a rule and its comment": (ruleset) =>
    ruleset.forEachTable(
      ({ table, chain, handle }) => `replace rule ${table} ${chain} handle ${handle} meta mark 7 accept comment mine`,
    ),
  "the insertion of a rule": (ruleset) =>
    ruleset.forEachTable(({ table, chain }) => `insert rule ${table} ${chain} accept`),
  deactivation: (ruleset) => ruleset.forEachTable(({ table }) => `add table ${table} { flags dormant; }`),
};
