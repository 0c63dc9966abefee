import { existsSync } from "node:fs";
import { resolve } from "node:path";
import { compileProgram } from "./compiled.ts";
import { type Benchmark, summarize } from "./measurement.ts";
import { paired } from "./paired.ts";

const EXECUTABLE = resolve(import.meta.dir, "../../dist/dcos-net");

/** Compares a CNI VERSION call with a hello world program compiled with the same options. */
export const STARTUP: Benchmark = {
  name: "startup",
  runs: 300,
  whyNot: () => (existsSync(EXECUTABLE) ? undefined : "dist/dcos-net is missing; run make build"),
  run: async (runs) => {
    const hello = await compileProgram("test/bench/hello.ts");
    const { dcosNet, baseline } = await paired(
      runs,
      () => timeOf([EXECUTABLE], { CNI_COMMAND: "VERSION" }, '{"cniVersion":"1.0.0"}'),
      () => timeOf([hello], {}, ""),
    );
    return [
      {
        name: "Startup, CNI VERSION",
        reference: "compiled hello world",
        dcosNet: summarize(dcosNet),
        baseline: summarize(baseline),
        budget: { ratio: 1.3 },
      },
    ];
  },
};

/** Returns a command's duration in milliseconds, including process creation and exit. */
function timeOf(command: string[], env: Record<string, string>, stdin: string): number {
  const input = new TextEncoder().encode(stdin);
  const start = Bun.nanoseconds();
  const { exitCode, stdout } = Bun.spawnSync(command, { env, stdin: input, stdout: "pipe", stderr: "pipe" });
  const elapsed = (Bun.nanoseconds() - start) / 1e6;
  if (exitCode !== 0) throw new Error(`${command.join(" ")} exited with status ${exitCode}: ${stdout.toString()}`);
  return elapsed;
}
