import { DockerDriver } from "../../cnm-driver/driver.ts";
import { dockerEngine } from "../../cnm-driver/engine.ts";
import { Reconciler } from "../../cnm-driver/reconcile.ts";
import { Repairer } from "../../cnm-driver/repair.ts";
import { openPluginSocket, type PluginSocket } from "../../cnm-driver/socket.ts";
import type { Config } from "../../host/config.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { type Clock, systemClock } from "../../lib/clock.ts";
import { messageOf } from "../../lib/error.ts";
import type { Files } from "../../lib/files.ts";
import type { Log } from "../../lib/log.ts";
import { type Loop, startLoop } from "../../lib/loop.ts";
import type { Retries } from "../../lib/retries.ts";
import { waitingSockets } from "../diagnosis/containers.ts";
import { holderOf } from "../diagnosis/port-holder.ts";
import type { AppliedOverlay, RunningFeature } from "../feature.ts";
import { dockerOverlays } from "./overlays.ts";

const MIN_GAP_MS = 500;
const MAX_GAP_MS = 5000;
const FIRST_RETRY_MS = 1000;
const MAX_RETRY_MS = 10_000;

export interface DockerParts {
  readonly config: Config;
  readonly kernel: Kernel;
  readonly files: Files;
  readonly log: Log;
  readonly retries: Retries;
  readonly bootId: string;
  readonly clock?: Clock;
}

/** The agent's part for Docker. */
export interface DockerService extends RunningFeature {
  /** The bridges of all networks that Docker has from us. */
  readonly bridges: () => readonly string[];
}

/** Opens the plugin socket, before anything else is known, and starts to keep Docker's networks. Docker may ask while
 *  it boots, with its own locks held; calls that need the overlays wait a few seconds for the first update. */
export async function startDocker(parts: DockerParts): Promise<DockerService> {
  const { config, kernel, files, log, bootId, clock = systemClock } = parts;
  const stateDir = config.docker_dir;
  const driver = new DockerDriver({
    kernel,
    files,
    clock,
    log,
    stateDir,
    dataDir: config.data_dir,
    bootId,
    listeners: () => kernel.enter(waitingSockets),
    portHolder,
  });
  files.makeDirectory(config.docker_plugin_socket.replace(/\/[^/]*$/, "") || "/");
  const socket = openPluginSocket(config.docker_plugin_socket, (method, text) => driver.answer(method, text));
  log.info("Docker plugin listens", { socket: config.docker_plugin_socket });
  return new Service(parts, clock, driver, socket);
}

function portHolder(address: string, port: number): string | undefined {
  const holder = holderOf(address, port);
  return holder && `${holder.program} (process ${holder.pid})`;
}

class Service implements DockerService {
  readonly #driver: DockerDriver;
  readonly #socket: PluginSocket;
  /** One for the kernel, which must not wait for the other's engine. */
  readonly #loops: readonly Loop[];
  #key = "";

  constructor(
    { config, kernel, files, log, retries }: DockerParts,
    clock: Clock,
    driver: DockerDriver,
    socket: PluginSocket,
  ) {
    this.#driver = driver;
    this.#socket = socket;
    const repairer = new Repairer({ kernel, files, log, driver });
    const reconciler = new Reconciler(dockerEngine(config.docker_socket), driver, log);
    this.#loops = [
      loopOf(clock, retries, "keep what Docker's networks need of the kernel", async () => {
        const overlays = driver.overlays.current();
        if (overlays !== undefined) repairer.pass(overlays);
        return undefined;
      }),
      loopOf(clock, retries, "agree with Docker on its networks", async () => {
        const overlays = driver.overlays.current();
        if (overlays !== undefined) await reconciler.pass(overlays, clock.now());
        return reconciler.conflicts;
      }),
    ];
  }

  overlayApplied({ cluster, node, networks }: AppliedOverlay): void {
    const overlays = dockerOverlays(cluster, node, networks);
    const key = JSON.stringify(overlays, (_key, value) => (typeof value === "bigint" ? String(value) : value));
    if (key === this.#key) return;
    this.#key = key;
    this.#driver.overlays.set(overlays);
    for (const loop of this.#loops) loop.request();
  }

  readonly bridges: DockerService["bridges"] = () => this.#driver.store.networks().map(({ bridge }) => bridge);

  async stop(): Promise<void> {
    await this.#socket.close();
    await Promise.all(this.#loops.map((loop) => loop.stop()));
  }
}

/** Runs `pass` again and again; `what` says what it is for. A pass gives what is in its way, or throws. */
function loopOf(clock: Clock, retries: Retries, what: string, pass: () => Promise<string | undefined>): Loop {
  return startLoop({
    run: async () => retries.note(what, await pass()),
    clock,
    random: Math.random,
    minGapMs: MIN_GAP_MS,
    maxGapMs: MAX_GAP_MS,
    firstRetryMs: FIRST_RETRY_MS,
    maxRetryMs: MAX_RETRY_MS,
    onFailure: (error) => retries.note(what, messageOf(error)),
  });
}
