import { existsSync } from "node:fs";
import type { Config } from "../../../agent/config/config.ts";
import { systemClock } from "../../../lib/clock.ts";
import type { Log } from "../../../lib/log.ts";
import type { Files } from "../../../lib/storage/files.ts";
import { CertificateReader, readContent, scanDirectory } from "../../agent/certificate-files.ts";
import { checkConfigFile } from "../../agent/haproxy.ts";
import { buildEnvironment } from "../../agent/start-balancer.ts";
import type { Finding } from "../../check/report.ts";
import type { StandaloneOptions } from "../../marathon-lb/standalone-options.ts";
import type { Pool } from "../../pool.ts";
import { CertificateStore } from "../../tls/store.ts";
import { type Validation, validatePool } from "../../validate.ts";

/** The load balancer that the definitions are checked against. Its `state_dir` is a temporary directory. */
export interface Target {
  readonly config: Config;
  readonly files: Files;
  /** Undefined for the agent's load balancer. */
  readonly standalone: StandaloneOptions | undefined;
  readonly certificateStore: CertificateStore;
  readonly hasHaproxy: boolean;
}

/** The check reports problems through return values, so the shared code's log events would only repeat them. */
export const SILENT_LOG: Log = { debug() {}, info() {}, warn() {}, error() {} };

/** Loads the certificates as the running load balancer does, and returns their problems. */
export async function openTarget(
  base: Pick<Target, "config" | "files" | "standalone">,
): Promise<{ readonly target: Target; readonly findings: readonly Finding[] }> {
  const { config, files } = base;
  const hasHaproxy = existsSync(config.l7_haproxy);
  const certificateStore = new CertificateStore({
    files,
    directory: `${config.state_dir}/l7/certificates`,
    clock: systemClock,
    check: (file) => runHaproxyCheck({ config, hasHaproxy }, file),
    isUsed: () => false,
  });
  const scan = scanDirectory(config.l7_certificates);
  await certificateStore.update(
    new CertificateReader(config.l7_certificates).read(scan),
    config.l7_client_authorities === "" ? undefined : readContent(config.l7_client_authorities),
  );
  const findings = [...scan.problems, ...certificateStore.problems].map(({ file, problem, remedy, isNotice }) => {
    return { at: `certificate ${file}`, problem, remedy, isNote: isNotice };
  });
  return { target: { ...base, certificateStore, hasHaproxy }, findings };
}

/** Renders a pool, and finds the parts that HAProxy rejects. */
export function validateWithHaproxy(target: Target, name: string, pool: Pool): Promise<Validation> {
  const { config, files, standalone } = target;
  const keepsForwardedProto = standalone !== undefined;
  const environment = buildEnvironment({ config, files, name, keepsForwardedProto, log: SILENT_LOG });
  return validatePool(pool, { environment, files, check: (file) => runHaproxyCheck(target, file) });
}

async function runHaproxyCheck(
  { config, hasHaproxy }: Pick<Target, "config" | "hasHaproxy">,
  file: string,
): Promise<string | undefined> {
  return hasHaproxy ? checkConfigFile(config.l7_haproxy, file) : undefined;
}
