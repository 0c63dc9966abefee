import { readdirSync } from "node:fs";
import { CORE_SETTINGS } from "../../agent/config/schema.ts";
import type { FeatureContext } from "../../agent/feature.ts";
import type { ClusterSource } from "../../cluster/source.ts";
import type { Clock } from "../../lib/clock.ts";
import { tryOr } from "../../lib/error.ts";
import type { BindingSource } from "../../lib/net/bindings.ts";
import { Balancer } from "../balancer.ts";
import { Control } from "../control.ts";
import { createSocketSender } from "../control-socket.ts";
import type { PoolSource } from "../desired.ts";
import type { HaproxyEnvironment } from "../environment.ts";
import { copyErrorPages } from "../error-pages.ts";
import type { PortClaims } from "../listeners.ts";
import type { Pool } from "../pool.ts";
import { ResolvedSource } from "../targets.ts";
import { ProcessCertificates } from "../tls/process.ts";
import type { CertificateStore } from "../tls/store.ts";
import { validatePool } from "../validate.ts";
import { checkConfigFile, createHaproxyHost, findWorkerUser } from "./haproxy.ts";
import { hasResponseTimeouts } from "./haproxy-version.ts";
import { lookupServerName, readSavedAddresses } from "./hostnames.ts";
import { L7_SETTINGS } from "./schema/l7.ts";
import { parseTrustedProxies, scratchDirectory } from "./settings.ts";
import { TunneledSource } from "./tunneled.ts";

export interface EnvironmentOptions extends Pick<FeatureContext, "config" | "files" | "log"> {
  /** Letters, digits and `-` only, because the name appears in unit names and paths. */
  readonly name: string;
  /** Keeps any client's `X-Forwarded-Proto` header, as marathon-lb does, if its defaults apply. */
  readonly keepsForwardedProto?: boolean;
}

export interface StartBalancerOptions extends EnvironmentOptions {
  readonly clock: Clock;
  readonly source: Pick<PoolSource, "pool" | "backend">;
  readonly cluster: Pick<ClusterSource, "facts" | "self">;
  readonly certificateStore: CertificateStore;
  /** The ports of all pools on this node. */
  readonly claims: PortClaims;
  /** Called when HAProxy opens or closes a port, when its state becomes unknown, or when it fails or recovers. */
  readonly onListeners?: () => void;
}

/** The dependencies that all pools on a node share. */
export interface PoolDependencies
  extends Pick<
    StartBalancerOptions,
    "clock" | "config" | "files" | "log" | "certificateStore" | "claims" | "onListeners"
  > {
  readonly bindings?: BindingSource;
  readonly source: ClusterSource;
}

/** Starts the reconciler for one pool's HAProxy. */
export function startBalancer(options: StartBalancerOptions): Balancer {
  const { clock, config, files, log, name, certificateStore, claims, onListeners } = options;
  const environment = buildEnvironment(options);
  // The systemd unit hard-codes the default paths, so it is usable only if these settings have their defaults.
  const hasUnit = (["run_dir", "state_dir", "l7_haproxy"] as const).every(
    (key) => config[key] === { ...CORE_SETTINGS, ...L7_SETTINGS }[key].fallback,
  );
  const sendCommand = createSocketSender(clock);
  const directory = `${config.state_dir}/l7/${name}`;
  const resolved = new ResolvedSource({
    source: options.source,
    clock,
    lookup: (host) => lookupServerName(config, host),
    saved: readSavedAddresses(files, `${directory}/addresses.json`),
    save(addresses) {
      files.makeDirectory(directory, 0o755);
      files.replace(`${directory}/addresses.json`, JSON.stringify(Object.fromEntries(addresses)), 0o644);
    },
    onChange: (backends) => balancer.change(backends, false),
  });
  const { facts, self } = options.cluster;
  const source = new TunneledSource(resolved, facts.view, self.id, (backends) => balancer.change(backends, true));
  let reportedState: string | undefined;
  const balancer: Balancer = new Balancer({
    name,
    environment,
    files,
    log,
    source,
    claims,
    onChange() {
      const ports = balancer.listeners?.map(({ port }) => port).join() ?? "unknown";
      const state = `${ports} ${balancer.failure !== undefined}`;
      if (state !== reportedState) onListeners?.();
      reportedState = state;
    },
    clock,
    random: Math.random,
    control: new Control(environment, sendCommand),
    runtimeSync: new ProcessCertificates({ certificateStore, sendCommand, log, socket: environment.runtimeSocket }),
    host: createHaproxyHost(config.l7_haproxy, hasUnit ? `dcos-net-l7@${name}` : undefined, environment),
  });
  return balancer;
}

/** Returns the paths and settings of a pool's HAProxy. Copies the error pages into the pool's directory. */
export function buildEnvironment(options: EnvironmentOptions): HaproxyEnvironment {
  const { config, files, log, name, keepsForwardedProto = false } = options;
  const [run, state] = [`${config.run_dir}/l7/${name}`, `${config.state_dir}/l7/${name}`];
  return {
    config: `${state}/haproxy.cfg`,
    maps: `${state}/maps`,
    spareDirectory: scratchDirectory(config),
    runtimeSocket: `${run}/runtime.sock`,
    masterSocket: `${run}/master.sock`,
    user: findWorkerUser(),
    ipv6: hasIpv6(),
    timeoutMs: () => config.l7_timeout_ms || undefined,
    hasResponseTimeouts: () => hasResponseTimeouts(config.l7_haproxy),
    forwarding: {
      trustedProxies: parseTrustedProxies(config),
      keepsProto: keepsForwardedProto,
      ...(config.l7_proxy_protocol === "on" && { proxyProtocolPorts: [config.l7_http_port, config.l7_https_port] }),
    },
    oldWorkers: { drainMs: config.l7_drain_ms, count: config.l7_max_old_workers },
    errorPages: copyErrorPages(files, config.l7_error_pages, `${state}/error-pages`, (problem) =>
      log.error("error page not used", { pool: name, problem }),
    ),
  };
}

/** Validates a pool with HAProxy without changing anything. Returns the errors, or undefined if the pool is valid. */
export async function checkPool(options: EnvironmentOptions, pool: Pool): Promise<string | undefined> {
  const { config, files } = options;
  const { refusals } = await validatePool(pool, {
    files,
    environment: buildEnvironment(options),
    check: (file) => checkConfigFile(config.l7_haproxy, file),
  });
  return refusals.length === 0
    ? undefined
    : refusals.map(({ backend, problem }) => `${backend}: ${problem}`).join("; ");
}

function hasIpv6(): boolean {
  return tryOr(() => readdirSync("/proc/sys/net/ipv6/conf").length > 0, false);
}
