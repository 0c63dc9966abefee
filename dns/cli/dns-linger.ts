import { resolve } from "node:path";
import type { Command } from "commander";
import { createDaemonLog, waitForShutdownSignal } from "../../agent/cli/daemon.ts";
import { readConfigFromEnv } from "../../agent/config/config.ts";
import type { App } from "../../agent/feature.ts";
import { identifyProcess } from "../../agent/host/process.ts";
import { clearRollbackMarker } from "../../agent/rollback/marker.ts";
import { findAgent } from "../../agent/run-dir.ts";
import { systemClock } from "../../lib/clock.ts";
import { pollUntil } from "../../lib/poll.ts";
import { waitAtMost } from "../../lib/time-limit.ts";
import { readHandover } from "../agent/handover.ts";
import { findOwnSockets } from "../agent/socket-guard.ts";
import { crashRecordsPath, findStandby, standbyPath } from "../agent/standby.ts";
import { TABLE_BYTES } from "../agent-dns.ts";
import { startForwarder } from "../forwarding.ts";
import { startStandbyResolver } from "../sandbox/handover.ts";
import { DnsServer } from "../server.ts";
import { Zones } from "../zones.ts";
import { failOverHost } from "./dns-failover.ts";

/** How long to serve without an agent. After that, the records are too stale. */
const LINGER_MS = 30_000;
/** The additional time to serve while an agent is starting. It may be waiting for other nodes. */
const MAX_START_MS = 60_000;
/** The additional time to serve while the operator installs an earlier release. */
const MAX_ROLLBACK_MS = 15 * 60_000;
const START_POLL_MS = 200;
/**
 * How long to wait for all listen addresses to be bound. After that, the responder starts with the addresses it has.
 */
const BIND_TIMEOUT_MS = 1000;

/** `dns linger` is the standby responder, which answers DNS queries while the agent restarts. */
export function addDnsLinger(dns: Command, app: App): void {
  dns
    .command("linger", { hidden: true })
    .description("answer DNS queries while the agent restarts; the agent starts this command automatically")
    .requiredOption("--run-dir <dir>", "run directory of the agent")
    .addHelpText(
      "after",
      `\nReads the records from standard input. Exits when an agent takes over, or after ${LINGER_MS / 1000} s.`,
    )
    .action(({ runDir }: { readonly runDir: string }) => runStandby(app, resolve(runDir)));
}

async function runStandby(app: App, runDir: string): Promise<void> {
  // Do not read the configuration file, because it may have become invalid since the agent read it.
  const config = { ...readConfigFromEnv(app.schema, app.env), run_dir: runDir };
  const log = createDaemonLog(config, "dns-linger");
  const parent = process.ppid;
  // A signal must not end the process before it has answered its pending queries and removed its redirects.
  const shutdown = waitForShutdownSignal();
  process.on("SIGTERM", () => {});
  const { handover, records } = await readHandover(Bun.stdin.stream());
  const { listen, aliases, workers, cacheBytes, forwardZones } = handover;
  // After a crash, this process inherits the agent's sockets.
  const inherited = findOwnSockets(
    app.files,
    listen.map(({ port }) => port),
  );
  const zones = new Zones(handover.zones);
  zones.put("handed over", records);
  const forwarder = startForwarder({ zones: forwardZones, listen, cacheBytes, log });
  const server = new DnsServer({
    listen,
    zones,
    authority: { aliases, isLoading: () => handover.isPartial === true },
    forward: forwarder,
    workers,
    tableBytes: TABLE_BYTES,
    clock: systemClock,
    log,
  });
  inherited.close();
  await pollUntil(systemClock, BIND_TIMEOUT_MS, () => server.bound().length >= listen.length);
  const resolver =
    handover.sandboxes &&
    (await startStandbyResolver(handover.sandboxes, { kernel: app.kernel, clock: systemClock, log, cluster: server }));
  const path = standbyPath(runDir);
  app.files.replace(path, `${JSON.stringify(identifyProcess(process.pid))}\n`, 0o644);
  let isStopped = false;
  void shutdown.then(() => {
    isStopped = true;
  });
  // A hung agent still redirects the containers' queries to itself, so they would go unanswered.
  while (!isStopped && findAgent(app.files, runDir) === parent) await waitAtMost(START_POLL_MS, shutdown);
  await waitAtMost(LINGER_MS, shutdown);
  const isRollingBack = clearRollbackMarker(app.files, runDir);
  if (isRollingBack) await waitAtMost(MAX_ROLLBACK_MS, shutdown);
  const startDeadline = performance.now() + MAX_START_MS;
  while (!isStopped && findAgent(app.files, runDir) !== undefined && performance.now() < startDeadline)
    await waitAtMost(START_POLL_MS, shutdown);
  // Remove the file only if it still names this process, because a newer standby responder may have replaced it.
  if (findStandby(app.files, runDir)?.pid === process.pid) app.files.remove(path);
  if (findAgent(app.files, runDir) === undefined) app.files.remove(crashRecordsPath(runDir));
  // An agent before 0.3.0 does not claim the resolver, so a failover would overwrite its resolv.conf.
  if (!isRollingBack || findAgent(app.files, runDir) === undefined) await failOverHost(app, config);
  await resolver?.stop();
  await server.stop();
  forwarder.stop();
  log.info("an agent answers names again, or none came");
}
