import type { Config } from "../../agent/config/config.ts";
import { formatIp, formatPrefix, hostPrefix, networkPrefix, tryParseIp, tryParsePrefix } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import { splitWords } from "../../lib/text/words.ts";
import type { Listener, ManagementListener } from "../pool.ts";

// Parsers for the layer 7 settings. Each throws a NetError `invalid` if a setting is invalid.

export { labelPoolName } from "../../cluster/view/node-l7.ts";

/** Returns the label pool's listeners for statistics and for the health check. */
export function listManagementListeners(config: Config): ManagementListener[] {
  const statistics = parseListenAddress(config, "l7_statistics");
  const isAuto = config.l7_health_check === "auto";
  const health = isAuto
    ? statistics && { address: "", port: statistics.port }
    : parseListenAddress(config, "l7_health_check");
  // The statistics listener serves the health check too.
  const isCovered =
    statistics !== undefined &&
    health?.port === statistics.port &&
    ["0.0.0.0", "::", health.address].includes(statistics.address);
  return [
    ...(statistics === undefined
      ? []
      : [{ ...statistics, name: "statistics", setting: "l7_statistics", statistics: true }]),
    ...(health === undefined || isCovered
      ? []
      : [{ ...health, name: "health", setting: "l7_health_check", statistics: false, isOptional: isAuto }]),
  ];
}

function parseListenAddress(
  config: Config,
  key: "l7_statistics" | "l7_health_check",
): Omit<Listener, "name"> | undefined {
  const text = config[key];
  if (text === "") return undefined;
  const [, host = "", digits = ""] = /^\[?(.+?)\]?:(\d{1,5})$/.exec(text) ?? [];
  const [ip, port] = [tryParseIp(host), Number(digits)];
  if (ip !== undefined && port > 0 && port < 65_536) return { address: formatIp(ip), port };
  throw new NetError("invalid", {
    tried: `use the setting ${key}`,
    reason: `${JSON.stringify(text)} is not an IP address and port`,
    remedy: "use a value such as 127.0.0.1:9090, or an empty value to disable the listener",
  });
}

/** Returns the prefixes in `l7_trusted_proxies`. */
export function parseTrustedProxies({ l7_trusted_proxies: text, l7_proxy_protocol: protocol }: Config): string[] {
  const words = splitWords(text);
  if (words.length === 0 && protocol === "on") {
    throw new NetError("invalid", {
      tried: "use the setting l7_proxy_protocol",
      reason: "l7_trusted_proxies is empty",
      remedy: "set l7_trusted_proxies to the addresses of the proxies that send the PROXY protocol header",
    });
  }
  return words.map((word) => {
    const ip = tryParseIp(word);
    const prefix = ip === undefined ? tryParsePrefix(word) : hostPrefix(ip);
    if (prefix !== undefined) return formatPrefix(networkPrefix(prefix));
    throw new NetError("invalid", {
      tried: "use the setting l7_trusted_proxies",
      reason: `${JSON.stringify(word)} is not an IP address or prefix`,
      remedy: "use values such as 10.0.0.7 or 10.0.0.0/24",
    });
  });
}

/** Describes the settings that select the same port on all addresses. Only the first of them takes effect. */
export function findPortConflicts(config: Config): string[] {
  const wildcards = listManagementListeners(config).filter(
    (each) => !each.isOptional && ["0.0.0.0", "::"].includes(each.address),
  );
  const ports = [
    ...(["l7_http_port", "l7_https_port", "l7_application_port"] as const).map((key) => ({ key, port: config[key] })),
    ...wildcards.map(({ setting, port }) => ({ key: setting, port })),
  ];
  return [...Map.groupBy(ports, ({ port }) => port)].flatMap(([port, users]) =>
    port === 0 || users.length < 2 ? [] : `${users.map(({ key }) => key).join(" and ")} use the same port, ${port}`,
  );
}

/** Returns the directory for validations while the state directory is full or read-only. */
export function scratchDirectory({ run_dir: directory }: Pick<Config, "run_dir">): string {
  return `${directory}/l7-scratch`;
}
