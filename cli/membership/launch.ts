import { readlinkSync, statSync } from "node:fs";
import { resolve } from "node:path";
import { DEFAULT_CONFIG_FILE } from "../../agent/config/config.ts";
import { CONFIG_VARIABLE } from "../../agent/config/config-sources.ts";
import { findMajorityNetns, netnsIdentity } from "../../agent/host/process.ts";
import { tryOr } from "../../lib/error.ts";
import { readText } from "../../lib/storage/text-file.ts";

/** The parameters with which an agent process was started. */
export interface Launch {
  readonly command: readonly string[];
  readonly cwd: string;
  readonly env: Readonly<Record<string, string>>;
  /**
   * The file that receives the agent's output. Undefined if this process cannot repeat the launch: the agent runs in
   * another network namespace, or writes to a terminal or to the pipe of a supervisor.
   */
  readonly log: string | undefined;
}

/** Returns undefined if the process has exited or belongs to another user. */
export function readLaunch(pid: number): Launch | undefined {
  const proc = `/proc/${pid}`;
  const readWords = (name: string): string[] => (readText(`${proc}/${name}`) ?? "").split("\0").slice(0, -1);
  // The kernel adds this suffix after an upgrade or a log rotation has replaced the file.
  const readLink = (name: string): string => readlinkSync(`${proc}/${name}`).replace(/ \(deleted\)$/, "");
  return tryOr(() => {
    const isDetached =
      statSync(`${proc}/fd/1`).isFile() && findMajorityNetns(pid) === netnsIdentity("/proc/self/ns/net");
    return {
      command: [readLink("exe"), ...readWords("cmdline").slice(1)],
      cwd: readLink("cwd"),
      env: Object.fromEntries(readWords("environ").map((entry) => entry.split(/=(.*)/s, 2))),
      log: isDetached ? readLink("fd/1") : undefined,
    };
  }, undefined);
}

/** Returns the settings file that the agent reads. */
export function findLaunchConfig({ command, cwd, env }: Launch): string {
  const words = command.flatMap((word) => (word.startsWith("--config=") ? word.split(/=(.*)/s, 2) : word));
  const option = words.includes("--config") ? words[words.lastIndexOf("--config") + 1] : undefined;
  return resolve(cwd, option ?? env[CONFIG_VARIABLE] ?? DEFAULT_CONFIG_FILE);
}
