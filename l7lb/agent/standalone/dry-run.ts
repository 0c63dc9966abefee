import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import type { Config, Settings } from "../../../agent/config/config.ts";
import { systemClock } from "../../../lib/clock.ts";
import { NetError } from "../../../lib/error.ts";
import type { Log } from "../../../lib/log.ts";
import type { Services } from "../../../lib/services.ts";
import type { Files } from "../../../lib/storage/files.ts";
import { buildConfig, renderConfigFile } from "../../config.ts";
import { planHandover } from "../../handover.ts";
import { PortClaims } from "../../listeners.ts";
import type { PoolReport } from "../../report.ts";
import { adaptSharedListeners } from "../../shared-listeners.ts";
import { computeSlotCount } from "../../slots.ts";
import { ResolvedSource } from "../../targets.ts";
import { validatePool } from "../../validate.ts";
import { RunningCertificates } from "../certificates.ts";
import { checkConfigFile } from "../haproxy.ts";
import { lookupServerName } from "../hostnames.ts";
import { RunningLabelPool } from "../label-pool.ts";
import { listManagementListeners } from "../settings.ts";
import { buildEnvironment } from "../start-balancer.ts";
import { describeForwarding } from "./endpoints.ts";
import { logNotices } from "./notice.ts";
import type { MarathonLbOptions } from "./options.ts";
import { createStandaloneSource, prepareStandalone } from "./prepare.ts";
import { ProblemLog } from "./problem-log.ts";

const POLL_INTERVAL_MS = 20;
const TIMEOUT_MS = 60_000;
/** After a failure, continue for this long, so that the other Marathon URLs are tried. */
const RETRY_MS = 5000;

export interface DryRunDependencies extends Pick<Services, "files" | "log"> {
  readonly settings: Settings;
  readonly options: MarathonLbOptions;
}

/** Reads Marathon once, logs all problems and returns the HAProxy configuration. Writes only temporary files. */
export async function renderOnce({ settings, ...dependencies }: DryRunDependencies): Promise<string> {
  const directory = mkdtempSync(`${tmpdir()}/dcos-net-dry-`);
  try {
    const temporary = { ...settings, config: { ...settings.config, state_dir: directory } };
    const text = await readAndRender({ ...dependencies, settings: temporary });
    return text.replaceAll(directory, settings.config.state_dir);
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

async function readAndRender({ settings, options, files, log }: DryRunDependencies): Promise<string> {
  const { config, standalone, notices } = prepareStandalone(settings, options);
  logNotices(log, notices);
  const forward = describeForwarding(config);
  const management = listManagementListeners(config).map((each) => (each.statistics ? { ...each, forward } : each));
  const certificates = new RunningCertificates({
    clock: systemClock,
    directory: config.l7_certificates,
    acmeDirectory: undefined,
    clientAuthorities: config.l7_client_authorities,
    stateDir: `${config.state_dir}/l7`,
    haproxy: config.l7_haproxy,
    files,
    log,
    onChange() {},
  });
  let labelPool: RunningLabelPool | undefined;
  try {
    labelPool = new RunningLabelPool({
      clock: systemClock,
      config,
      files,
      log,
      standalone,
      source: createStandaloneSource(log),
      certificateStore: certificates.certificateStore,
      adapt: (pool) => adaptSharedListeners(pool, { management, others: [] }),
      claims: new PortClaims(),
      onChange() {},
    });
    await waitForInput(labelPool, certificates);
    labelPool.begin();
    const problems = certificates.problems().map(({ file: name, problem, remedy }) => ({ name, problem, remedy }));
    logNotices(log, problems);
    return await render(config, files, log, labelPool.report());
  } finally {
    await labelPool?.stop();
    await certificates.stop();
  }
}

async function waitForInput(labelPool: RunningLabelPool, certificates: RunningCertificates): Promise<void> {
  const startedAt = systemClock.monotonic();
  while (!labelPool.canStart || !certificates.isReady) {
    const [failure] = labelPool.canStart ? certificates.problems() : labelPool.report().problems();
    if (systemClock.monotonic() - startedAt > (failure === undefined ? TIMEOUT_MS : RETRY_MS)) {
      throw new NetError("unavailable", {
        tried: labelPool.canStart ? "load the certificates" : "read Marathon's applications",
        reason: failure?.problem ?? `no result within ${TIMEOUT_MS / 1000} s`,
        ...(failure && { remedy: failure.remedy }),
      });
    }
    await Bun.sleep(POLL_INTERVAL_MS);
  }
}

/** Omits the parts that HAProxy rejects, as a running load balancer does. Does not test whether the ports are free. */
async function render(config: Config, files: Files, log: Log, report: PoolReport): Promise<string> {
  const source = new ResolvedSource({
    source: { pool: report.pool, backend: (name) => report.pool().backends.get(name) },
    lookup: (host) => lookupServerName(config, host),
    clock: systemClock,
    saved: new Map(),
    save() {},
    onChange() {},
  });
  await source.prepare();
  source.stop();
  const environment = buildEnvironment({ config, files, log, name: report.name, keepsForwardedProto: true });
  const check = (file: string) => checkConfigFile(config.l7_haproxy, file);
  const { pool, refusals } = await validatePool(source.pool(), { environment, files, check });
  const rejected = [...refusals, ...source.refusals()].map(({ backend: object, ...rest }) => ({ object, ...rest }));
  new ProblemLog(log).update([...report.problems(), ...rejected]);
  const sections = buildConfig(pool, environment, ({ servers }) => computeSlotCount(servers.length, 0));
  const { layout } = planHandover(sections, undefined, (name) => pool.backends.get(name)?.servers ?? []);
  return renderConfigFile(sections, layout);
}
