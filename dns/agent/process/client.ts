import type { FeatureContext } from "../../../agent/feature.ts";
import { isAlive, type ProcessId } from "../../../agent/host/process.ts";
import { identifyBuild } from "../../../agent/host/self.ts";
import { messageOf, NetError } from "../../../lib/error.ts";
import { type Controller, startController, startTimer } from "../../../lib/scheduling/controller.ts";
import { pollUntil } from "../../../lib/scheduling/poll.ts";
import { waitAtMost } from "../../../lib/scheduling/time-limit.ts";
import {
  CHANNEL_SOCKET,
  Channel,
  type ChannelSocket,
  type Methods,
  type ProcessReport,
} from "../../process/channel.ts";
import { Feed } from "../../process/feed.ts";
import type { Update } from "../../process/tables.ts";
import {
  findDnsProcess,
  processDirectory,
  type Registration,
  removeDnsProcess,
  type Supervision,
  socketPath,
  terminateDnsProcess,
} from "./registration.ts";
import { validateReport } from "./report.ts";
import { spawnDnsProcess } from "./supervisor.ts";

const REPORT_INTERVAL_MS = 2000;
/** Counting intervals instead of time protects the process from an agent that was itself paused. */
const MAX_MISSED_REPORTS = 3;
/** A busy host can take seconds to start a process. */
const CONNECT_TIMEOUT_MS = 15_000;
/** How long a request or a stopping agent waits for the process. */
const REPLY_TIMEOUT_MS = 1000;
const RETRY_MS = { first: 500, max: 10_000 } as const;
const IDLE_GAP_MS = 3_600_000;

export interface DnsClientOptions extends Pick<FeatureContext, "files" | "clock" | "log"> {
  readonly runDir: string;
  /** The settings that a running process cannot change. If they differ from its own, it is replaced. */
  readonly fixedSettings: unknown;
  /** Resolves once the feed has all tables. `isAnswered` is true if some process answers queries meanwhile. */
  readonly prepare: (isAnswered: boolean) => Promise<void>;
  /** Returns true if any process answers queries on this node, even one that this agent does not update. */
  readonly isAnswered: () => boolean;
  /** Returns true while records may still be missing after the agent's start. */
  readonly isLoading: () => boolean;
  /** Called when a process starts serving or fails, or when its endpoints or its problem with containers change. */
  readonly onChange: () => void;
}

interface Connection {
  readonly channel: Channel;
  readonly supervisor: ProcessId;
  missedReports: number;
}

/** The agent's side of the DNS process: starts, replaces and watches the process, and keeps its tables current. */
export class DnsProcessClient {
  readonly feed = new Feed();
  readonly #options: DnsClientOptions;
  readonly #identity: string;
  #controller: Controller | undefined;
  #connection: Connection | undefined;
  /** Resolves once the current attempt to make a process serve has ended. */
  #attempt = Promise.withResolvers<void>();
  #report: ProcessReport | undefined;
  #refreshing: Promise<void> | undefined;
  #isServing = false;
  #mustReplace = false;
  #problem: string | undefined;
  #isStopped = false;

  constructor(options: DnsClientOptions) {
    this.#options = options;
    this.#identity = Bun.hash(JSON.stringify([...identifyBuild(), options.fixedSettings])).toString(16);
  }

  /** True while a process answers queries with this agent's tables. */
  get isServing(): boolean {
    return this.#isServing;
  }

  /** True while queries are refused because the first attempt to start a process has not ended. */
  get isStarting(): boolean {
    return !this.#isServing && this.#problem === undefined && !this.#options.isAnswered();
  }

  /** The latest report, even if its process has failed since. */
  get report(): ProcessReport | undefined {
    return this.#report;
  }

  /** The reason why no process serves. Undefined during the first attempt. */
  get problem(): string | undefined {
    return this.#problem;
  }

