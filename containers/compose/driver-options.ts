import type { ComposeNetwork } from "./model.ts";

const BRIDGE = "com.docker.network.bridge";
const BRIDGE_NAME = `${BRIDGE}.name`;
const ENABLE_IPV6 = "com.docker.network.enable_ipv6";
/** The options that have the same effect on a cluster network. */
const PORTABLE = [
  "com.docker.network.driver.mtu",
  `${BRIDGE}.enable_ip_masquerade`,
  `${BRIDGE}.host_binding_ipv4`,
  "com.docker.network.container_iface_prefix",
  ENABLE_IPV6,
];
const TRUE = /^(?:1|t|true)$/i;
const FALSE = /^(?:0|f|false)$/i;
/** The other options of Docker's bridge driver, each with the values that leave its default behavior unchanged. */
const DEFAULTS: ReadonlyMap<string, RegExp> = new Map([
  [`${BRIDGE}.enable_icc`, TRUE],
  [`${BRIDGE}.default_bridge`, FALSE],
  [`${BRIDGE}.inhibit_ipv4`, FALSE],
  [`${BRIDGE}.gateway_mode_ipv4`, /^nat$/],
  [`${BRIDGE}.gateway_mode_ipv6`, /^nat$/],
  [`${BRIDGE}.trusted_host_interfaces`, /^$/],
  ["com.docker.network.enable_ipv4", TRUE],
  ["com.docker.network.host_ipv4", /^$/],
  ["com.docker.network.host_ipv6", /^$/],
]);

export interface OptionReview {
  /** The options that the override file clears, because the dcos driver would reject them. */
  readonly cleared: readonly string[];
  readonly problems: readonly string[];
  readonly warnings: readonly string[];
}

/** Sorts a network's driver options by their effect on plain Docker. */
export function reviewOptions(network: ComposeNetwork): OptionReview {
  const { driver = "bridge", driver_opts } = network;
  const options = Object.entries(driver_opts ?? {}).filter(([option]) => !PORTABLE.includes(option));
  // The bridge driver ignores unknown options. Those of the overlay driver, such as `encrypted`, can matter.
  const hasEffect = (option: string, value: string): boolean => {
    if (option === BRIDGE_NAME || (option.endsWith("_ipv6") && !hasIpv6(network))) return false;
    const defaults = DEFAULTS.get(option);
    return defaults === undefined ? driver !== "bridge" : !defaults.test(value);
  };
  const bridge = driver_opts?.[BRIDGE_NAME];
  return {
    cleared: options.map(([option]) => option),
    problems: options
      .filter(([option, value]) => hasEffect(option, String(value)))
      .map(([option, value]) => `driver option ${option}=${value} does not work across hosts`),
    warnings: bridge ? [`its bridge is not named ${bridge}, so firewall rules with that name do not apply`] : [],
  };
}

export function hasIpv6({ enable_ipv6, driver_opts }: ComposeNetwork): boolean {
  return enable_ipv6 ?? TRUE.test(String(driver_opts?.[ENABLE_IPV6]));
}
