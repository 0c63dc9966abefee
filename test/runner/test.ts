import { appendFileSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { follow, interruption, runClosed } from "./closed.ts";
import { bounded } from "./failure.ts";
import { readRecords, type TestRecord } from "./record.ts";
import { TIERS, type Tier } from "./tiers.ts";

// Runs the tiers of tests, shows their output, then tells again how each test failed, and ends with the line `N passed,
// N failed, N skipped` over all of them. Some of the tiers run beside the others, and their output comes last. A tier
// that can't run here is skipped with the reason; with CI=true in the environment it has failed. Exit status: 0 when
// nothing failed, 1 otherwise, 2 wrong usage; when a signal ends the run, 128 and its number.

const ROOT = join(import.meta.dir, "../..");
const STRICT = process.env["CI"] === "true";
/** Proves that the lists have all that tests call. Elsewhere they may take what somebody has installed otherwise. */
const LISTED = STRICT && Bun.which("dpkg-query") !== null;
/** How a runner ends whose tests failed. */
const FAILED_TESTS = "ended with status 1";
/** Of one failure, in the list at the end. */
const DETAIL_LINES = 160;

interface RunOptions {
  readonly grep: string;
  /** For records, and for what is temporary. */
  readonly directory: string;
  readonly output?: string;
}

interface Result {
  readonly tier: Tier;
  readonly records: readonly TestRecord[];
  readonly seconds: number;
}

function filesOf(tier: Tier): string[] {
  return tier.files.flatMap((pattern) => [...new Bun.Glob(pattern).scanSync({ cwd: ROOT })]).sort();
}

/** Why the tier can't run on this machine; undefined when it can. */
function whyNot(tier: Tier): string | undefined {
  const missing = tier.programs.filter((program) => Bun.which(program) === null);
  if (missing.length > 0) return `not installed: ${missing.join(", ")}`;
  if (tier.needsRoot && process.getuid?.() !== 0) return "needs root";
  return undefined;
}

function commandOf(tier: Tier, files: readonly string[], record: string, grep: string): string[] {
  const script = join(import.meta.dir, `run-${tier.runner}.ts`);
  return [process.execPath, "--bun", script, record, grep, ...files];
}

/** A run that ends in another way than its tests did has failed, whatever its tests said: it crashed, ran out of time,
 *  could not load its files, or found no test in them. */
function closing(tier: Tier, ended: string | undefined, records: readonly TestRecord[], grep: string): TestRecord[] {
  const failed = (reason: string): TestRecord[] => [{ outcome: "failed", name: `tier ${tier.name}`, reason }];
  if (ended === undefined) return records.length === 0 && grep === "" ? failed("ran no test") : [];
  if (ended === FAILED_TESTS && records.some(({ outcome }) => outcome === "failed")) return [];
  const last = records.at(-1)?.name;
  return failed(last === undefined ? `${ended} before the first test` : `${ended} after "${last}"`);
}

/** `output`: a file for what the tier prints; without it, that is shown at once. */
async function runTier(tier: Tier, { grep, directory, output }: RunOptions): Promise<Result> {
  const start = Bun.nanoseconds();
  const say = (text: string): void => (output === undefined ? console.log(text) : appendFileSync(output, `${text}\n`));
  const result = (records: readonly TestRecord[]): Result => ({
    tier,
    records,
    seconds: (Bun.nanoseconds() - start) / 1e9,
  });
  const files = filesOf(tier);
  if (files.length === 0)
    return result([{ outcome: "failed", name: `tier ${tier.name}`, reason: "has no test files" }]);
  say(`\n=== ${tier.name}: ${files.length} files`);
  const reason = whyNot(tier);
  if (reason !== undefined) {
    say(`can't run here: ${reason}`);
    return result([{ outcome: STRICT ? "failed" : "skipped", name: `tier ${tier.name}`, reason }]);
  }
  const record = join(directory, tier.name);
  const command = commandOf(tier, files, record, grep);
  const { limitSeconds, packages = "test", fetches = false } = tier;
  const only = LISTED ? packages : undefined;
  const ended = await runClosed(command, { cwd: ROOT, directory, output, limitSeconds, only, offline: !fetches });
  const records = readRecords(record);
  return result([...records, ...closing(tier, ended, records, grep)]);
}

/** Runs tiers one after the other. */
async function runInTurn(tiers: readonly Tier[], options: RunOptions): Promise<Result[]> {
  const results: Result[] = [];
  for (const tier of tiers) if (interruption() === undefined) results.push(await runTier(tier, options));
  return results;
}

/** Runs all lanes at once, and shows the output of each after that of the one before. */
async function runTiers(tiers: readonly Tier[], grep: string, directory: string): Promise<Result[]> {
  const [first = [], ...others] = Map.groupBy(tiers, ({ lane }) => lane).values();
  const beside = others.map((lane, index) => {
    const output = join(directory, `output-${index}`);
    return { output, running: runInTurn(lane, { grep, directory, output }) };
  });
  const results = await runInTurn(first, { grep, directory });
  for (const { output, running } of beside) {
    await follow(output, running);
    results.push(...(await running));
  }
  return results;
}

function count(records: readonly TestRecord[]): string {
  const of = (outcome: TestRecord["outcome"]): number => records.filter((record) => record.outcome === outcome).length;
  return `${of("passed")} passed, ${of("failed")} failed, ${of("skipped")} skipped`;
}

function list(title: string, records: readonly TestRecord[]): void {
  if (records.length === 0) return;
  console.log(`\n${title}:`);
  for (const { name, reason, detail } of records) {
    console.log(`  ${name}${reason === undefined ? "" : `: ${reason}`}`);
    if (detail !== undefined) console.log(bounded(detail, DETAIL_LINES).replaceAll(/^/gm, "    "));
  }
}

function summarise(results: readonly Result[]): boolean {
  const all = results.flatMap(({ records }) => records);
  list(
    "Skipped",
    all.filter(({ outcome }) => outcome === "skipped"),
  );
  const failed = all.filter(({ outcome }) => outcome === "failed");
  list("Failed", failed);
  // Whoever sees only the end of a long output still learns what failed.
  list(
    "In short",
    failed.map(({ outcome, name, reason, detail = "" }) => ({
      outcome,
      name,
      reason: reason ?? detail.replace(/\n.*/s, ""),
    })),
  );
  console.log("");
  for (const { tier, records, seconds } of results) {
    console.log(`${tier.name.padEnd(8)} ${seconds.toFixed(1).padStart(6)} s  ${count(records)}`);
  }
  if (all.length === 0) console.log("no test ran");
  console.log(count(all));
  return all.length > 0 && failed.length === 0;
}

/** The tiers named in `names` (comma-separated); when it is empty, all that nobody has to ask for. Undefined when a name
 *  is unknown. */
function chosen(names: string): Tier[] | undefined {
  if (names === "") return TIERS.filter(({ onlyAsked = false }) => STRICT || !onlyAsked);
  const wanted = names.split(",");
  return wanted.every((name) => TIERS.some((tier) => tier.name === name))
    ? TIERS.filter(({ name }) => wanted.includes(name))
    : undefined;
}

const { values } = parseArgs({
  options: { tier: { type: "string", default: "" }, grep: { type: "string", default: "" } },
});
const tiers = chosen(values.tier);
if (tiers === undefined) {
  console.error(`${values.tier}: no such tier; there are ${TIERS.map(({ name }) => name).join(", ")}`);
  process.exit(2);
}
const directory = mkdtempSync(join(tmpdir(), "dcos-net-test-"));
let results: readonly Result[];
try {
  results = await runTiers(tiers, values.grep, directory);
} finally {
  rmSync(directory, { recursive: true, force: true });
}
const interrupted = interruption();
if (interrupted === undefined) {
  process.exitCode = summarise(results) ? 0 : 1;
} else {
  console.error(`\nThe run was ended by ${interrupted.signal}.`);
  process.exitCode = interrupted.status;
}
