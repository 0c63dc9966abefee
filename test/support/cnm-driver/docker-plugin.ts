import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { ClusterNetworkRequest } from "../../../cnm-driver/binding.ts";
import { DockerDriver } from "../../../cnm-driver/driver.ts";
import type { DockerOverlay } from "../../../cnm-driver/overlay.ts";
import { openPluginSocket, type PluginSocket } from "../../../cnm-driver/socket.ts";
import { linuxFiles } from "../../../kernel/system/file.ts";
import { parseIp, parsePrefix } from "../../../lib/address.ts";
import { systemClock } from "../../../lib/clock.ts";
import type { Files } from "../../../lib/storage/files.ts";
import { type FakeKernel, openFake } from "../../fake-kernel/kernel.ts";

const QUIET = { debug: () => {}, info: () => {}, warn: () => {}, error: () => {} };

/** The node's subnets in the test overlays: one dual-stack and one IPv4-only. */
export const OVERLAYS: readonly DockerOverlay[] = [
  {
    name: "dcos",
    bridge: "d-dcos",
    cniBridge: "m-dcos",
    mtu: 1420,
    pools: [
      { pool: parsePrefix("9.0.1.128/25"), gateway: parseIp("9.0.1.129"), range: parsePrefix("9.0.0.0/8") },
      {
        pool: parsePrefix("fd01:b::1:8000:0:0/81"),
        gateway: parseIp("fd01:b::1:8000:0:1"),
        range: parsePrefix("fd01:b::/64"),
      },
    ],
    overlayRanges: [parsePrefix("9.0.0.0/8"), parsePrefix("10.64.0.0/16"), parsePrefix("fd01:b::/64")],
  },
  {
    name: "small",
    bridge: "d-small",
    cniBridge: "m-small",
    mtu: 1420,
    pools: [{ pool: parsePrefix("10.64.1.4/30"), gateway: parseIp("10.64.1.5"), range: parsePrefix("10.64.0.0/16") }],
    overlayRanges: [parsePrefix("9.0.0.0/8"), parsePrefix("10.64.0.0/16"), parsePrefix("fd01:b::/64")],
  },
];

export interface Reply {
  readonly status: number;
  readonly body: Readonly<Record<string, unknown>>;
}

/** Runs the plugin on a real socket with a fake kernel and a temporary directory. */
export class DockerPlugin {
  readonly kernel: FakeKernel = openFake();
  readonly directory = mkdtempSync(join(tmpdir(), "docker-plugin-"));
  readonly path = join(this.directory, "dcos.sock");
  /** Called when the driver needs a cluster network that the node does not have. */
  createClusterNetwork: ((request: ClusterNetworkRequest) => Promise<void>) | undefined;
  #driver: DockerDriver = this.#newDriver();
  #socket: PluginSocket | undefined;

  static async open(overlays: readonly DockerOverlay[] | undefined = OVERLAYS): Promise<DockerPlugin> {
    const plugin = new DockerPlugin();
    await plugin.#listen();
    if (overlays !== undefined) plugin.driver.overlays.set(overlays);
    return plugin;
  }

  get driver(): DockerDriver {
    return this.#driver;
  }

  /** Simulates a restart after SIGKILL: a new instance loads the state from disk. */
  async restart(): Promise<void> {
    await this.#socket?.close();
    this.#driver = this.#newDriver();
    this.#driver.overlays.set(OVERLAYS);
    await this.#listen();
  }

  /** Sends a POST request as Docker does, with no content type and an optional body. */
  async call(method: string, body?: object | string): Promise<Reply> {
    const response = await fetch(`http://plugin.moby.localhost/${method}`, {
      method: "POST",
      unix: this.path,
      headers: { Accept: "application/vnd.docker.plugins.v1.2+json" },
      ...(body === undefined ? {} : { body: typeof body === "string" ? body : JSON.stringify(body) }),
    });
    return { status: response.status, body: (await response.json()) as Reply["body"] };
  }

  /** Returns the names and contents of all files in the plugin's directory, except the socket. */
  state(): string {
    const names = [...new Bun.Glob("**/*").scanSync({ cwd: this.directory, dot: true })].filter(
      (name) => !name.endsWith(".sock") && !name.endsWith("/lock") && !name.includes(".dcos-net/"),
    );
    const content = (name: string) => new TextDecoder().decode(linuxFiles.read(join(this.directory, name)));
    return names
      .sort()
      .map((name) => `${name}: ${content(name)}`)
      .join("\n");
  }

  async close(): Promise<void> {
    await this.#socket?.close();
    rmSync(this.directory, { recursive: true });
  }

  async #listen(): Promise<void> {
    this.#socket = openPluginSocket(this.path, (method, text) => this.#driver.answer(method, text));
  }

  get files(): Files {
    // The machine's own lock directory is writable only by root.
    const redirect = (path: string): string => path.replace(/^\/run\/dcos-net/, join(this.directory, ".dcos-net"));
    return {
      ...linuxFiles,
      makeDirectory: (path, mode) => linuxFiles.makeDirectory(redirect(path), mode),
      lock: (path, waitMs) => linuxFiles.lock(redirect(path), waitMs),
      list: (path) => linuxFiles.list(redirect(path)),
      read: (path, limit) => linuxFiles.read(redirect(path), limit),
      write: (path, content, mode) => linuxFiles.write(redirect(path), content, mode),
      remove: (path) => linuxFiles.remove(redirect(path)),
      stat: (path) => linuxFiles.stat(redirect(path)),
    };
  }

  #newDriver(): DockerDriver {
    return new DockerDriver({
      kernel: this.kernel,
      files: this.files,
      clock: systemClock,
      log: QUIET,
      stateDir: join(this.directory, "state"),
      dataDir: join(this.directory, "leases"),
      bootId: "boot",
      serviceRanges: () => ["198.51.100.1/32", "11.0.0.0/8", "fd01:c::/64"].map(parsePrefix),
      createClusterNetwork: async (request) => this.createClusterNetwork?.(request),
    });
  }
}
