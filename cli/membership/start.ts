import { existsSync } from "node:fs";
import type { Line } from "../../agent/cli/output.ts";
import { withoutPassword } from "../../agent/config/settings-status.ts";
import type { App } from "../../agent/feature.ts";
import { formatFinding, isNetworkFailure } from "../../agent/health/finding.ts";
import { executable } from "../../agent/host/self.ts";
import { findAgent } from "../../agent/run-dir.ts";
import { readStatus } from "../../agent/status/status-file.ts";
import { DEFAULT_PLUGIN_DIR, installPlugins, listForeignPlugins, OWN_PLUGINS } from "../../containers/cni-install.ts";
import { inspectHealth } from "../../diagnosis/assess.ts";
import { systemClock } from "../../lib/clock.ts";
import { waitForDockerNetworks, waitUntilHealthy, waitUntilSynced } from "./healthy.ts";
import type { NewHost } from "./new-host.ts";
import { bootInstructions, startService } from "./service.ts";
import {
  type PlannedFile,
  readMembership,
  type Settings,
  type SettingsPlan,
  type SetupRecord,
  writeAll,
} from "./settings-file.ts";

/** Returns a new node's default task sources. The Docker integration is idle until Docker is installed. */
export function defaultTaskSettings({ dir }: NewHost): Settings {
  return { task_dir: `${dir}/tasks`, docker: "on", docker_tasks: "on" };
}

/** All files that `init` or `join` will write. */
export interface SetupPlan {
  readonly settings: SettingsPlan;
  readonly others: readonly PlannedFile[];
  readonly record: SetupRecord;
}

/** Writes the planned files, if there is a plan. */
export async function applyPlan({ files }: App, { config }: NewHost, plan: SetupPlan | undefined): Promise<void> {
  if (plan !== undefined) await writeAll(files, config, plan.settings, plan.others, plan.record);
}

/**
 * Starts the agent unless it is running, and waits until it is healthy and `members` nodes are alive. `changed` is
 * false if the host needed no change.
 */
export async function startMember(
  app: App,
  { config, configFile }: NewHost,
  members: number,
  remedy: string,
): Promise<{ readonly node: string; readonly changed: boolean }> {
  const { files, out } = app;
  const membership = readMembership(files, config);
  const isUnfinished = membership?.setup?.isComplete === false;
  if (isUnfinished) installHostFiles(app, membership.settings);
  const { run_dir: runDir } = config;
  const service = await startService(configFile, () => findAgent(files, runDir));
  out.note(`${service.wasRunning ? "the agent is already running" : "started the agent"}: ${service.how}`);
  const { node } = await waitUntilHealthy({ files, runDir, service, members, note: out.note, remedy });
  await waitUntilSynced({ files, runDir, note: out.note }, systemClock);
  await waitForDockerNetworks({ files, runDir }, systemClock);
  const boot = bootInstructions(service);
  if (boot !== undefined) out.note(boot);
  return { node, changed: isUnfinished || !service.wasRunning };
}

/** Returns the node's condition, and warns of each failure. A node can be ready although Mesos is down, for example. */
export function reportHealth({ files, out }: App, { config: { run_dir: runDir } }: NewHost): "healthy" | "running" {
  const { healthy, findings } = inspectHealth(files, readStatus(files, runDir), runDir);
  for (const finding of findings.filter(isNetworkFailure)) out.note(`warning: ${formatFinding(finding)}`);
  return healthy ? "healthy" : "running";
}

function installHostFiles({ files, out }: App, { task_dir }: Settings): void {
  if (typeof task_dir === "string") files.makeDirectory(task_dir);
  if (OWN_PLUGINS.every((name) => existsSync(`${DEFAULT_PLUGIN_DIR}/${name}`))) return;
  const replaced = listForeignPlugins(DEFAULT_PLUGIN_DIR, OWN_PLUGINS).join(", ");
  installPlugins(files, executable(), DEFAULT_PLUGIN_DIR, OWN_PLUGINS);
  out.note(`installed the CNI plugins in ${DEFAULT_PLUGIN_DIR}`);
  if (replaced !== "") out.note(`replaced the host's own ${replaced}; \`dcos-net leave\` restores the original`);
}

/** Describes the planned files for text and JSON output, with secrets redacted. */
export function describeFiles(plan: SetupPlan | undefined) {
  return (plan === undefined ? [] : [...plan.others, plan.settings.file]).map(
    ({ path, content, mode, isSecret, isUnchanged }) => ({
      path,
      mode: mode.toString(8).padStart(4, "0"),
      isNew: !isUnchanged,
      content: isSecret === true ? "(cluster secret)" : String(withoutPassword(String(content))),
    }),
  );
}

export function formatFiles(files: ReturnType<typeof describeFiles>): Line[] {
  if (files.length === 0) return ["This host is already set up. No files would change."];
  return files.flatMap(({ path, mode, isNew, content }) => [
    `${path}, mode ${mode}, ${isNew ? "new or changed" : "unchanged"}:`,
    ...content
      .trimEnd()
      .split("\n")
      .map((line): Line => ({ text: `  ${line}`, wraps: false })),
  ]);
}
