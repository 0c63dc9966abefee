import { formatIp, tryParseIp } from "../../../lib/address.ts";
import type { Backend, Server, Target } from "../../pool.ts";
import { BadValue, parseHostname, parseInteger, parsePort } from "../values.ts";
import { checkBackendLines } from "./backend-lines.ts";
import { type Line, type Placeholders, renderLine } from "./line.ts";

/** marathon-lb repeats the server template for each task. These markers stand for the values that differ by task. */
export const SERVER_PLACEHOLDERS: Placeholders = {
  serverName: "{name}",
  serverId: "{id}",
  host: "{host}",
  host_ipv4: "{host}",
  port: "{port}",
  cookieOptions: " ",
  healthCheckOptions: " {check} ",
  otherOptions: " ",
};

/** Options for the server's identity and name resolution, which the load balancer manages itself. Each has a value. */
const MANAGED_OPTIONS: ReadonlySet<string> = new Set([
  ...["id", "cookie", "weight", "resolvers", "resolve-prefer", "resolve-opts", "init-addr"],
]);

interface ServerLine {
  /** Undefined for the address of each task. */
  readonly host: string | undefined;
  /** Undefined for the port of each task. */
  readonly port: number | undefined;
  readonly weight: number;
  readonly isChecked: boolean;
  readonly options: Line;
}

export interface ServerTemplate {
  readonly servers: readonly ServerLine[];
  /** The template's other lines, such as timeouts. */
  readonly lines: readonly Line[];
}

export function compileServerTemplate(lines: readonly Line[]): ServerTemplate {
  // The reconciler would enable a disabled server, and a weight of 0 would still admit sticky sessions.
  const servers = lines
    .filter(([keyword]) => keyword === "server")
    .map(parseServerLine)
    .filter(({ options }) => !options.includes("disabled"));
  const others = lines.filter(([keyword]) => keyword !== "server");
  if (servers.filter(({ host }) => host === undefined).length > 1)
    throw new BadValue("has several server lines for each task", "keep one line with {host_ipv4}");
  if (
    [...others, ...servers.map(({ options }) => options)].flat().some((word) => /\{(?:name|id|host|port)\}/.test(word))
  )
    throw new BadValue("uses a task's name, address or port outside the server address", "remove that placeholder");
  return { servers, lines: checkBackendLines(others) };
}

function parseServerLine([, , address = "", ...words]: Line): ServerLine {
  const [, host, port] = /^\[?(.+?)\]?:(\d+|\{port\})$/.exec(address) ?? [];
  if (host === undefined || port === undefined || (host !== "{host}" && port === "{port}"))
    throw new BadValue("has an unsupported server address", "use {host_ipv4}:{port}, {host_ipv4}:PORT or HOST:PORT");
  const options: string[] = [];
  let weight = 1;
  for (let at = 0; at < words.length; at++) {
    const [option = "", value = ""] = words.slice(at, at + 2);
    if (option === "weight") weight = parseInteger(value, 0, 256);
    if (MANAGED_OPTIONS.has(option) || (option === "port" && value === "{port}")) at += 1;
    else if (option !== "{check}") options.push(option);
  }
  // HAProxy 3.3 and later send the Host header as SNI and verify the certificate against it. An unset value stops that.
  if (options.includes("ssl") && !options.includes("sni")) options.push("sni", "var(txn.no_sni)");
  return {
    host: host === "{host}" ? undefined : parseServerHost(host),
    port: port === "{port}" ? undefined : parsePort(port),
    weight,
    isChecked: words.includes("{check}") || words.includes("check"),
    options,
  };
}

function parseServerHost(text: string): string {
  const ip = tryParseIp(text);
  if (text.includes("*")) throw new BadValue("has a wildcard as the server address", "use a hostname or an IP address");
  return ip === undefined ? parseHostname(text) : formatIp(ip);
}

/** Replaces the backend's servers. Also returns the lines that the backend needs for them. */
export function applyServerTemplate(
  backend: Backend,
  { servers: serverLines, lines }: ServerTemplate,
): { readonly backend: Backend; readonly lines: readonly Line[] } {
  const taskLine = serverLines.find(({ host }) => host === undefined);
  const hasCheck = backend.check !== undefined && serverLines.some(({ isChecked }) => isChecked);
  const listOptions = ({ isChecked, options }: ServerLine): Line =>
    hasCheck && !isChecked ? [...options, "no-check"] : options;
  const targets = serverLines.flatMap((line): Target[] => {
    const { host, port, weight } = line;
    const options = listOptions(line);
    if (host === undefined || port === undefined) return [];
    return [{ host, port, weight, ...(options.length > 0 && { options: renderLine(options) }) }];
  });
  const taskOptions = taskLine === undefined ? [] : listOptions(taskLine);
  // Targets would inherit the options of a `default-server` line.
  const [shared, own] = targets.length === 0 ? [taskOptions, []] : [[], taskOptions];
  const servers = taskLine === undefined ? [] : adaptTaskServers(backend.servers, taskLine, own);
  const checked = hasCheck ? backend : withoutCheck(backend);
  return {
    backend: { ...checked, servers, ...(targets.length > 0 && { targets }) },
    lines: shared.length === 0 ? lines : [...lines, ["default-server", ...shared]],
  };
}

function adaptTaskServers(servers: readonly Server[], { port, weight, isChecked }: ServerLine, own: Line): Server[] {
  const adapted = servers.map(({ mustProve, ...server }): Server => {
    const options = [...own, ...(server.options === undefined ? [] : [server.options])];
    return {
      ...server,
      port: port ?? server.port,
      weight: Math.min(server.weight * weight, 256),
      ...(isChecked && mustProve && { mustProve }),
      ...(options.length > 0 && { options: renderLine(options) }),
    };
  });
  // With a fixed port, the tasks on one host are the same server.
  const byWeight = adapted.toSorted((a, b) => a.weight - b.weight);
  return port === undefined ? adapted : [...new Map(byWeight.map((server) => [server.ip, server])).values()];
}

export function withoutCheck({ check: _, servers, ...backend }: Backend): Backend {
  return { ...backend, servers: servers.map(({ mustProve: _, ...server }) => server) };
}
