import { join } from "node:path";
import { linesOf } from "./lines.ts";
import type { Reply, Request } from "./lookup-client-main.ts";

/** A DNS client in a container's network namespace. It queries 127.0.0.11, as the container's programs do. */
export class LookupClient {
  readonly #child: Bun.Subprocess<"pipe", "pipe", "inherit">;
  readonly #replies: AsyncIterator<string>;

  /** `proc` is the /proc directory of the container's process. */
  constructor(proc: string) {
    const main = join(import.meta.dir, "lookup-client-main.ts");
    this.#child = Bun.spawn(["nsenter", `--net=${proc}/ns/net`, process.execPath, main], {
      stdio: ["pipe", "pipe", "inherit"],
    });
    this.#replies = linesOf(this.#child.stdout);
  }

  /** Returns the median latency of sequential lookups in microseconds. Throws unless each one returns `address`. */
  async measureLatency(name: string, address: string, count: number): Promise<number> {
    return (await this.#send({ action: "measure", name, address, count })).value;
  }

  /** Polls until the name resolves to an address other than `ignored`. Returns that address and the Unix time in ms. */
  async waitForName(name: string, ignored: string): Promise<{ readonly address: string; readonly at: number }> {
    const { address, value } = await this.#send({ action: "wait", name, ignored });
    return { address, at: value };
  }

  async close(): Promise<void> {
    this.#child.kill();
    await this.#child.exited;
  }

  async #send(request: Request): Promise<Reply> {
    this.#child.stdin.write(`${JSON.stringify(request)}\n`);
    await this.#child.stdin.flush();
    const { value, done } = await this.#replies.next();
    if (done) throw new Error("the lookup client exited; see its output above");
    return JSON.parse(value) as Reply;
  }
}
