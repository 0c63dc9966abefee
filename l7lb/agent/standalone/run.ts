import type { Settings } from "../../../agent/config/config.ts";
import type { Kernel } from "../../../kernel/kernel.ts";
import { systemClock } from "../../../lib/clock.ts";
import { startTimer } from "../../../lib/scheduling/controller.ts";
import type { Services } from "../../../lib/services.ts";
import type { RunningLabelPool } from "../label-pool.ts";
import { labelPoolName } from "../settings.ts";
import { RunningL7 } from "../start.ts";
import { CERTIFICATE_VARIABLES } from "./certificates.ts";
import { checkWorkerAccess, listenForWorkers } from "./endpoint-socket.ts";
import { createEndpointHandler, describeForwarding } from "./endpoints.ts";
import { HaproxyProcess } from "./haproxy-process.ts";
import { lockStandalone } from "./lock.ts";
import { logNotices } from "./notice.ts";
import type { MarathonLbOptions } from "./options.ts";
import { buildStandaloneConfig, createStandaloneSource, prepareStandalone } from "./prepare.ts";
import { ProblemLog } from "./problem-log.ts";
import { handleSignals } from "./signals.ts";
import { applySysctls } from "./sysctl.ts";

const PROBLEM_INTERVAL_MS = 1000;
const SECRET_VARIABLES = [
  ...CERTIFICATE_VARIABLES,
  "DCOS_SERVICE_ACCOUNT_CREDENTIAL",
  "MARATHON_PASSWORD",
  "VAULT_TOKEN",
];

export interface StandaloneDependencies extends Pick<Services, "files" | "log"> {
  readonly settings: Settings;
  readonly options: MarathonLbOptions;
  readonly kernel: Pick<Kernel, "setSysctl">;
}

/** Runs a replacement for marathon-lb until `stopped` resolves. It joins no cluster and reads tasks from Marathon. */
export async function runStandalone(dependencies: StandaloneDependencies, stopped: Promise<void>): Promise<void> {
  const { options, files, kernel, log } = dependencies;
  const { settings } = dependencies;
  // HAProxy inherits the environment, and a template label could copy a variable into a response.
  for (const variable of SECRET_VARIABLES) delete process.env[variable];
  const name = labelPoolName(buildStandaloneConfig(settings, options));
  // The lock is released when the process exits.
  lockStandalone({ config: settings.config, files }, name);
  const { config, standalone, notices } = prepareStandalone(settings, options);
  const forward = describeForwarding(config);
  logNotices(log, [...notices, ...applySysctls(kernel, options.sysctls), ...checkWorkerAccess(forward.socket)]);
  const running = new RunningL7({
    clock: systemClock,
    config,
    files,
    log,
    standalone,
    forward,
    source: createStandaloneSource(log),
  });
  // The label pool exists, because `buildStandaloneConfig` enables `l7`.
  const labelPool = running.labelPool as RunningLabelPool;
  const report = labelPool.report();
  const haproxy = new HaproxyProcess(config, name);
  const signals = handleSignals(log, {
    SIGHUP: () => labelPool.rereadMarathon(),
    SIGUSR1: () => report.balancer()?.reload(),
  });
  const problems = new ProblemLog(log);
  const cleanups = [
    signals.stop,
    startTimer(systemClock, "problems", PROBLEM_INTERVAL_MS, () => problems.update(report.problems())),
    ...(options.pollMs === undefined
      ? []
      : [startTimer(systemClock, "marathon-poll", options.pollMs, () => labelPool.rereadMarathon())]),
  ];
  const handler = createEndpointHandler({
    pool: report.pool,
    hostOf: (task) => labelPool.hostOf(task),
    configText: () => report.balancer()?.configText() ?? "",
    statistics: () => haproxy.statistics(),
    pids: () => haproxy.pids(),
    signal: signals.request,
  });
  try {
    cleanups.push(await listenForWorkers(forward.socket, handler));
    await stopped;
  } finally {
    for (const cleanUp of cleanups) cleanUp();
    await running.stop();
  }
  await haproxy.stop();
}
