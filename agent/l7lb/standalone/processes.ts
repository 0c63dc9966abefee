import { readdirSync, readFileSync, statSync } from "node:fs";
import { labelPoolName } from "../../../cluster/node-l7.ts";
import { DEFAULT_CONFIG_FILE, inspectConfig } from "../../../host/config.ts";
import { readText } from "../../../lib/text-file.ts";

const MAX_CONFIG_BYTES = 1 << 20;

/** Lists the pools of the `dcos-net l7 marathon-lb` processes that use this run directory. */
export function listStandalonePools(runDir: string): string[] {
  return readdirSync("/proc").flatMap((name) => {
    try {
      return (/^\d+$/.test(name) && readPool(`/proc/${name}`, runDir)) || [];
    } catch {
      // The process has exited, or has no run directory.
      return [];
    }
  });
}

function readPool(proc: string, runDir: string): string | undefined {
  // The command requires root, and any user can imitate a command line.
  if (statSync(proc).uid !== process.getuid?.()) return undefined;
  const words = readFileSync(`${proc}/cmdline`, "utf8").split("\0");
  const group = words.includes("l7") && words.includes("marathon-lb") ? readOption(words, "--group") : undefined;
  if (group === undefined || words.includes("--dry")) return undefined;
  // Compare inodes, because the same path is another directory in a container.
  const [own, other] = [statSync(runDir), statSync(resolveIn(proc, readRunDir(proc, words)))];
  return own.dev === other.dev && own.ino === other.ino ? labelPoolName({ l7_groups: group }) : undefined;
}

function readRunDir(proc: string, words: readonly string[]): string {
  const variables = readFileSync(`${proc}/environ`, "utf8").split("\0");
  const env: Record<string, string> = Object.fromEntries(variables.map((each) => each.split(/=(.*)/s, 2)));
  const file = readOption(words, "--config") ?? env["DCOS_NET_CONFIG"] ?? DEFAULT_CONFIG_FILE;
  return inspectConfig({ text: readText(resolveIn(proc, file), MAX_CONFIG_BYTES), file, env }).config.run_dir;
}

function readOption(words: readonly string[], name: string): string | undefined {
  const index = words.findIndex((word) => word === name || word.startsWith(`${name}=`));
  return words[index] === name ? words[index + 1] : words[index]?.slice(name.length + 1);
}

function resolveIn(proc: string, path: string): string {
  return path.startsWith("/") ? `${proc}/root${path}` : `${proc}/cwd/${path}`;
}
