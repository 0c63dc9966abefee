import { bootId, identifyProcess, isAlive } from "../../../agent/host/process.ts";
import { messageOf, tryOr } from "../../../lib/error.ts";
import { startTimer } from "../../../lib/scheduling/controller.ts";
import { pollUntil } from "../../../lib/scheduling/poll.ts";
import { ProblemRegistry } from "../../../lib/scheduling/problems.ts";
import type { Files } from "../../../lib/storage/files.ts";
import type { ProcessReport } from "../../process/channel.ts";
import { readTables, saveTables } from "../../process/saved-tables.ts";
import type { Update } from "../../process/tables.ts";
import { Broker, type BrokerOptions, type Child } from "../broker/broker.ts";
import {
  containerTable,
  findDnsProcess,
  processDirectory,
  type Registration,
  register,
  SLOTS,
  type Supervision,
  savedTablesPath,
  slotLockPath,
  terminateDnsProcess,
  unregister,
} from "./registration.ts";

const REGISTRATION = "register the DNS process";
const TICK_MS = 2000;
/** The agent requests a report in every tick. Ticks, unlike time, do not count a pause of the whole host. */
const SILENT_TICKS = { stale: 3, hung: 30 } as const;
/** The pause after saving the tables, as a multiple of the time that it took. It limits the CPU use. */
const SAVE_BACKOFF = 50;
const MAX_SAVE_PAUSE_MS = 30_000;
/** A stopping process that has not answered its pending queries by this time is killed. */
const STOP_TIMEOUT_MS = 15_000;
/** A restarted process that does not serve by this time is killed. */
const RESTART_TIMEOUT_MS = 15_000;
const SUPERVISOR_EXIT_MS = 1000;
/** The pause prevents a busy loop if the process keeps crashing. */
const MIN_RESTART_GAP_MS = 1000;

export interface DnsProcessOptions extends BrokerOptions {
  readonly files: Files;
  readonly runDir: string;
  readonly supervised: Supervision;
}

/** The lifecycle of the DNS process, in the broker: its takeover from a predecessor, its files and its exit. */
export class DnsProcess {
  readonly broker: Broker;
  readonly #options: DnsProcessOptions;
  #self: Registration;
  readonly #problems = new ProblemRegistry();
  readonly #ended = Promise.withResolvers<void>();
  /** The time of the agent's last message. Undefined while no agent is connected. */
  #contact: { readonly at: number; ticks: number } | undefined;
  #staleSince: number | undefined;
  #takeOver: Promise<void> | undefined;
  #isServing = false;
  #saving: Promise<void> | undefined;
  #hasUnsavedChanges = false;
  #nextSaveAt = 0;
  #nextRestartAt = 0;

  constructor(options: DnsProcessOptions) {
    this.#self = identifySelf(options.child, options.supervised);
    this.#options = options;
    this.#staleSince = options.clock.now();
    this.broker = new Broker(options, () => this.#handleChildSignal());
  }

  /** Loads the tables of the previous process. Returns true if that process was an earlier run of this one. */
  async restore(): Promise<boolean> {
    const { files, runDir, log } = this.#options;
    // Without a previous process, the file may be from an earlier boot.
    const previous = findDnsProcess(files, runDir);
    if (previous === undefined) return false;
    this.#staleSince = previous.staleSince ?? this.#staleSince;
    try {
      const saved = readTables(files, savedTablesPath(runDir));
      for (const batch of saved?.batches ?? []) await this.broker.update(batch);
      if (saved?.isComplete === true) await this.broker.complete();
    } catch (error) {
      log.warn("cannot read the saved DNS records", { problem: messageOf(error) });
    }
    return this.#isOwn(previous) && this.broker.settings !== undefined;
  }

  update(updates: readonly Update[]): Promise<void> {
    this.#hasUnsavedChanges = true;
    return this.broker.update(updates);
  }

  complete(): Promise<void> {
    this.#hasUnsavedChanges = true;
    return this.broker.complete();
  }

  /** Starts answering queries, and then ends the process that has answered them so far. Idempotent. */
  serve(): Promise<void> {
    this.#takeOver ??= this.#startServing().then(
      () => {
        this.#isServing = true;
        this.#replacePredecessor();
        this.#save();
      },
      (error: unknown) => {
        // The process is unused, so it ends when the agent disconnects.
        this.#takeOver = undefined;
        throw error;
      },
    );
    return this.#takeOver;
  }

