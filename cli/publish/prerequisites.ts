import { existsSync } from "node:fs";
import type { Config } from "../../agent/config/config.ts";
import { probeBind } from "../../kernel/sockets/bind-probe.ts";
import { readHaproxyVersion } from "../../l7lb/agent/haproxy-version.ts";
import { listManagementListeners } from "../../l7lb/agent/settings.ts";
import { parseIp } from "../../lib/address.ts";
import { NetError, tryOr } from "../../lib/error.ts";
import { readText } from "../../lib/storage/text-file.ts";

const MIN_VERSION = "2.6";
const TRIED = "enable the load balancer";

/** By `ID` or `ID_LIKE` in os-release(5). */
const INSTALL_COMMANDS: ReadonlyMap<string, string> = new Map([
  ["debian", "apt-get install haproxy"],
  ["ubuntu", "apt-get install haproxy"],
  ["fedora", "dnf install haproxy"],
  ["rhel", "dnf install haproxy"],
  ["suse", "zypper install haproxy"],
  ["arch", "pacman -S haproxy"],
]);

/** Throws a NetError unless `program` is a supported HAProxy. */
export function requireHaproxy(program: string): void {
  const fail = (reason: string, remedy: string): never => {
    throw new NetError("unavailable", { tried: TRIED, reason, remedy });
  };
  if (!existsSync(program)) {
    const command = findInstallCommand(tryOr(() => readText("/etc/os-release"), undefined) ?? "");
    const install = command === undefined ? "install the haproxy package" : `run \`${command}\``;
    fail(`HAProxy is not installed at ${program}`, `${install}, and repeat this command`);
  }
  const version = readHaproxyVersion(program);
  const remedy = `install HAProxy ${MIN_VERSION} or later, or set l7_haproxy to its path`;
  if (version === undefined) fail(`\`${program} -v\` reports no HAProxy version`, remedy);
  if (!Bun.semver.satisfies(`${version}.0`, `>=${MIN_VERSION}`)) fail(`HAProxy ${version} is too old`, remedy);
}

export function findInstallCommand(osRelease: string): string | undefined {
  const ids = ["ID", "ID_LIKE"].flatMap((key) => new RegExp(`^${key}=(.*)`, "m").exec(osRelease)?.[1]?.split(/["' ]/));
  return ids.map((id) => INSTALL_COMMANDS.get(id ?? "")).find((command) => command !== undefined);
}

/** Throws a NetError if a program listens on a port that the load balancer needs. */
export function requireFreePorts(config: Config): void {
  const shared = ["l7_http_port", "l7_https_port", "l7_application_port"] as const;
  const listeners = [
    ...shared.map((setting) => ({ setting, address: "", port: config[setting] })),
    ...listManagementListeners(config).filter(({ isOptional }) => isOptional !== true),
  ];
  const [busy] = listeners.filter(({ address, port }) => port !== 0 && isInUse(address, port));
  if (busy === undefined) return;
  throw new NetError("busy", {
    tried: TRIED,
    reason: `another program listens on port ${busy.port}`,
    remedy: `stop the program that \`ss -ltnp sport = ${busy.port}\` shows, or change the setting ${busy.setting}`,
  });
}

function isInUse(address: string, port: number): boolean {
  // A host without IPv6 cannot open the second socket.
  const probe = (ip: string): string | undefined => tryOr(() => probeBind(parseIp(ip), port, false), undefined);
  return (address === "" ? ["0.0.0.0", "::"] : [address]).some((ip) => probe(ip) === "EADDRINUSE");
}
