import { OPTIONAL_L7_INPUTS } from "../../lib/l7-inputs.ts";
import type { Config, Key, Settings } from "./config.ts";
import { findDcosModeConflict, isDcosMode } from "./dcos-mode.ts";

/** The version that the releases eb7dac5 and a5a9f4e both report. */
export const FIRST_VERSION = "0.1.0";

export const THIRD_RELEASE = "0.3.0";

/** The origin of a value that is inherited from 0.1.0. */
export const INHERITED_ORIGIN = `release ${FIRST_VERSION}`;

/** Returns true if the value with this origin is inherited from any release. */
export function isInheritedOrigin(origin: string): boolean {
  return origin === INHERITED_ORIGIN || origin === `release ${THIRD_RELEASE}`;
}

/** A setting whose current default could break a host that worked with 0.1.0. */
export type InheritedSetting = {
  readonly [K in Key]: {
    readonly key: K;
    /** The value that behaves like 0.1.0. */
    readonly value: Config[K];
    /** The behavior that the value preserves. `preflight` prints it. */
    readonly keeps: string;
    /** Set if hosts that were upgraded from 0.3.0 inherit the value too. */
    readonly alsoFrom?: typeof THIRD_RELEASE;
  };
}[Key];

/** The defaults of a host that was upgraded from 0.1.0. Every other configuration source overrides them. */
export const INHERITED_SETTINGS: readonly InheritedSetting[] = [
  { key: "canary", value: "off", keeps: "the agent adds no test container or NAT rules, and sends no probes from it" },
  {
    key: "short_names",
    value: "off",
    keeps: "containers keep their resolvers, and container names hide no other names",
  },
  {
    key: "dns_resolved",
    value: "off",
    keeps: "the agent does not configure systemd-resolved, and dns_resolv_conf replaces the file",
  },
  {
    key: "keep_disabled",
    value: "dns,docker,host_firewall,l7",
    keeps: "the rules, links and processes of these features stay if they are off",
  },
  {
    key: "secret_passphrase",
    value: "off",
    keeps: "a secret that starts with scrypt: produces the same key as before",
  },
  {
    key: "docker_internal_services",
    value: "off",
    keeps: "containers on internal Docker networks reach only their overlay",
  },
  {
    key: "docker_address_order",
    value: "round-robin",
    keeps: "new Docker containers do not start with the highest addresses, which may be static",
  },
  { key: "l4lb_cni_dns", value: "off", keeps: "the dcos-l4lb plugin adds a DNS interface only on request" },
  {
    key: "mesos_task_dns",
    value: "checked",
    keeps: "Mesos tasks keep their name servers unless the agent can rule out a conflict",
    alsoFrom: THIRD_RELEASE,
  },
  {
    key: "task_reach",
    value: "declared",
    keeps: "the load balancers use host ports, and networks with a shared gateway address count as routed",
    alsoFrom: THIRD_RELEASE,
  },
  { key: "isolation_reject", value: "icmp", keeps: "refused TCP clients of isolated overlays get an ICMP error" },
  {
    key: "isolation_vips",
    value: "nftables",
    keeps: "the ipvs and socket data planes do not lead out of an isolated overlay",
  },
  { key: "blocked_services", value: "fail", keeps: "status fails if a security fix stops a service" },
  { key: "traffic_counters", value: "off", keeps: "the agent does not enable connection tracking to count traffic" },
  { key: "flow_cache", value: "off", keeps: "firewall rules, counters and captures see every packet" },
  {
    key: "flow_cache_qdisc",
    value: "on",
    keeps: "the flow cache, if enabled, also runs on kernels before 6.6",
    alsoFrom: THIRD_RELEASE,
  },
  { key: "api_proxy_routes", value: "all", keeps: "a proxy on a migrated host reaches the web UI and all routes" },
  { key: "health_scope", value: "all", keeps: "a failing application counts in /health and dcos_net_findings" },
  {
    key: "l7_health_check",
    value: "",
    keeps: "the load balancer's health check listens only on the l7_statistics address",
  },
  {
    key: "l7_ignore",
    value: OPTIONAL_L7_INPUTS.join(","),
    keeps: "labels, pool fields and certificate files that had no effect still have none",
  },
  { key: "l7_check_timing", value: "declared", keeps: "applications get no more health checks than they declare" },
  {
    key: "l7_proxy_names",
    value: "plain",
    keeps: "frontends and backends keep their names in statistics, logs and metrics",
  },
  {
    key: "l7_pool_errors",
    value: "warn",
    keeps: "pool commands keep their exit statuses, and do not wait for other nodes",
  },
  {
    key: "l7_standalone_defaults",
    value: "agent",
    keeps: "the standalone load balancer applies no templates and opens no control endpoints",
  },
];

/** Replaces built-in defaults with the values that a host inherits from `release`. */
export function withInheritedValues(settings: Settings, release: string | undefined): Settings {
  if (release !== FIRST_VERSION && release !== THIRD_RELEASE) return settings;
  const config = { ...settings.config };
  const origins = { ...settings.origins };
  for (const { key, value, alsoFrom } of INHERITED_SETTINGS) {
    if (release !== FIRST_VERSION && release !== alsoFrom) continue;
    if (origins[key] !== "default" || (isDcosMode(config) && findDcosModeConflict(key, value) !== undefined)) continue;
    Object.assign(config, { [key]: value });
    origins[key] = `release ${release}`;
  }
  return { ...settings, config, origins };
}
