import { readdirSync } from "node:fs";
import { type Config, SCHEMA } from "../../host/config.ts";
import { Balancer, type PoolSource } from "../../l7lb/balancer.ts";
import { Control, createSocketSender } from "../../l7lb/control.ts";
import type { HaproxyEnvironment } from "../../l7lb/environment.ts";
import { copyErrorPages } from "../../l7lb/error-pages.ts";
import { ProcessCertificates } from "../../l7lb/tls/process.ts";
import type { CertificateStore } from "../../l7lb/tls/store.ts";
import { systemClock } from "../../lib/clock.ts";
import type { Files } from "../../lib/files.ts";
import type { Log } from "../../lib/log.ts";
import { createHaproxyHost, findWorkerUser } from "./haproxy.ts";
import { parseTrustedProxies } from "./settings.ts";

export interface StartBalancerOptions {
  readonly config: Config;
  readonly files: Files;
  readonly log: Log;
  /** Letters, digits and `-` only, because the name appears in unit names and paths. */
  readonly name: string;
  /** Keeps any client's `X-Forwarded-Proto` header, as marathon-lb does. */
  readonly keepsForwardedProto?: boolean;
  readonly source: PoolSource;
  readonly certificateStore: CertificateStore;
  /** Called when the load balancer's status may have changed. */
  readonly onChange?: () => void;
}

/** Starts the reconciler for one pool's HAProxy. */
export function startBalancer({
  config,
  files,
  log,
  name,
  keepsForwardedProto = false,
  source,
  certificateStore,
  onChange,
}: StartBalancerOptions): Balancer {
  const [run, state] = [`${config.run_dir}/l7/${name}`, `${config.state_dir}/l7/${name}`];
  const environment: HaproxyEnvironment = {
    config: `${state}/haproxy.cfg`,
    maps: `${state}/maps`,
    runtimeSocket: `${run}/runtime.sock`,
    masterSocket: `${run}/master.sock`,
    user: findWorkerUser(),
    ipv6: hasIpv6(),
    forwarding: { trustedProxies: parseTrustedProxies(config), keepsProto: keepsForwardedProto },
    oldWorkers: { drainMs: config.l7_drain_ms, count: config.l7_max_old_workers },
    errorPages: copyErrorPages(files, config.l7_error_pages, `${state}/error-pages`, (problem) =>
      log.error("error page not used", { pool: name, problem }),
    ),
  };
  // The systemd unit hard-codes the default paths, so it is usable only if these settings have their defaults.
  const hasUnit = (["run_dir", "state_dir", "l7_haproxy"] as const).every(
    (key) => config[key] === SCHEMA[key].fallback,
  );
  const sendCommand = createSocketSender(systemClock);
  return new Balancer({
    name,
    environment,
    files,
    log,
    source,
    clock: systemClock,
    random: Math.random,
    control: new Control(environment, sendCommand),
    runtimeSync: new ProcessCertificates({ certificateStore, sendCommand, log, socket: environment.runtimeSocket }),
    host: createHaproxyHost(config.l7_haproxy, hasUnit ? `dcos-net-l7@${name}` : undefined, environment),
    onChange: onChange ?? (() => {}),
  });
}

function hasIpv6(): boolean {
  try {
    return readdirSync("/proc/sys/net/ipv6/conf").length > 0;
  } catch {
    return false;
  }
}
