import { checkFeatures } from "../../agent/check.ts";
import type { Settings } from "../../agent/config/config.ts";
import type { App } from "../../agent/feature.ts";
import { bootId } from "../../agent/host/process.ts";
import { FileSource, isTaskFileName } from "../../inventory/adapters/file/source.ts";
import { systemClock } from "../../lib/clock.ts";
import { type NetError, tryOr } from "../../lib/error.ts";
import { hasConvertedTabs } from "../../lib/formats/yaml-text.ts";
import type { Fields, Log } from "../../lib/log.ts";
import { readText } from "../../lib/storage/text-file.ts";

export interface CheckReport {
  /** The errors that would prevent the agent from starting or reloading. */
  readonly problems: readonly string[];
  readonly warnings: readonly string[];
}

/** Runs the checks that the agent runs before it accepts settings. */
export async function runAgentChecks(app: App, settings: Settings): Promise<CheckReport> {
  const { files, kernel, features } = app;
  const warnings: string[] = [];
  const warn = (event: string, fields: Fields = {}): void =>
    void warnings.push(String(fields["problem"] ?? [event, ...Object.values(fields)].join(": ")));
  const log: Log = { debug: () => {}, info: () => {}, warn, error: warn };
  const context = { config: settings.config, files, kernel, log, isStatic: isStaticCluster(settings) };
  return { problems: await checkFeatures(features, context), warnings };
}

/** Reads the task files as the agent does. The agent runs despite their errors, but without the affected tasks. */
export function checkTaskFiles({ files }: App, { config }: Settings): CheckReport {
  if (config.task_dir === "") return { problems: [], warnings: [] };
  const errors = new FileSource({
    directory: config.task_dir,
    files,
    agent: { id: config.node, addresses: [] },
    bootId: bootId(),
    watch: () => () => {},
    // The source postpones a file that has just been modified.
    clock: { ...systemClock, now: () => Number.POSITIVE_INFINITY },
    random: Math.random,
  }).check();
  const format = ({ tried, reason }: NetError): string => `cannot ${tried}: ${reason}`;
  // The directory may be created later, and an unprivileged user may be unable to read a valid file.
  const isUncertain = ({ code, errno }: NetError): boolean => code === "not-found" || errno === "EACCES";
  return {
    problems: errors.filter((error) => !isUncertain(error)).map(format),
    warnings: [...errors.filter(isUncertain).map(format), ...listTabWarnings(files, config.task_dir)],
  };
}

/** The agent tolerates tabs, but other YAML tools, and an edit that adds spaces, make such a file fail. */
function listTabWarnings(files: App["files"], directory: string): string[] {
  return tryOr(() => files.list(directory), [])
    .filter(isTaskFileName)
    .map((name) => `${directory}/${name}`)
    .filter((path) => tryOr(() => hasConvertedTabs(readText(path) ?? ""), false))
    .sort()
    .map((path) => `${path}: YAML forbids indentation with tabs; the agent reads each tab as two spaces`);
}

export function isStaticCluster({ config, origins }: Settings): boolean {
  return config.cluster_secret_file === "" || origins.nodes_file === "--nodes";
}
