import type { FeatureContext } from "../../agent/feature.ts";
import type { Cancel } from "../../lib/clock.ts";
import { formatEndpoint } from "../../lib/endpoint.ts";
import { messageOf } from "../../lib/error.ts";
import { every } from "../../lib/every.ts";
import { ProblemRegistry } from "../../lib/problems.ts";
import type { AgentDns, Handover } from "../agent-dns.ts";
import { failoverEnvironment } from "./failover.ts";
import { writeHandover } from "./handover.ts";
import { type SocketGuard, startSocketGuard } from "./socket-guard.ts";
import { crashRecordsPath, stopStandby } from "./standby.ts";

/** Interval between heartbeats, and the minimum interval between saves. */
const TICK_MS = 1000;
/** Resolvers retry after 5 s by default, so the standby responder is ready for the first retry. */
const HANG_SECONDS = 3;
const MAX_PAUSE_MS = 30_000;
/** The pause after saving the records, as a multiple of the time that it took. It limits the CPU use. */
const SAVE_BACKOFF = 50;
/** Applies once a short name has changed. A container that is not in the file gets no answers from a hung agent. */
const URGENT_SAVE_BACKOFF = 10;
/** How long after this agent's start the previous agent's standby responder may still appear. */
const LATE_STANDBY_MS = 30_000;

export interface CrashStandbyOptions extends Pick<FeatureContext, "clock" | "config" | "files" | "log"> {
  readonly dns: AgentDns;
  /** Returns a number that changes with the short names, or undefined if no local container uses them. */
  readonly shortNamesRevision: () => number | undefined;
  readonly buildHandover: () => Handover;
}

/**
 * Arranges for the standby responder to start if the agent dies, on two kinds of hosts:
 * - On a DC/OS host, a restart can take many seconds, and the resolv.conf generator removes the host's name servers if
 *   they do not answer.
 * - On a host whose containers use short names, all their queries pass through the agent. There, the standby responder
 *   also starts if the agent hangs.
 */
export class CrashStandby {
  readonly #options: CrashStandbyOptions;
  readonly #path: string;
  readonly #cancelTicks: Cancel;
  readonly #startedAt: number;
  #update: Promise<void> | undefined;
  #lastUpdate = { endedAt: 0, durationMs: 0 };
  #savedRevision: number | undefined;
  #guard: SocketGuard | undefined;
  /** Identifies the content of the saved file. Empty if that is unknown, and undefined if there is no file. */
  #saved: readonly unknown[] | undefined = [];
  /** Identifies the guard's settings. */
  #guarded = "";
  readonly #problem = new ProblemRegistry();

  /** Call this once the agent is listening. */
  constructor(options: CrashStandbyOptions) {
    this.#options = options;
    this.#startedAt = options.clock.monotonic();
    this.#path = crashRecordsPath(options.config.run_dir);
    this.#cancelTicks = every(options.clock, TICK_MS, () => this.#tick());
    this.#startUpdate();
  }

  /** Call this before the agent closes its sockets. */
  async stop(): Promise<void> {
    this.#cancelTicks();
    await this.#update;
    await this.#disarm();
  }

  #tick(): void {
    const now = this.#options.clock.monotonic();
    if (this.#guard?.beat() === false) {
      this.#options.log.warn("the agent was unresponsive, or its DNS guard process was killed");
      void this.#releaseGuard();
      this.#lastUpdate = { endedAt: 0, durationMs: 0 };
    }
    if (this.#guard !== undefined || now - this.#startedAt < LATE_STANDBY_MS) this.#stopLateStandby();
    const { endedAt, durationMs } = this.#lastUpdate;
    const backoff = this.#options.shortNamesRevision() === this.#savedRevision ? SAVE_BACKOFF : URGENT_SAVE_BACKOFF;
    if (now >= endedAt + Math.min(MAX_PAUSE_MS, backoff * durationMs)) this.#startUpdate();
  }

  #startUpdate(): void {
    const start = this.#options.clock.monotonic();
    this.#update ??= this.#reconcile().finally(() => {
      const endedAt = this.#options.clock.monotonic();
      this.#lastUpdate = { endedAt, durationMs: endedAt - start };
      this.#update = undefined;
    });
  }

  async #reconcile(): Promise<void> {
    const { config, log, shortNamesRevision } = this.#options;
    try {
      const revision = shortNamesRevision();
      if (revision === undefined && config.migration_mode === "none") await this.#disarm();
      else {
        await this.#save(revision);
        await this.#renewGuard(revision === undefined ? 0 : HANG_SECONDS);
      }
      this.#savedRevision = revision;
      this.#problem.clear();
    } catch (error) {
      const problem = messageOf(error);
      if (this.#problem.note(problem)) log.warn("cannot prepare the DNS standby responder for a crash", { problem });
    }
  }

  async #disarm(): Promise<void> {
    await this.#releaseGuard();
    if (this.#saved === undefined) return;
    for (const path of [this.#path, `${this.#path}.part`]) this.#options.files.remove(path);
    this.#saved = undefined;
  }

  async #releaseGuard(): Promise<void> {
    const guard = this.#guard;
    this.#guard = undefined;
    this.#guarded = "";
    await guard?.release();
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

  async #save(shortNamesRevision: number | undefined): Promise<void> {
    const { dns, files, buildHandover } = this.#options;
    const { zones } = dns.names;
    const version = [zones.revision, shortNamesRevision, dns.handover()];
    if (Bun.deepEquals(version, this.#saved)) return;
    // Parts of the configuration change in place.
    const snapshot = structuredClone(version);
    const part = `${this.#path}.part`;
    this.#saved = [];
    files.write(part, "");
    await writeHandover(buildHandover(), zones, async (text) => {
      files.append(part, text);
      // Let the agent answer queries between batches.
      await Bun.sleep(0);
    });
    files.rename(part, this.#path);
    this.#saved = snapshot;
  }

  async #renewGuard(hangSeconds: number): Promise<void> {
    const { dns, files, config } = this.#options;
    const bound = dns.server.bound().map(({ ip, udpPort }) => ({ ip, port: udpPort }));
    const guarded = `${hangSeconds} ${bound.map(formatEndpoint).join()}`;
    if (guarded === this.#guarded) return;
    const previous = this.#guard;
    this.#guard = startSocketGuard({
      files,
      ports: bound.map(({ port }) => port),
      command: ["dns", "linger", "--run-dir", config.run_dir],
      input: this.#path,
      env: failoverEnvironment(config),
      hangSeconds,
    });
    this.#guarded = guarded;
    await previous?.release();
  }
}
