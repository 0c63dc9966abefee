import { spawn } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import type { L7Case, L7Result } from "./l7-case.ts";

/** The programs required to run the cases. */
export const HAPROXY = { programs: ["haproxy", "openssl", "ip", "unshare"] };

const INSIDE = fileURLToPath(new URL("./l7-inside.ts", import.meta.url));

/**
 * Runs a test/support program in a private network namespace and returns its output. Its child processes exit with it.
 */
export async function insideNetwork(program: string, ...args: readonly string[]): Promise<string> {
  const apart = ["--net", "--pid", "--fork", "--mount-proc", "--kill-child"];
  const child = spawn("unshare", [...apart, process.execPath, program, ...args], { stdio: ["ignore", "pipe", "pipe"] });
  const [stdoutChunks, stderrChunks]: [Buffer[], Buffer[]] = [[], []];
  child.stdout.on("data", (chunk: Buffer) => stdoutChunks.push(chunk));
  child.stderr.on("data", (chunk: Buffer) => stderrChunks.push(chunk));
  const status = await new Promise((end) => child.once("close", end));
  if (status !== 0)
    throw new Error(
      `${program} exited with status ${status}: ${Buffer.concat(stderrChunks)}${Buffer.concat(stdoutChunks)}`,
    );
  return Buffer.concat(stdoutChunks).toString();
}

/** Runs the cases sequentially, each with a new load balancer and HAProxy. */
export async function runL7Cases(cases: readonly L7Case[]): Promise<readonly L7Result[]> {
  const directory = mkdtempSync(join(tmpdir(), "l7-"));
  try {
    writeFileSync(`${directory}/cases.json`, JSON.stringify(cases));
    await insideNetwork(INSIDE, directory);
    return JSON.parse(readFileSync(`${directory}/results.json`, "utf8")) as readonly L7Result[];
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}
