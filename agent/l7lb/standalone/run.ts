import type { Config } from "../../../host/config.ts";
import type { Kernel } from "../../../kernel/kernel.ts";
import { systemClock } from "../../../lib/clock.ts";
import { every } from "../../../lib/every.ts";
import type { Files } from "../../../lib/files.ts";
import type { Log } from "../../../lib/log.ts";
import { balancerResources } from "../resources.ts";
import { labelPoolName } from "../settings.ts";
import { RunningL7 } from "../start.ts";
import { lockStandalone } from "./lock.ts";
import { logNotices } from "./notice.ts";
import type { MarathonLbOptions } from "./options.ts";
import { createStandaloneSource, loadStandaloneFiles } from "./prepare.ts";
import { ProblemLog } from "./problem-log.ts";
import { applySysctls } from "./sysctl.ts";

const PROBLEM_INTERVAL_MS = 1000;

export interface StandaloneDependencies {
  /** The result of `buildStandaloneConfig`. */
  readonly config: Config;
  readonly options: MarathonLbOptions;
  readonly files: Files;
  readonly kernel: Pick<Kernel, "setSysctl">;
  readonly log: Log;
}

/** Runs a replacement for marathon-lb until `stopped` resolves. It joins no cluster and reads tasks from Marathon. */
export async function runStandalone(dependencies: StandaloneDependencies, stopped: Promise<void>): Promise<void> {
  const { config, options, files, kernel, log } = dependencies;
  const name = labelPoolName(config);
  // The lock is released when the process exits.
  lockStandalone({ config, files }, name);
  const { standalone, notices } = loadStandaloneFiles(config, options);
  logNotices(log, [...options.notices, ...notices, ...applySysctls(kernel, options.sysctls)]);
  const running = new RunningL7({ config, files, log, standalone, source: createStandaloneSource(log) });
  const problems = new ProblemLog(log);
  const cancel = every(systemClock, PROBLEM_INTERVAL_MS, () =>
    problems.update(running.labelPool?.report().problems() ?? []),
  );
  await stopped;
  cancel();
  await running.stop();
  // Remove only this process's pool, because an agent may also run load balancers on this host.
  for (const { pool, remove } of balancerResources({ config })) if (pool === name) await remove();
}
