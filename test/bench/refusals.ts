import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { compileProgram } from "./compiled.ts";
import { type Benchmark, budgetUsage, type Measurement, summarize } from "./measurement.ts";
import type { Cost, Reader } from "./refusals-reader.ts";

const TIME_BUDGET = { max: 1000 };
const MEMORY_BUDGET = { max: 100 };
const WORST_SHOWN = 6;

const repeat = (count: number, item: (index: number) => string, separator = ""): string =>
  Array.from({ length: count }, (_, index) => item(index)).join(separator);
const brackets = (depth: number): string => "[".repeat(depth) + "]".repeat(depth);
const jsonKeys = (count: number): string => repeat(count, (n) => `"k${n}":1`, ",");
const address = (n: number): string => `10.0.${n >> 8}.${n & 255}`;
const jsonTasks = (portKey: string): string => {
  const task = (n: number) => ({ name: `web-${n}`, addresses: [address(n)], ports: [{ [portKey]: 80 }] });
  return JSON.stringify({ tasks: Array.from({ length: 10_000 }, (_, n) => task(n)) }, undefined, 2);
};
const yamlTasks = (): string =>
  `tasks:\n${repeat(10_000, (n) => `  - name: web-${n}\n    addresses: [${address(n)}]\n    ports: [{container: 80}]\n`)}`;

/** `refusal` is a part of the expected message. Valid inputs have none, and show what a refusal is compared with. */
type Input = readonly [title: string, reader: Reader, generate: () => string, refusal?: string];

const INPUTS: readonly Input[] = [
  ["Tasks, nested brackets", "tasks", () => `tasks: ${brackets(1_500_000)}`, "nested"],
  ["Tasks, nested block lists", "tasks", () => `${"- ".repeat(1_500_000)}x`, "nested"],
  ["Tasks, 900,000 items", "tasks", () => `tasks:\n${"- a\n".repeat(900_000)}`, "items"],
  ["Tasks, many short lists", "tasks", () => `tasks:\n${`- [${"a,".repeat(200)}]\n`.repeat(9000)}`, "values"],
  ["Tasks, a repeated key", "tasks", () => "a: 1\n".repeat(800_000), "keys"],
  ["Tasks, stray brackets", "tasks", () => `a: 1\n${"]".repeat(3_000_000)}`, "Unexpected"],
  ["Tasks, blank lines", "tasks", () => `a:${"\n".repeat(3_000_000)}]`, "blank lines"],
  ["Tasks, one long line", "tasks", () => "word ".repeat(800_000), "expected an object"],
  ["Tasks, alias bomb", "tasks", () => `- &a0 x\n${repeat(40, (n) => `- &a${n + 1} [*a${n}, *a${n}]\n`)}`, "aliases"],
  ["Tasks, 10,000 invalid in JSON", "tasks", () => jsonTasks("contaner"), "not a known key"],
  ["Tasks, 10,000 in truncated JSON", "tasks", () => jsonTasks("container").slice(0, -9), "end of file"],
  ["Tasks, 10,000 in YAML, then a typo", "tasks", () => `${yamlTasks()}  - name: [a\n`, "]"],
  ["Tasks, 10,000 valid in YAML", "tasks", yamlTasks],
  ["Tasks, 10,000 valid in JSON", "tasks", () => jsonTasks("container")],
  ["Policy, 100,000 labels", "policies", () => `tasks:\n labels:\n${repeat(100_000, (n) => `  k${n}: v\n`)}`, "keys"],
  ["Policy, empty documents", "policies", () => "---\n".repeat(500_000), "documents"],
  ["Settings, unknown keys", "settings", () => `{${jsonKeys(90_000)}}`, "more settings are unknown"],
  ["Settings, duplicate keys", "settings", () => `{${repeat(90_000, () => '"a":1', ",\n")}}`, "unknown setting"],
  ["Settings, one long word", "settings", () => `[${"a".repeat(4_000_000)}`, "not a valid value"],
  ["Nodes file, 5 million objects", "nodes", () => `{"nodes":[${"{},".repeat(5_000_000)}{}]}`, "entries"],
  ["Pool, unknown fields", "pool", () => `{${jsonKeys(90_000)}}`, "missing"],
  ["Compose, 100,000 keys", "compose", () => repeat(100_000, (n) => `k${n}: v\n`), "keys"],
  ["CNI, nested brackets", "cni", () => `{"a":${brackets(500_000)}}`, "nested"],
  ["Backup, nested brackets", "backup", () => brackets(8_000_000), "nested"],
  ["API body, 300,000 objects", "api", () => `[${"{},".repeat(300_000)}{}]`, "entries"],
];

/** Measures the CPU time and the growth of peak memory with which the readers of users' files refuse bad input. */
export const REFUSALS: Benchmark = {
  name: "refusals",
  runs: 3,
  whyNot: () => undefined,
  async run(runs) {
    const directory = mkdtempSync(join(tmpdir(), "refusals-"));
    try {
      const measurements: Measurement[] = [];
      for (const input of INPUTS) measurements.push(...(await measure(input, join(directory, "input"), runs)));
      const worst = measurements
        .filter(({ budget }) => budget !== undefined)
        .sort((a, b) => (budgetUsage(b) ?? 0) - (budgetUsage(a) ?? 0));
      return [...worst.slice(0, WORST_SHOWN), ...measurements.filter(({ budget }) => budget === undefined)];
    } finally {
      rmSync(directory, { recursive: true });
    }
  },
};

async function measure([title, reader, generate, refusal]: Input, path: string, runs: number): Promise<Measurement[]> {
  writeFileSync(path, generate());
  const program = await compileProgram("test/bench/refusals-reader.ts");
  const costs: Cost[] = [];
  while (costs.length < runs) {
    const cost: Cost = await Bun.$`${program} ${reader} ${path}`.json();
    const isExpected = refusal === undefined ? cost.refusal === undefined : cost.refusal?.includes(refusal);
    if (!isExpected) throw new Error(`${title}: ${cost.refusal ?? "the input was accepted"}`);
    costs.push(cost);
  }
  const [time, memory] = [summarize(costs.map(({ cpuMs }) => cpuMs)), summarize(costs.map((cost) => cost.megabytes))];
  const hasBudget = refusal !== undefined;
  return [
    { name: `${title}: CPU time`, dcosNet: time, ...(hasBudget && { budget: TIME_BUDGET }) },
    { name: `${title}: peak memory`, unit: "MB", dcosNet: memory, ...(hasBudget && { budget: MEMORY_BUDGET }) },
  ];
}
