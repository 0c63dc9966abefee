import { createEngineRootFinder } from "../../../agent/host/engine-root.ts";
import { identifyProcess } from "../../../agent/host/process.ts";
import { openLinux } from "../../../kernel/linux.ts";
import { exitNow } from "../../../kernel/system/ffi.ts";
import { linuxFiles as files, writeAll } from "../../../kernel/system/file.ts";
import { systemClock as clock } from "../../../lib/clock.ts";
import { messageOf, NetError, stackOf } from "../../../lib/error.ts";
import { releaseMemory, scheduleRelease } from "../../../lib/host/memory-release.ts";
import { listenAt } from "../../../lib/listeners/socket-file.ts";
import { createLog } from "../../../lib/log.ts";
import { startTimer } from "../../../lib/scheduling/controller.ts";
import {
  CHANNEL_SOCKET,
  Channel,
  type ChannelSocket,
  type Implementation,
  type LogEntry,
  type Methods,
} from "../../process/channel.ts";
import { spawnChild } from "../broker/child.ts";
import { DnsProcess } from "./dns-process.ts";
import { containerTable, FAILURE_VARIABLE, SLOTS, type Supervision, slotLockPath, socketPath } from "./registration.ts";

/** How long a new process waits for the agent that started it. */
const AGENT_TIMEOUT_MS = 30_000;
/** The previous process in the same slot may still be answering its last queries. */
const SLOT_TIMEOUT_MS = 8000;
/** While no agent reads the log, the process keeps this many of the latest entries. */
const MAX_LOG_BACKLOG = 100;
/** The broker allocates so slowly that its garbage would grow to a third of its memory before a collection starts. */
const COLLECTION_INTERVAL_MS = 20_000;
const EXIT_USAGE = 2;

/** Runs the broker: `dcos-net dns process RUN_DIR SLOT IDENTITY SUPERVISOR_PID`. Only the supervisor starts this command. */
export async function main(): Promise<void> {
  const [runDir = "", slotName, identity = "", supervisorPid] = process.argv.slice(4);
  const [slot, supervisor] = [SLOTS.find((each) => each === slotName), identifyProcess(Number(supervisorPid))];
  if (slot === undefined || supervisor === undefined) {
    writeAll(2, "standard error", "error: the agent starts the DNS process automatically\n");
    exitNow(EXIT_USAGE);
  }
  const crash = await run(runDir, { supervisor, slot, identity }).catch((error: unknown) =>
    error instanceof NetError ? error.message : stackOf(error),
  );
  if (crash !== undefined) fail(crash);
  exitNow(0);
}

/** The supervisor restarts the broker, and passes it the reason. */
function fail(reason: string): never {
  writeAll(2, "standard error", `${reason}\n`);
  return exitNow(1);
}

async function run(runDir: string, supervised: Supervision): Promise<string | undefined> {
  files.lock(slotLockPath(runDir, supervised.slot), SLOT_TIMEOUT_MS);
  let channel: Channel | undefined;
  const backlog: LogEntry[] = [];
  const flushLog = (): void => {
    if (channel?.isOpen === true && !channel.isBlocked) for (const entry of backlog.splice(0)) channel.log(entry);
  };
  const log = createLog(
    () => dns.broker.settings?.logLevel ?? "info",
    (level, event, fields) => {
      const isDelayed = channel?.isOpen !== true;
      backlog.push({ level, event, fields: isDelayed ? { ...fields, at: new Date().toISOString() } : fields });
      if (backlog.length > MAX_LOG_BACKLOG) backlog.shift();
      flushLog();
    },
  );
  const engineRoots = new Map<string, () => string | undefined>();
  const dns: DnsProcess = new DnsProcess({
    child: await spawnChild(log),
    files,
    clock,
    log,
    runDir,
    supervised,
    kernel: openLinux(),
    table: containerTable(supervised.slot),
    findEngineRoot: (socket) => engineRoots.getOrInsertComputed(socket, () => createEngineRootFinder(socket, clock))(),
  });
  const { promise: shutdown, resolve: shutDown } = Promise.withResolvers<void>();
  // After an orderly stop, outside resolvers would deny names until the agent has started another process.
  process.on("SIGTERM", async () => ((await dns.isStopIntended()) ? shutDown() : fail("the broker received SIGTERM")));
  const failure = process.env[FAILURE_VARIABLE];
  const logRestart = (problem: string): void => log.error("the DNS process failed and was restarted", { problem });
  if (failure !== undefined) logRestart(failure.trim());
  if (await dns.restore()) await dns.serve();

  const memory = scheduleRelease(clock, releaseMemory);
  startTimer(clock, "garbage collection", COLLECTION_INTERVAL_MS, () => Bun.gc(true));
  const methods: Implementation<Methods> = {
    update(updates) {
      memory.record(updates.length);
      return dns.update(updates);
    },
    serve: () => dns.serve(),
    complete: () => dns.complete(),
    explain: (question) => dns.broker.child.channel.call("explain", question),
    lookUp: (question) => dns.broker.child.channel.call("lookUp", question),
    probe: (request) => dns.broker.child.channel.call("probe", request),
    report() {
      dns.noteContact();
      flushLog();
      return dns.report();
    },
  };
  const open = (socket: ChannelSocket): void => {
    const previous = channel;
    const own = new Channel<Methods>(socket, { methods, onClose: () => channel === own && dns.noteDisconnection() });
    channel = own;
    previous?.close();
    dns.broker.begin();
    dns.noteContact();
    flushLog();
  };
  // From here on, an error in one request or timer must not end the DNS process.
  const logBug = (error: unknown): void =>
    log.error("answering failed", { error: messageOf(error), stack: stackOf(error) });
  process.on("uncaughtException", logBug).on("unhandledRejection", logBug);
  clock.schedule(AGENT_TIMEOUT_MS, () => dns.endIfUnused());
  for (;;) {
    const listener = listenAt(socketPath(runDir, supervised.supervisor), (unix) =>
      Bun.listen({ unix, socket: { ...CHANNEL_SOCKET, open } }),
    );
    const crash = await dns.run(shutdown).finally(() => listener.remove());
    if (crash === undefined) return undefined;
    // The agent polls for the socket, and sends all tables again once the next process serves.
    const disconnect = (): void => {
      channel?.close();
      listener.server.stop(true);
    };
    try {
      if (!(await dns.restart(() => spawnChild(log), disconnect))) return crash;
    } catch (error) {
      return `${crash}; the restart failed: ${messageOf(error)}`;
    }
    logRestart(crash);
  }
}