  async #startServing(): Promise<void> {
    const problem = await this.broker.child.channel.call("getPrivilegeProblem");
    this.#problems.note(problem && `the DNS process has root privileges: ${problem}`, "privileges");
    await this.broker.serve();
  }

  /** The process keeps answering despite the problems. After a failed write, it might not survive a crash. */
  async report(): Promise<ProcessReport | undefined> {
    const report = await this.broker.child.channel.call("report");
    return report && { ...report, ...this.broker.report(), problems: this.#problems.list() };
  }

  noteContact(): void {
    this.#contact = { at: this.#options.clock.now(), ticks: 0 };
    if (this.#staleSince === undefined) return;
    this.#staleSince = undefined;
    this.broker.child.channel.notify("setAgentPresent", true);
    this.#syncRegistration();
  }

  noteDisconnection(): void {
    this.#contact = undefined;
    this.#markStale(this.#options.clock.now());
    this.#syncRegistration();
    this.#save();
    this.endIfUnused();
  }

  /** Ends a process whose agent has left before the takeover. */
  endIfUnused(): void {
    if (this.#takeOver === undefined && this.#contact === undefined) this.#ended.resolve();
  }

  /**
   * Runs until `shutdown` resolves or the process has been replaced, and then answers the pending queries. If the process
   * crashes first, returns the cause and leaves the files for the restart.
   */
  async run(shutdown: Promise<void>): Promise<string | undefined> {
    const { files, runDir, clock } = this.#options;
    const { child } = this.broker;
    const cancelTicks = startTimer(clock, "supervision", TICK_MS, () => this.#tick());
    const crash = await Promise.race([shutdown, this.#ended.promise, child.ended]);
    cancelTicks();
    if (typeof crash === "string") return crash;
    const cancelKill = clock.schedule(STOP_TIMEOUT_MS, child.kill);
    await Promise.allSettled([this.#takeOver]);
    const wasServing = this.#isServing;
    this.#isServing = false;
    await this.#saving;
    const registered = findDnsProcess(files, runDir);
    if (wasServing && (registered === undefined || this.#isOwn(registered))) {
      this.#attempt("remove the files of the DNS process", () => unregister(files, runDir));
      this.#removeLeftovers();
      await this.#failOver();
    }
    await this.broker.stop();
    cancelKill();
    child.kill();
    await child.ended;
    return undefined;
  }

  /**
   * Replaces a crashed process while the broker's sockets queue the queries. `disconnect` must close the agent's
   * connection. Returns false if the process had not served yet. If this method throws, the broker must exit.
   */
  async restart(spawn: () => Promise<Child>, disconnect: () => void): Promise<boolean> {
    const { files, runDir, clock, supervised } = this.#options;
    if (!this.#isServing) return false;
    const hadAgent = this.#staleSince === undefined;
    this.#isServing = false;
    disconnect();
    await this.#saving;
    await new Promise<void>((resolve) => clock.schedule(Math.max(0, this.#nextRestartAt - clock.monotonic()), resolve));
    this.#nextRestartAt = clock.monotonic() + MIN_RESTART_GAP_MS;
    const child = await spawn();
    const cancelKill = clock.schedule(RESTART_TIMEOUT_MS, child.kill);
    this.#self = identifySelf(child, supervised);
    const saved = readTables(files, savedTablesPath(runDir));
    // If the file lacks the newest names, the process denies none until the running agent has sent them again.
    const isComplete = saved?.isComplete === true && !(hadAgent && this.#hasUnsavedChanges);
    await this.broker.replaceChild(child, { isComplete, batches: saved?.batches ?? [] });
    await this.#startServing();
    cancelKill();
    this.#isServing = true;
    this.#syncRegistration();
    return true;
  }

  /**
   * Returns false if only the broker has received SIGTERM while an agent is connected. An orderly stop signals the
   * whole process group, and so also ends the supervisor.
   */
  isStopIntended(): Promise<boolean> {
    const { clock, supervised } = this.#options;
    const isIntended = () => !this.#isServing || this.#contact === undefined || !isAlive(supervised.supervisor);
    return pollUntil(clock, SUPERVISOR_EXIT_MS, isIntended);
  }

  /** An agent starts another process anyway. After an orderly stop, outside resolvers would deny names until then. */
  #handleChildSignal(): void {
    if (this.#isServing && this.#contact !== undefined) this.broker.child.kill();
    else this.#ended.resolve();
  }

  #tick(): void {
    const ticks = this.#contact === undefined ? 0 : ++this.#contact.ticks;
    if (ticks === SILENT_TICKS.stale) this.#markStale(this.#contact?.at);
    if (ticks === SILENT_TICKS.hung) this.#killAgent();
    this.#syncRegistration();
    if (this.#options.clock.monotonic() >= this.#nextSaveAt) this.#save();
  }

  #markStale(since: number | undefined): void {
    this.#staleSince ??= since;
    this.broker.child.channel.notify("setAgentPresent", false);
  }

  #killAgent(): void {
    const agent = this.broker.settings?.watchedAgent;
    if (agent === undefined || !isAlive(agent)) return;
    this.#options.log.error("hung agent killed", { pid: agent.pid });
    process.kill(agent.pid, "SIGKILL");
  }

  #isOwn({ supervised }: Registration): boolean {
    return supervised?.supervisor.pid === this.#options.supervised.supervisor.pid;
  }

  #syncRegistration(): void {
    if (!this.#isServing) return;
    const { files, runDir } = this.#options;
    const registered = findDnsProcess(files, runDir);
    const isReplaced = registered !== undefined && !this.#isOwn(registered);
    // Without its run directory, no agent and no command could find the process.
    if (this.#contact === undefined && (isReplaced || files.stat(runDir) === undefined)) this.#ended.resolve();
    else if (isReplaced) return;
    else if (!this.#isCurrent(registered)) this.#register();
    // The change that could not be written may have been reversed.
    else this.#note(REGISTRATION, undefined);
  }

  #isCurrent(registered: Registration | undefined): boolean {
    return registered?.pid === this.#self.pid && registered.staleSince === this.#staleSince;
  }

  #register(): void {
    const { files, runDir } = this.#options;
    this.#attempt(REGISTRATION, () => register(files, runDir, { ...this.#self, staleSince: this.#staleSince }));
  }

  /** Registers this process, and ends the one that was registered. */
  #replacePredecessor(): void {
    const { files, runDir, log } = this.#options;
    const previous = findDnsProcess(files, runDir);
    this.#register();
    if (previous === undefined || this.#isOwn(previous)) this.#removeLeftovers();
    else
      terminateDnsProcess(previous).then(
        () => this.#removeLeftovers(),
        (error: unknown) => log.error("cannot stop the DNS standby responder", { problem: messageOf(error) }),
      );
  }

  /** Removes the redirects that a killed process of the other slot has left in containers. */
  #removeLeftovers(): void {
    const { files, runDir, supervised } = this.#options;
    for (const slot of SLOTS.filter((each) => each !== supervised.slot)) {
      // Without the lock, the redirects may belong to a successor.
      const lock = tryOr(() => files.lock(slotLockPath(runDir, slot), 0), undefined);
      if (lock === undefined) continue;
      this.broker.removeLeftovers(containerTable(slot));
      lock.release();
    }
  }

  #save(): void {
    if (this.#isServing && this.#hasUnsavedChanges) this.#saving ??= this.#writeTables();
  }

  async #writeTables(): Promise<void> {
    const { files, runDir, clock } = this.#options;
    const { isComplete } = this.broker;
    const start = clock.monotonic();
    this.#hasUnsavedChanges = false;
    const failure = await Promise.try(() => {
      files.makeDirectory(processDirectory(runDir), 0o700);
      return saveTables(files, savedTablesPath(runDir), { isComplete, batches: this.broker.listBatches() });
    }).catch(messageOf);
    this.#note("save the DNS records", failure ?? undefined);
    this.#hasUnsavedChanges ||= failure !== undefined;
    this.#nextSaveAt = clock.monotonic() + Math.min(MAX_SAVE_PAUSE_MS, SAVE_BACKOFF * (clock.monotonic() - start));
    this.#saving = undefined;
  }

  /** Returns the host to its own name servers while the sockets still answer. */
  async #failOver(): Promise<void> {
    const { files, kernel, log } = this.#options;
    const config = this.broker.settings?.failover;
    const { failOver } = await import("../failover.ts");
    if (config !== undefined) await failOver({ config, kernel, files }, log);
  }

  #attempt(operation: string, action: () => void): void {
    try {
      action();
      this.#note(operation, undefined);
    } catch (error) {
      this.#note(operation, messageOf(error));
    }
  }

  #note(operation: string, problem: string | undefined): void {
    if (this.#problems.note(problem && `cannot ${operation}: ${problem}`, operation))
      this.#options.log.warn("cannot prepare the DNS standby responder for a crash", { what: operation, problem });
  }
}

function identifySelf(child: Child, supervised: Supervision): Registration {
  const [broker, server] = [identifyProcess(process.pid), identifyProcess(child.pid)];
  if (broker === undefined || server === undefined) throw new Error("/proc does not list the DNS process");
  return { ...server, broker, supervised, boot: bootId() };
}
