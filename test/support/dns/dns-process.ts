import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { HANG_MS, REPLY_SECONDS, until } from "../wait.ts";
import { loopbackDig } from "./dig.ts";

const EXECUTABLE = join(import.meta.dir, "../../../dist/dcos-net");

/** Runs the built executable as a DNS server with a temporary directory. */
export class DnsProcess {
  readonly directory = mkdtempSync(join(tmpdir(), "dcos-net-dns-"));
  port = 0;
  log = "";
  #process: Bun.Subprocess<"ignore", "pipe", "inherit"> | undefined;
  #reading: Promise<void> | undefined;

  get pid(): number {
    return this.#process?.pid ?? 0;
  }

  /** Starts `dns serve` on an ephemeral port with additional options. Tests run on a loopback-only host. */
  static async serve(...options: readonly string[]): Promise<DnsProcess> {
    const served = new DnsProcess();
    const tasks = join(served.directory, "tasks");
    mkdirSync(tasks);
    writeFileSync(join(tasks, "a.yaml"), "framework: web\ntasks: [{ name: shop, addresses: [9.0.1.7] }]\n");
    const listen = options.includes("--listen") ? [] : ["--listen", "127.0.0.1:0"];
    await served.run("dns", "serve", ...listen, "--tasks", tasks, ...options);
    return served;
  }

  /** Starts a server command and waits until it listens. */
  async run(...command: readonly string[]): Promise<void> {
    const child = Bun.spawn([EXECUTABLE, ...command], {
      cwd: this.directory,
      stdio: ["ignore", "pipe", "inherit"],
    });
    this.#process = child;
    this.#reading = (async () => {
      for await (const chunk of child.stdout) this.log += new TextDecoder().decode(chunk);
    })();
    const listening = /"event":"listening".*"port":(\d+)/;
    await this.until(() => listening.test(this.log) || child.exitCode !== null);
    if (child.exitCode !== null) throw new Error(`the DNS server exited: ${this.log}`);
    this.port = Number(listening.exec(this.log)?.[1]);
  }

  async dig(...query: readonly string[]): Promise<string> {
    const command = [...loopbackDig(this.port, REPLY_SECONDS), ...query];
    // Run dig asynchronously, because this process may be the upstream resolver.
    const child = Bun.spawn(command, { stdio: ["ignore", "pipe", "ignore"], timeout: HANG_MS });
    return await new Response(child.stdout).text();
  }

  async until(done: () => boolean | Promise<boolean>): Promise<void> {
    await until(done, () => this.log.slice(-2000));
  }

  /** Stops the server and returns its exit status. */
  async stop(): Promise<number | undefined> {
    this.#process?.kill("SIGTERM");
    const status = await this.#process?.exited;
    await this.#reading;
    rmSync(this.directory, { recursive: true, force: true });
    return status;
  }
}
