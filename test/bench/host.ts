import { linesOf } from "./lines.ts";

/**
 * A child process that runs and times a benchmark in new network and mount namespaces. The kernel removes their
 * contents when the process exits, even after a crash. Requires root.
 * `main` is a script that calls {@link serve} and reads `spec` with {@link hostSpec}.
 */
export class Host<Request, Reply> {
  readonly #child: Bun.Subprocess<"pipe", "pipe", "inherit">;
  readonly #replies: AsyncIterator<string>;

  constructor(main: string, spec: unknown) {
    const command = ["unshare", "--net", "--mount", process.execPath, main, JSON.stringify(spec)];
    this.#child = Bun.spawn(command, { stdio: ["pipe", "pipe", "inherit"] });
    this.#replies = linesOf(this.#child.stdout);
  }

  async send(request: Request): Promise<Reply> {
    this.#child.stdin.write(`${JSON.stringify(request)}\n`);
    await this.#child.stdin.flush();
    const { value, done } = await this.#replies.next();
    if (done) throw new Error("the benchmark host exited; see its output above");
    return JSON.parse(value) as Reply;
  }

  async close(): Promise<void> {
    await this.#child.stdin.end();
    await this.#child.exited;
  }
}

/** Returns the spec that the parent passed to {@link Host}. */
export function hostSpec<Spec>(): Spec {
  return JSON.parse(process.argv[2] ?? "") as Spec;
}

/** Handles requests sequentially until the parent closes the {@link Host}. */
export async function serve<Request, Reply>(answer: (request: Request) => Reply | Promise<Reply>): Promise<void> {
  // By default, a signal would skip the exit handlers that stop the measured programs.
  for (const signal of ["SIGINT", "SIGTERM"] as const) process.once(signal, () => process.exit(1));
  // Isolate the measured programs from the machine's own state.
  for (const directory of ["/run", "/var/lib", "/var/log"]) runTool(["mount", "-t", "tmpfs", "bench", directory]);
  runTool(["ip", "link", "set", "lo", "up"]);
  for await (const line of linesOf(Bun.stdin.stream())) {
    console.log(JSON.stringify(await answer(JSON.parse(line) as Request)));
  }
}

/** Runs a setup command. Throws if it fails. */
export function runTool(command: readonly string[], stdin = ""): void {
  const input = new TextEncoder().encode(stdin);
  const { exitCode, stderr } = Bun.spawnSync([...command], { stdin: input, stdout: "ignore", stderr: "pipe" });
  if (exitCode !== 0) throw new Error(`${command.join(" ")}: ${stderr.toString()}`);
}

/** Returns the duration of `action` in milliseconds. */
export function measureMs(action: () => void): number {
  const start = Bun.nanoseconds();
  action();
  return (Bun.nanoseconds() - start) / 1e6;
}