  /** Resolves after the first attempt. A failed attempt is retried. */
  start(): Promise<void> {
    const { clock } = this.#options;
    startTimer(clock, "process-check", REPORT_INTERVAL_MS, () => this.#watch());
    this.#controller = startController(clock, {
      name: "process",
      run: () => this.#reconcile(),
      pace: IDLE_GAP_MS,
      minGapMs: RETRY_MS.first,
      backoff: RETRY_MS,
      onFailure: (error) => this.#fail(messageOf(error)),
    });
    return this.#attempt.promise;
  }

  /** Resolves once the process serves the local containers that the feed knows, or has failed to start. */
  async flushContainers(): Promise<void> {
    if (!this.#isServing) await this.#attempt.promise;
    await this.feed.flush(["containers", "endpoints"]);
  }

  /** Fetches a new report. Keeps the previous one if the process is slow. */
  refresh(): Promise<void> {
    this.#refreshing ??= this.#fetchReport().finally(() => {
      this.#refreshing = undefined;
    });
    return this.#refreshing;
  }

  /** Throws a NetError `unavailable` unless a process answers. The wait ends at the latest when it counts as hung. */
  async query<M extends "explain" | "lookUp" | "probe">(
    method: M,
    ...question: Parameters<Methods[M]>
  ): Promise<Awaited<ReturnType<Methods[M]>>> {
    try {
      if (this.#connection === undefined || !this.#isServing) throw new Error("the DNS process is not ready");
      return await this.#connection.channel.call(method, ...question);
    } catch (cause) {
      const remedy = "try again, or see `dcos-net status`";
      throw new NetError("unavailable", {
        tried: "query this node's DNS server",
        reason: messageOf(cause),
        remedy,
        cause,
      });
    }
  }

  /** Disconnects. Unless `endsProcess` is set, the process keeps answering from the last records. */
  async stop(endsProcess: boolean): Promise<void> {
    const { files, runDir, clock } = this.#options;
    this.#isStopped = true;
    if (!this.#isServing) this.#connection?.channel.close();
    await this.#controller?.stop();
    this.#attempt.resolve();
    try {
      // A process that ends while it is connected restores resolv.conf before it closes its sockets.
      if (endsProcess) await removeDnsProcess(files, runDir);
      else await waitAtMost(REPLY_TIMEOUT_MS, this.feed.flush(), clock);
    } finally {
      this.#connection?.channel.close();
    }
  }

  async #reconcile(): Promise<void> {
    if (this.#isServing) return;
    const { files, runDir, prepare, onChange } = this.#options;
    try {
      const found = findDnsProcess(files, runDir);
      const channel = (await this.#reconnect(found?.supervised)) ?? (await this.#spawn(found));
      this.feed.start((updates) => this.#send(channel, updates));
      await prepare(found !== undefined);
      await this.feed.flush();
      await channel.call("serve");
      this.#report = validateReport(await channel.call("report"));
      this.#isServing = true;
      this.#mustReplace = false;
      this.#problem = undefined;
      // If the connection closes first, the next one starts over.
      this.#completeWhenLoaded(channel).catch(() => {});
      onChange();
    } catch (error) {
      this.#connection?.channel.close();
      throw error;
    } finally {
      this.#attempt.resolve();
    }
  }

  async #reconnect(supervised: Supervision | undefined): Promise<Channel | undefined> {
    if (this.#mustReplace || supervised?.identity !== this.#identity) return undefined;
    return await this.#connect(supervised.supervisor);
  }

  async #spawn(predecessor: Registration | undefined): Promise<Channel> {
    const { files, runDir, log } = this.#options;
    if (this.#isStopped) throw new Error("the agent is stopping");
    const slot = predecessor?.supervised?.slot === "a" ? "b" : "a";
    files.makeDirectory(processDirectory(runDir), 0o700);
    const supervisor = await spawnDnsProcess({ runDir, slot, identity: this.#identity, log });
    const channel = await this.#connect(supervisor);
    if (channel !== undefined) return channel;
    const reason = isAlive(supervisor)
      ? "the process does not accept the agent's connection"
      : "the process has exited";
    await terminateDnsProcess({ ...supervisor, supervised: { supervisor, slot, identity: this.#identity } });
    throw new NetError("unavailable", { tried: "start the DNS process", reason });
  }

  /** Returns undefined if the supervisor has ended, or if its process does not listen in time. */
  async #connect(supervisor: ProcessId): Promise<Channel | undefined> {
    const { runDir, clock, log } = this.#options;
    let channel: Channel | undefined;
    const open = (socket: ChannelSocket): void => {
      channel = new Channel(socket, {
        onLog: ({ level, event, fields }) => log[level](event, fields),
        onClose: () => this.#handleClose(),
      });
      this.#connection = { channel, supervisor, missedReports: 0 };
    };
    await pollUntil(clock, CONNECT_TIMEOUT_MS, async () => {
      if (this.#isStopped || !isAlive(supervisor)) return true;
      await Bun.connect({ unix: socketPath(runDir, supervisor), socket: { ...CHANNEL_SOCKET, open } }).catch(() => {});
      return channel !== undefined;
    });
    return channel;
  }

  async #send(channel: Channel, updates: readonly Update[]): Promise<void> {
    try {
      await channel.call("update", updates);
    } catch (error) {
      // The process has applied only a part of the batch, so it needs all tables again.
      if (channel.isOpen) this.#disconnect(`the DNS process rejects its records: ${messageOf(error)}`);
      throw error;
    }
  }

  async #completeWhenLoaded(channel: Channel): Promise<void> {
    const { clock, isLoading } = this.#options;
    await pollUntil(clock, Number.POSITIVE_INFINITY, () => !channel.isOpen || !isLoading());
    await this.feed.flush();
    await channel.call("complete");
  }

  async #fetchReport(): Promise<void> {
    const connection = this.#connection;
    const fetched = connection?.channel
      .call("report")
      .then(validateReport)
      .then((report) => {
        connection.missedReports = 0;
        const before = this.#report;
        this.#report = report ?? before;
        if (!Bun.deepEquals(summarize(before), summarize(this.#report))) this.#options.onChange();
      });
    await waitAtMost(REPLY_TIMEOUT_MS, Promise.allSettled([fetched]), this.#options.clock);
  }

  #watch(): void {
    const connection = this.#connection;
    if (connection === undefined) return;
    if (connection.missedReports++ >= MAX_MISSED_REPORTS) this.#disconnect("the DNS process does not respond");
    else if (isAlive(connection.supervisor)) void this.refresh();
    else {
      // The process still answers, so this is no finding.
      this.#options.log.warn("the agent was unresponsive, or its DNS guard process was killed");
      this.#mustReplace = true;
      connection.channel.close();
    }
  }

  /** Abandons the process. It serves, if it can, until its successor ends it. */
  #disconnect(problem: string): void {
    this.#mustReplace = true;
    this.#fail(problem);
    this.#connection?.channel.close();
  }

  #handleClose(): void {
    const wasServing = this.#isServing;
    this.#connection = undefined;
    this.#isServing = false;
    this.feed.stop();
    if (!wasServing || this.#isStopped) return;
    this.#attempt = Promise.withResolvers();
    if (!this.#mustReplace) this.#fail("the DNS process has ended");
    this.#controller?.request();
  }

  #fail(problem: string): void {
    if (this.#isStopped || problem === this.#problem) return;
    this.#problem = problem;
    this.#options.log.error("DNS process failed", { problem });
    this.#options.onChange();
  }
}

function summarize(report: ProcessReport | undefined): unknown {
  return [report?.listening, report?.containerProblem];
}
