import { readlinkSync } from "node:fs";
import type { Config } from "../../agent/config/config.ts";
import { type ApiAddress, exchange } from "../../agent/http/client.ts";
import { statusPath } from "../../agent/status/status-file.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { NftListing } from "../../kernel/nft/listing.ts";
import { formatIp, formatPrefix, type Ip, type Prefix } from "../../lib/address.ts";
import { profileOf } from "../../lib/dcos/profile.ts";
import { messageOf } from "../../lib/error.ts";
import { readLastLines, readText } from "../../lib/storage/text-file.ts";

/** Only the end of each log is collected, because it is the most relevant to a current problem. */
const LOG_LINES = 3000;
const MISSING = "(the file does not exist)";
const NO_RULESET = "(not collected in the DC/OS mode: attach the output of iptables-save)";
const TIMEOUT_MS = 10_000;

const API_PATHS = [
  "findings",
  "nodes",
  "vips",
  "drains",
  "encryption",
  "dns/zones",
  "facts?kind=node",
  "facts?kind=assignment",
];
/** Files that describe the operating system and its load. */
const SYSTEM_FILES = ["/etc/os-release", "/proc/version", "/proc/meminfo", "/proc/loadavg", "/proc/modules"];

export interface Sources {
  readonly kernel: Kernel;
  readonly config: Config;
  readonly api: ApiAddress | undefined;
  /** The agent's last known process ID. */
  readonly pid: number | undefined;
}

/** Returns the report's contents by file name. If an item cannot be collected, its file contains the error. */
export async function collect({ kernel, config, api, pid }: Sources): Promise<Record<string, string>> {
  const files: Record<string, string> = {
    "agent/status.json": collectFile(statusPath(config.run_dir)),
    "agent/log.txt": await collectAgentLog(pid, profileOf(config).unit),
    "agent/cni-log.txt": collectLogTail(config.cni_log_file),
    "system/resolv.conf": collectFile("/etc/resolv.conf"),
    "kernel/firewall.txt": profileOf(config).nftables ? readOrExplain(() => kernel.enter(dumpRuleset)) : NO_RULESET,
    ...collectKernelState(kernel),
  };
  for (const path of SYSTEM_FILES) files[`system/${path.split("/").at(-1)}`] = collectFile(path);
  if (api === undefined) return files;
  for (const path of API_PATHS) {
    files[`api/${path.replace(/[/?=]+/g, "-")}.json`] = await get(api, `/v1/${path}`);
  }
  files["api/health.json"] = await get(api, "/health");
  files["api/metrics.txt"] = await get(api, "/metrics");
  return files;
}

function collectKernelState(kernel: Kernel): Record<string, string> {
  const tables = (family: 4 | 6) => [...new Set(kernel.rules(family).map(({ table }) => table))];
  const lists: Record<string, () => readonly unknown[]> = {
    links: () => kernel.links(),
    addresses: () => kernel.addresses(),
    rules: () => [...kernel.rules(4), ...kernel.rules(6)],
    routes: () =>
      ([4, 6] as const).flatMap((family) => tables(family).flatMap((table) => kernel.routes({ table, family }))),
    neighbors: () => kernel.links().flatMap(({ name }) => kernel.neighbors(name)),
  };
  return Object.fromEntries(
    Object.entries(lists).map(([name, read]) => [`kernel/${name}.json`, readOrExplain(() => toJsonLines(read()))]),
  );
}

/** Writes one object per line, so that reports can be compared with diff. */
function toJsonLines(list: readonly unknown[]): string {
  return list.map((each) => `${JSON.stringify(each, (_, value) => stringifyAddress(value))}\n`).join("");
}

/** Converts addresses to text, so that they are readable and can be redacted. */
function stringifyAddress(value: unknown): unknown {
  const { family, value: number, ip, length } = (value ?? {}) as Partial<Ip & Prefix>;
  if (typeof number === "bigint" && family !== undefined) return formatIp({ family, value: number });
  return ip !== undefined && length !== undefined ? formatPrefix({ ip, length }) : value;
}

function dumpRuleset(): string {
  using listing = NftListing.open();
  return listing.text("ruleset");
}

/** Reads the agent's log from its output file or from the systemd journal. */
async function collectAgentLog(pid: number | undefined, unit: string): Promise<string> {
  const output = readOrExplain(() => readlinkSync(`/proc/${pid}/fd/1`));
  if (output.startsWith("/") && !output.startsWith("/dev/")) return collectLogTail(output);
  if (Bun.which("journalctl") === null) return "(no log file or journal found)";
  const child = Bun.spawn(["journalctl", "-u", unit, "-n", String(LOG_LINES), "-o", "cat", "--no-pager"], {
    stdio: ["ignore", "pipe", "ignore"],
    timeout: TIMEOUT_MS,
    killSignal: "SIGKILL",
  });
  return child.stdout.text();
}

function collectLogTail(path: string): string {
  return readOrExplain(() => readLastLines(path, LOG_LINES)?.join("\n") ?? MISSING);
}

function collectFile(path: string): string {
  return readOrExplain(() => readText(path) ?? MISSING);
}

function readOrExplain(read: () => string): string {
  try {
    return read();
  } catch (error) {
    return formatUnavailable(error);
  }
}

/** Returns the raw response body, even for an error status. */
async function get(api: ApiAddress, path: string): Promise<string> {
  try {
    return (await exchange(api, path, undefined, TIMEOUT_MS)).text;
  } catch (error) {
    return formatUnavailable(error);
  }
}

export function formatUnavailable(error: unknown): string {
  return `(unavailable: ${messageOf(error)})`;
}
