import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { OPTIONS } from "../../scripts/build-options.ts";
import { type Benchmark, summarize } from "./measurement.ts";
import { paired } from "./paired.ts";

const EXECUTABLE = resolve(import.meta.dir, "../../dist/dcos-net");

/** Compares a CNI VERSION call with a hello world program compiled with the same options. */
export const STARTUP: Benchmark = {
  name: "startup",
  runs: 300,
  whyNot: () => (existsSync(EXECUTABLE) ? undefined : "dist/dcos-net is missing; run make build"),
  run: async (runs) => {
    const directory = mkdtempSync(join(tmpdir(), "dcos-net-bench-"));
    try {
      const hello = compileHello(directory);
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
    } finally {
      rmSync(directory, { recursive: true, force: true });
    }
  },
};

function compileHello(directory: string): string {
  const outfile = join(directory, "hello");
  writeFileSync(join(directory, "hello.ts"), 'console.log("hello");\n');
  const command = [process.execPath, "build", ...OPTIONS, `--outfile=${outfile}`, join(directory, "hello.ts")];
  const { exitCode, stderr } = Bun.spawnSync(command);
  if (exitCode !== 0) throw new Error(stderr.toString());
  return outfile;
}

/** Returns a command's duration in milliseconds, including process creation and exit. */
function timeOf(command: string[], env: Record<string, string>, stdin: string): number {
  const input = new TextEncoder().encode(stdin);
  const start = Bun.nanoseconds();
  const { exitCode, stdout } = Bun.spawnSync(command, { env, stdin: input, stdout: "pipe", stderr: "pipe" });
  const elapsed = (Bun.nanoseconds() - start) / 1e6;
  if (exitCode !== 0) throw new Error(`${command.join(" ")} exited with status ${exitCode}: ${stdout.toString()}`);
  return elapsed;
}
