import type { FeatureContext } from "../../agent/feature.ts";
import { executable } from "../../agent/host/self.ts";
import { findNotifySocket, moveToScope } from "../../agent/host/systemd.ts";
import { isLocked } from "../../agent/run-dir.ts";
import { systemClock } from "../../lib/clock.ts";
import { formatEndpoint } from "../../lib/endpoint.ts";
import { messageOf } from "../../lib/error.ts";
import type { Files } from "../../lib/files.ts";
import type { Log } from "../../lib/log.ts";
import { pollUntil } from "../../lib/poll.ts";
import type { Handover } from "../agent-dns.ts";
import { tryParseUpstream } from "../endpoint.ts";
import type { DnsRecord } from "../record.ts";
import type { Zones } from "../zones.ts";
import { failoverEnvironment } from "./failover.ts";
import { dnsBridgeLockPath, findStandby } from "./standby.ts";

/**
 * How long a stopping agent waits for the standby responder. A busy host can take seconds to start a process. The value
 * must stay well below systemd's 90 s stop timeout.
 */
const READY_TIMEOUT_MS = 15_000;
const POLL_INTERVAL_MS = 5;
/** Longer than `migrate` holds its lock, so that only a hung command reaches this limit. */
const MAX_BRIDGE_WAIT_MS = 40_000;
const BRIDGE_POLL_MS = 20;
/** Number of records per write. */
const RECORDS_PER_WRITE = 2000;

/**
 * A handover passes the DNS configuration and records from a stopping agent to the standby responder. This type is the
 * first JSON line of a handover. It holds the configuration, with endpoints as strings.
 */
interface HandoverLine extends Omit<Handover, "listen" | "forwardZones"> {
  readonly listen: readonly string[];
  readonly forwardZones: readonly { readonly zone: string; readonly upstreams: readonly string[] }[];
}

export interface StandbyOptions extends Pick<FeatureContext, "config" | "files" | "log"> {
  readonly handover: Handover;
  readonly zones: Zones;
}

/**
 * Starts the standby responder with the agent's DNS records and listen addresses, and waits until it is serving. The
 * agent can then exit without losing queries. If the standby fails to start, the error is only logged, and DNS is down
 * until the next agent starts.
 */
export async function startStandby({ handover, zones, config, files, log }: StandbyOptions): Promise<void> {
  const { run_dir: runDir } = config;
  try {
    const child = Bun.spawn([executable(), "dns", "linger", "--run-dir", runDir], {
      cwd: "/",
      // The standby gets its DNS configuration on stdin.
      env: failoverEnvironment(config),
      stdio: ["pipe", "inherit", "inherit"],
      detached: true,
    });
    child.unref();
    if (findNotifySocket() !== undefined) await detachFromUnit(child.pid, log);
    const { stdin } = child;
    await writeHandover(handover, zones, async (part) => {
      stdin.write(part);
      await stdin.flush();
    });
    await stdin.end();
    const deadline = performance.now() + READY_TIMEOUT_MS;
    while (findStandby(files, runDir)?.pid !== child.pid) {
      if (child.exitCode !== null) throw new Error(`the standby responder exited with status ${child.exitCode}`);
      if (performance.now() > deadline)
        throw new Error(`the standby responder did not start within ${READY_TIMEOUT_MS} ms`);
      await Bun.sleep(POLL_INTERVAL_MS);
    }
    log.info("names are answered until the next agent does", { pid: child.pid });
  } catch (error) {
    log.warn("nobody answers names until the next agent does", { problem: messageOf(error) });
  }
}

/**
 * Moves the standby responder out of the agent's unit, so that systemd does not report a left-over process. A failure
 * is harmless: the move fails during a host shutdown, and the standby responder works in either unit.
 */
async function detachFromUnit(pid: number, log: Log): Promise<void> {
  try {
    await moveToScope(pid, "dcos-net-dns-standby", "dcos-net standby DNS responder");
  } catch (error) {
    log.debug("standby responder stays in the agent's unit", { problem: messageOf(error) });
  }
}

/** Waits while `dcos-net migrate` answers DNS queries. That command decides when the agent has enough names. */
export async function waitForDnsBridge(files: Files, runDir: string, isStopped: () => boolean): Promise<void> {
  const isOver = () => !isLocked(files, dnsBridgeLockPath(runDir)) || isStopped();
  await pollUntil(systemClock, MAX_BRIDGE_WAIT_MS, isOver, { fixedMs: BRIDGE_POLL_MS });
}

/** Writes a handover as JSON lines, in batches. */
export async function writeHandover(
  handover: Handover,
  zones: Zones,
  write: (part: string) => Promise<void>,
): Promise<void> {
  let lines = [`${JSON.stringify(encodeHandover(handover))}\n`];
  for (const { data } of zones) {
    for (const { name, ttl, data: content } of data.sets.flatMap(({ records }) => records)) {
      lines.push(`${JSON.stringify({ name, ttl, data: content })}\n`);
    }
    if (lines.length < RECORDS_PER_WRITE) continue;
    await write(lines.join(""));
    lines = [];
  }
  await write(lines.join(""));
}

function encodeHandover({ listen, forwardZones, ...rest }: Handover): HandoverLine {
  return {
    ...rest,
    listen: listen.map(formatEndpoint),
    forwardZones: forwardZones.map(({ zone, upstreams }) => ({ zone, upstreams: upstreams.map(formatEndpoint) })),
  };
}

/** Parses the output of {@link writeHandover}. Throws on malformed input. */
export async function readHandover(
  stream: AsyncIterable<Uint8Array>,
): Promise<{ readonly handover: Handover; readonly records: readonly DnsRecord[] }> {
  const records: DnsRecord[] = [];
  let handover: Handover | undefined;
  for await (const line of readLines(stream)) {
    if (handover === undefined) handover = decodeHandover(JSON.parse(line) as HandoverLine);
    else records.push(JSON.parse(line) as DnsRecord);
  }
  if (handover === undefined) throw new Error("the DNS handover is empty");
  return { handover, records };
}

function decodeHandover({ listen, forwardZones, ...rest }: HandoverLine): Handover {
  const parseEndpoints = (texts: readonly string[]) => texts.flatMap((text) => tryParseUpstream(text) ?? []);
  return {
    ...rest,
    listen: parseEndpoints(listen),
    forwardZones: forwardZones.map(({ zone, upstreams }) => ({ zone, upstreams: parseEndpoints(upstreams) })),
  };
}

async function* readLines(stream: AsyncIterable<Uint8Array>): AsyncGenerator<string> {
  const decoder = new TextDecoder();
  let rest = "";
  for await (const bytes of stream) {
    const lines = (rest + decoder.decode(bytes, { stream: true })).split("\n");
    rest = lines.pop() ?? "";
    yield* lines;
  }
}
