import type { AgentDns } from "../../dns/agent-dns.ts";
import { formatEndpoint } from "../../dns/endpoint.ts";
import type { Config } from "../../host/config.ts";
import { type SocketGuard, startSocketGuard } from "../../host/socket-guard.ts";
import { crashRecordsPath, stopStandby } from "../../host/standby.ts";
import { systemClock } from "../../lib/clock.ts";
import { messageOf } from "../../lib/error.ts";
import type { Files } from "../../lib/files.ts";
import type { Log } from "../../lib/log.ts";
import { waitAtMost } from "../../lib/time-limit.ts";
import { failoverEnvironment } from "./failover.ts";
import { writeHandover } from "./handover.ts";

const MIN_PAUSE_MS = 1000;
const MAX_PAUSE_MS = 30_000;
/** The pause after saving the records, as a multiple of the time that it took. It limits the CPU use. */
const SAVE_BACKOFF = 50;

export interface CrashStandbyOptions {
  readonly dns: AgentDns;
  readonly config: Config;
  readonly files: Files;
  readonly log: Log;
}

/**
 * Arranges for the standby responder to start if the agent dies. On a DC/OS host, a restart can take many seconds, and
 * the resolv.conf generator removes the host's name servers if they do not answer.
 */
export class CrashStandby {
  readonly #options: CrashStandbyOptions;
  readonly #path: string;
  readonly #stopRequested = Promise.withResolvers<void>();
  readonly #loop: Promise<void>;
  #isStopped = false;
  #guard: SocketGuard | undefined;
  /** Identify the content of the saved file, and the addresses whose sockets the guard holds. */
  #saved = "";
  #guarded = "";
  #problem: string | undefined;

  /** Call this once the agent is listening. */
  constructor(options: CrashStandbyOptions) {
    this.#options = options;
    this.#path = crashRecordsPath(options.config.run_dir);
    this.#loop = this.#run();
  }

  /** Call this before the agent closes its sockets. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#stopRequested.resolve();
    await this.#loop;
    await this.#guard?.release();
    for (const path of [this.#path, `${this.#path}.part`]) this.#options.files.remove(path);
  }

  async #run(): Promise<void> {
    const { log } = this.#options;
    while (!this.#isStopped) {
      const start = systemClock.monotonic();
      try {
        await this.#save();
        await this.#renewGuard();
        this.#problem = undefined;
      } catch (error) {
        const problem = messageOf(error);
        if (problem !== this.#problem) log.warn("cannot prepare the DNS standby responder for a crash", { problem });
        this.#problem = problem;
      }
      const pauseMs = Math.max(MIN_PAUSE_MS, SAVE_BACKOFF * (systemClock.monotonic() - start));
      await waitAtMost(Math.min(pauseMs, MAX_PAUSE_MS), this.#stopRequested.promise);
      if (!this.#isStopped) this.#stopLateStandby();
    }
  }

  /** After a quick restart, the previous agent's standby responder can start later than this agent. */
  #stopLateStandby(): void {
    const { dns, files, config, log } = this.#options;
    try {
      if (dns.isListening()) stopStandby(files, config.run_dir);
    } catch (error) {
      log.debug("cannot stop the DNS standby responder", { problem: messageOf(error) });
    }
  }

  async #save(): Promise<void> {
    const { dns, files } = this.#options;
    const [handover, { zones }] = [dns.handover(), dns.names];
    const version = `${zones.revision} ${Bun.inspect(handover, { depth: 8 })}`;
    if (version === this.#saved) return;
    const part = `${this.#path}.part`;
    files.write(part, "");
    await writeHandover(handover, zones, async (text) => {
      files.append(part, text);
      // Let the agent answer queries between batches.
      await Bun.sleep(0);
    });
    files.rename(part, this.#path);
    this.#saved = version;
  }

  async #renewGuard(): Promise<void> {
    const { dns, files, config } = this.#options;
    const bound = dns.server.bound().map(({ ip, udpPort }) => ({ ip, port: udpPort }));
    const addresses = bound.map(formatEndpoint).join();
    if (addresses === this.#guarded) return;
    const previous = this.#guard;
    this.#guard = startSocketGuard({
      files,
      ports: bound.map(({ port }) => port),
      command: ["dns", "linger", "--run-dir", config.run_dir],
      input: this.#path,
      env: failoverEnvironment(config),
    });
    this.#guarded = addresses;
    await previous?.release();
  }
}
