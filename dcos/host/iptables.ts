import {
  describeFailure,
  type ProgramResult,
  runSystemProgram,
  type SystemProgramRunner,
} from "../../agent/host/system-program.ts";
import type { Family } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";

const PROGRAM = { 4: "iptables", 6: "ip6tables" } as const;
/** The exit status if another process holds the xtables lock or changed the table concurrently. */
const BUSY_STATUS = 4;
const MAX_ATTEMPTS = 5;
const RETRY_DELAY_MS = 100;

export interface IptablesChain {
  readonly family: Family;
  readonly table: "filter" | "nat";
  readonly chain: string;
}

export interface IptablesRule extends IptablesChain {
  /** The match arguments, without the comment. */
  readonly matches: readonly string[];
  readonly comment?: string;
  readonly target: string;
}

/** Runs the host's iptables for the few fixed rules of a migrated host. Methods reject with a NetError. */
export class Iptables {
  readonly #run: SystemProgramRunner;
  /** Releases before 1.4.20 have no lock and reject the option that waits for it. */
  #canWait = true;

  constructor(run: SystemProgramRunner = runSystemProgram) {
    this.#run = run;
  }

  /** Returns the kernel interface that `iptables` uses, or undefined if the program is not installed. */
  async backend(): Promise<"legacy" | "nftables" | undefined> {
    try {
      const result = await this.#run(PROGRAM[4], ["--version"]);
      if (result.status !== 0) throw new NetError("io", { tried: "run iptables", reason: describeFailure(result) });
      return result.stdout.includes("nf_tables") ? "nftables" : "legacy";
    } catch (error) {
      if (error instanceof NetError && error.code === "not-found") return undefined;
      throw error;
    }
  }

  /** Returns a chain's rules in order, as `iptables -S` prints them. Use {@link isListedAs} to find a rule. */
  async list(chain: IptablesChain): Promise<string[]> {
    const { stdout } = await this.#execute(chain, "-S", []);
    return stdout.split("\n").flatMap((line) => (line.startsWith("-A ") ? line.trim() : []));
  }

  async add(rule: IptablesRule, position: "first" | "last"): Promise<void> {
    await this.#execute(rule, position === "first" ? "-I" : "-A", buildArguments(rule));
  }

  /** Deletes the first copy of a rule. */
  async delete(rule: IptablesRule): Promise<void> {
    await this.#execute(rule, "-D", buildArguments(rule));
  }

  async #execute(
    { family, table, chain }: IptablesChain,
    verb: string,
    rest: readonly string[],
  ): Promise<ProgramResult> {
    const args = ["-t", table, verb, chain, ...rest];
    for (let attempt = 1; ; attempt++) {
      const result = await this.#run(PROGRAM[family], this.#canWait ? ["-w", ...args] : args);
      if (result.status === 0) return result;
      if (this.#canWait && /(?:unknown|invalid) option\W+w\b/i.test(result.stderr)) this.#canWait = false;
      else if (result.status === BUSY_STATUS && attempt < MAX_ATTEMPTS) await Bun.sleep(RETRY_DELAY_MS);
      else {
        const tried = `run \`${PROGRAM[family]} ${args.join(" ")}\``;
        throw new NetError("kernel", { tried, reason: describeFailure(result) });
      }
    }
  }
}

/**
 * Returns true if a line from {@link Iptables.list} shows the rule. The comment identifies a rule that has one, because
 * iptables prints matches in a form that depends on its release.
 */
export function isListedAs(rule: IptablesRule, line: string): boolean {
  const { chain, comment, target } = rule;
  if (comment === undefined) return line === ["-A", chain, ...buildArguments(rule)].join(" ");
  return [comment, `"${comment}"`].some((text) => line.endsWith(` --comment ${text} -j ${target}`));
}

function buildArguments({ matches, comment, target }: IptablesRule): string[] {
  return [...matches, ...(comment === undefined ? [] : ["-m", "comment", "--comment", comment]), "-j", target];
}
