import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePort } from "../free-port.ts";
import { HANG_MS } from "../wait.ts";

/** Installed by Debian's `zookeeper` package. */
const JAR = "/usr/share/java/zookeeper.jar";
const ANSWER_MS = 1000;

/** Returns the reason ZooKeeper cannot run on this machine, or undefined if it can. */
export function zooKeeperProblem(): string | undefined {
  if (!existsSync(JAR)) return "the Debian package zookeeper is not installed";
  return Bun.which("java") === null ? "there is no java" : undefined;
}

export interface ZooKeeperSettings {
  readonly address: string;
  readonly port: number;
  readonly tickMs: number;
  readonly maxSessionMs: number;
  /** Further lines of the configuration file. */
  readonly more?: readonly string[];
}

/** Writes a server's configuration into its data directory, and returns the command that starts the server. */
export function configureZooKeeper(directory: string, settings: ZooKeeperSettings): string[] {
  const lines = [
    `tickTime=${settings.tickMs}`,
    `maxSessionTimeout=${settings.maxSessionMs}`,
    `dataDir=${directory}`,
    `clientPortAddress=${settings.address}`,
    `clientPort=${settings.port}`,
    "admin.enableServer=false",
    "4lw.commands.whitelist=srvr",
    ...(settings.more ?? []),
  ];
  writeFileSync(join(directory, "zoo.cfg"), `${lines.join("\n")}\n`);
  return [
    ...["java", "-Xmx128m", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData", "-cp", `${directory}:${JAR}`],
    ...["org.apache.zookeeper.server.quorum.QuorumPeerMain", join(directory, "zoo.cfg")],
  ];
}

/** A real ZooKeeper server on loopback with a temporary data directory. */
export class ZooKeeperServer {
  readonly port: number;
  readonly #directory = mkdtempSync(join(tmpdir(), "dcos-net-zookeeper-"));
  readonly #command: string[];
  #process: Bun.Subprocess | undefined;

  private constructor(port: number, tickMs: number, maxSessionMs: number) {
    this.port = port;
    this.#command = configureZooKeeper(this.#directory, { address: "127.0.0.1", port, tickMs, maxSessionMs });
  }

  /** Starts a server that grants sessions from 2 ticks to `maxSessionMs`. */
  static async create(tickMs: number, maxSessionMs = 20 * tickMs): Promise<ZooKeeperServer> {
    const server = new ZooKeeperServer(await freePort(), tickMs, maxSessionMs);
    try {
      await server.start();
      return server;
    } catch (error) {
      await server.remove();
      throw error;
    }
  }

  /** Starts the server with the existing data and waits until it is ready. */
  async start(): Promise<void> {
    this.#process = Bun.spawn({
      cmd: this.#command,
      stdout: "ignore",
      stderr: "ignore",
    });
    const until = performance.now() + HANG_MS;
    while (!(await this.#serves())) {
      if (performance.now() > until || this.#process.exitCode !== null) throw new Error("ZooKeeper did not start");
      await Bun.sleep(100);
    }
  }

  /** Kills the server to simulate a crash. The data directory is kept. */
  async kill(): Promise<void> {
    this.#process?.kill("SIGKILL");
    await this.#process?.exited;
    this.#process = undefined;
  }

  /** Suspends the server while its connections stay open. */
  freeze(): void {
    this.#process?.kill("SIGSTOP");
  }

  thaw(): void {
    this.#process?.kill("SIGCONT");
  }

  async remove(): Promise<void> {
    await this.kill();
    rmSync(this.#directory, { recursive: true, force: true });
  }

  /** The `srvr` command returns more than one line only if the server is ready. */
  async #serves(): Promise<boolean> {
    const { promise, resolve } = Promise.withResolvers<string>();
    let text = "";
    const socket = connect(this.port, "127.0.0.1", () => socket.write("srvr"));
    socket.on("data", (data) => {
      text += data.toString();
    });
    // During startup, the server can accept a connection and never respond.
    socket.setTimeout(ANSWER_MS, () => socket.destroy());
    socket.on("error", () => resolve(""));
    socket.on("close", () => resolve(text));
    return (await promise).includes("Mode:");
  }
}
