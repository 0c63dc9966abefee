import { formatFinding } from "../../agent/health/finding.ts";
import { isAlive } from "../../agent/host/process.ts";
import { type AgentStatus, readStatus } from "../../agent/status/status-file.ts";
import { inspectHealth } from "../../diagnosis/assess.ts";
import type { Clock } from "../../lib/clock.ts";
import { NetError } from "../../lib/error.ts";
import { pollUntil } from "../../lib/scheduling/poll.ts";
import type { Files } from "../../lib/storage/files.ts";
import type { Service } from "./service.ts";

const TIMEOUT_MS = 120_000;
const SYNC_TIMEOUT_MS = 30_000;
const DOCKER_TIMEOUT_MS = 10_000;
const POLL_MS = 100;

export interface WaitOptions {
  readonly files: Files;
  readonly runDir: string;
  readonly service: Service;
  /** The minimum number of live nodes, including this one. */
  readonly members: number;
  readonly note: (text: string) => void;
  /** The suggested fix to report on timeout. */
  readonly remedy: string;
}

/**
 * Waits until the new agent is ready and has enough peers, and prints progress. Throws a NetError if the agent exits or
 * the wait times out. After a timeout, the agent keeps running.
 */
export async function waitUntilHealthy({
  files,
  runDir,
  service,
  members,
  note,
  remedy,
}: WaitOptions): Promise<AgentStatus> {
  const start = performance.now();
  let lastReported = "";
  for (;;) {
    const status = readStatus(files, runDir);
    const isAgentAlive = status !== undefined && isAlive(status.process);
    const { isReady, news, findings } = inspectHealth(files, status, runDir);
    const alive = status?.cluster?.alive ?? 0;
    if (isAgentAlive && isReady && alive >= members) return status;
    const disk = findings.find(({ kind }) => kind === "disk");
    const progress = !isAgentAlive ? "the agent is starting" : isReady ? "no peers found yet" : (news[0] ?? "");
    const waitReason = disk === undefined ? progress : formatFinding(disk);
    if (!service.isRunning()) {
      throw new NetError("unavailable", {
        tried: "start the agent",
        reason: "the agent exited during startup",
        remedy: `check the log: ${service.log}; then undo the setup: dcos-net leave`,
      });
    }
    if (performance.now() - start > TIMEOUT_MS) {
      const reason = `still waiting after ${TIMEOUT_MS / 1000} s: ${waitReason}; the agent keeps retrying`;
      throw new NetError("timeout", { tried: "complete the node setup", reason, remedy });
    }
    if (waitReason !== lastReported) note(`waiting: ${waitReason}`);
    lastReported = waitReason;
    await Bun.sleep(POLL_MS);
  }
}

/**
 * Waits until a ready node accepts changes to the cluster, so that a script can make one next. A timeout is not an
 * error, because the node already carries traffic.
 */
export async function waitUntilSynced(
  { files, runDir, note }: Pick<WaitOptions, "files" | "runDir" | "note">,
  clock: Clock,
): Promise<void> {
  if (await pollUntil(clock, SYNC_TIMEOUT_MS, () => readStatus(files, runDir)?.cluster?.isSynced !== false)) return;
  note("this node cannot change the cluster until it receives the cluster definition; check `dcos-net status`");
}

/** Waits until another host can join through this new master. Throws a NetError `timeout` that names the obstacle. */
export async function waitUntilJoinable(
  { files, runDir, remedy }: Pick<WaitOptions, "files" | "runDir" | "remedy">,
  clock: Clock,
): Promise<void> {
  let obstacle: string | undefined;
  await pollUntil(clock, TIMEOUT_MS, () => {
    obstacle = findJoinObstacle(readStatus(files, runDir));
    return obstacle === undefined;
  });
  if (obstacle === undefined) return;
  const reason = `no host can join after ${TIMEOUT_MS / 1000} s: ${obstacle}; the agent keeps retrying`;
  throw new NetError("timeout", { tried: "complete the node setup", reason, remedy });
}

function findJoinObstacle(status: AgentStatus | undefined): string | undefined {
  if (status?.cluster === undefined) return "the agent is not running";
  const { epoch, leader, alive } = status.cluster;
  if (epoch === undefined) return "this node has no overlay assignment";
  // With other nodes, another master may lead.
  if (leader?.leads !== true && alive <= 1) return leader?.problem ?? "this node is not the leader";
  return status.isFirewallPending ? "the host's firewall is not open yet" : undefined;
}

/**
 * Waits until the user's next Docker command can use the overlays. A timeout is not an error, because `status` reports
 * a network that cannot be created.
 */
export async function waitForDockerNetworks(
  { files, runDir }: Pick<WaitOptions, "files" | "runDir">,
  clock: Clock,
): Promise<void> {
  await pollUntil(clock, DOCKER_TIMEOUT_MS, () => readStatus(files, runDir)?.isDockerPending !== true);
}
