import { existsSync } from "node:fs";
import { DEFAULT_PLUGIN_DIR, installPlugins, OWN_PLUGINS } from "../../host/cni-install.ts";
import { executable } from "../../host/self.ts";
import type { AgentStatus } from "../../host/status-file.ts";
import type { App } from "../app.ts";
import { withoutPassword } from "../commands/config.ts";
import { waitUntilHealthy } from "./healthy.ts";
import type { NewHost } from "./new-host.ts";
import { bootInstructions, startService } from "./service.ts";
import { type PlannedFile, type Settings, type SettingsPlan, writeAll } from "./settings-file.ts";

/** Returns the default task sources for a new node. Existing settings take precedence. */
export function defaultTaskSettings({ config, dir }: NewHost): Settings {
  const hasDocker = existsSync(config.docker_socket) || Bun.which("dockerd") !== null;
  return { task_dir: `${dir}/tasks`, ...(hasDocker ? { docker: "on", docker_tasks: "on" } : {}) };
}

/** All files that `init` or `join` will write. */
export interface SetupPlan {
  readonly settings: SettingsPlan;
  readonly others: readonly PlannedFile[];
}

/** Writes the planned files, starts the agent, and waits until it is healthy and `members` nodes are alive. */
export async function startMember(
  { files, out }: App,
  { config, configFile }: NewHost,
  { settings, others }: SetupPlan,
  members: number,
  remedy: string,
): Promise<AgentStatus> {
  await writeAll(files, config, settings, others);
  const { task_dir } = settings.added;
  if (typeof task_dir === "string") files.makeDirectory(task_dir);
  if (!existsSync(`${DEFAULT_PLUGIN_DIR}/dcos`)) {
    installPlugins(files, executable(), DEFAULT_PLUGIN_DIR, OWN_PLUGINS);
    out.note(`installed the CNI plugins in ${DEFAULT_PLUGIN_DIR}`);
  }
  const service = await startService(configFile);
  out.note(`started the agent: ${service.how}`);
  const { run_dir: runDir } = config;
  const status = await waitUntilHealthy({ files, runDir, service, members, note: out.note, remedy });
  const boot = bootInstructions(service);
  if (boot !== undefined) out.note(boot);
  return status;
}

/** Describes the planned files for text and JSON output, with secrets redacted. */
export function describeFiles({ settings, others }: SetupPlan) {
  return [...others, settings.file].map(({ path, content, mode, isSecret, isThere }) => ({
    path,
    mode: mode.toString(8).padStart(4, "0"),
    isNew: !isThere,
    content: isSecret === true ? "(cluster secret)" : String(withoutPassword(String(content))),
  }));
}

export function formatFiles(files: ReturnType<typeof describeFiles>): string[] {
  return files.flatMap(({ path, mode, isNew, content }) => [
    `${path}, mode ${mode}, ${isNew ? "new or changed" : "unchanged"}:`,
    ...content
      .trimEnd()
      .split("\n")
      .map((line) => `  ${line}`),
  ]);
}
