import { randomInt } from "node:crypto";
import { join } from "node:path";
import { NODE_SETTINGS } from "../agent/config/node.ts";
import { type LabLayout, labLayout } from "../lab/layout.ts";

const EXECUTABLE = join(import.meta.dir, "../dist/dcos-net");
const LAB_DIR = NODE_SETTINGS.lab_dir.fallback;
const STEP_LIMIT_MS = 180_000;
const RETRY_MS = 200;
/** The system directories come first, because a Docker client from another source may not support Debian's engine. */
const ENVIRONMENT = { PATH: `/usr/sbin:/usr/bin:/sbin:/bin:${process.env["PATH"] ?? ""}`, DCOS_NET_LAB_DIR: LAB_DIR };

/** A `dcos-net lab` command. */
export interface LabCommand {
  /** The arguments after `lab`, without the lab's name. */
  readonly args: readonly string[];
  /** The prompt and command line that the demo prints. */
  readonly line: string;
}

export function onMachine(...args: string[]): LabCommand {
  return { args, line: `$ dcos-net lab ${quote(args)}` };
}

export function onHost(host: string, ...command: string[]): LabCommand {
  return { args: ["exec", "--node", host, "--", ...command], line: `${host}$ ${quote(command)}` };
}

export function inContainer(name: string, ...command: string[]): LabCommand {
  return { args: ["exec", "--name", name, "--", ...command], line: `${name}$ ${quote(command)}` };
}

export function inDockerContainer(host: string, name: string, script: string): LabCommand {
  return { args: onHost(host, "docker", "exec", name, "sh", "-ec", script).args, line: `${name}$ ${script}` };
}

function quote(words: readonly string[]): string {
  return words.map((word) => (/^[\w@:=/.,-]+$/.test(word) ? word : `'${word}'`)).join(" ");
}

/** Runs commands in the demo's lab. */
export class DemoLab {
  /** The name is random. A PID would not be unique, because several PID namespaces can share the lab directory. */
  readonly layout: LabLayout = labLayout(LAB_DIR, `demo-${randomInt(1e6)}`);
  readonly #signal: AbortSignal;

  /** `signal` terminates the current command, and rejects all later ones except {@link down}. */
  constructor(signal: AbortSignal) {
    this.#signal = signal;
  }

  /** Returns the command's standard output. Throws with all of its output unless it exits 0. */
  async run(command: LabCommand): Promise<string> {
    this.#signal.throwIfAborted();
    return await this.#spawn(command, this.#signal);
  }

  /** Like {@link run}, but first prints the command. */
  show(command: LabCommand): Promise<string> {
    console.log(command.line);
    return this.run(command);
  }

  /** Repeats a command until it succeeds with output that matches `wanted`. */
  async waitFor(command: LabCommand, wanted: RegExp): Promise<void> {
    const deadline = performance.now() + STEP_LIMIT_MS;
    for (;;) {
      try {
        requireMatch(await this.run(command), wanted);
        return;
      } catch (error) {
        if (this.#signal.aborted || performance.now() > deadline) throw error;
      }
      await Bun.sleep(RETRY_MS);
    }
  }

  async down(): Promise<void> {
    const command = onMachine("down");
    console.log(command.line);
    await this.#spawn(command);
  }

  async #spawn({ args: [verb = "", ...args], line }: LabCommand, signal?: AbortSignal): Promise<string> {
    const child = Bun.spawn([EXECUTABLE, "lab", verb, "--lab", this.layout.name, ...args], {
      env: ENVIRONMENT,
      stdio: ["ignore", "pipe", "pipe"],
      timeout: STEP_LIMIT_MS,
      // Leave the terminal's process group, so that only the demo receives Ctrl-C.
      detached: true,
      ...(signal && { signal }),
    });
    const [stdout, stderr, status] = await Promise.all([child.stdout.text(), child.stderr.text(), child.exited]);
    if (status === 0) return stdout.trimEnd();
    throw new Error(`this command exited with status ${status}:\n${line}\n${stdout}${stderr}`.trimEnd());
  }
}

export function requireMatch(output: string, wanted: RegExp): void {
  if (!wanted.test(output)) throw new Error(`this output does not match ${wanted}:\n${output}`);
}
