import { Command } from "commander";
import { messageOf, NetError } from "../../../lib/error.ts";
import type { Level } from "../../../lib/log.ts";
import type { StandaloneOptions } from "../../marathon-lb/standalone-options.ts";
import { type GivenCertificate, listCertificates } from "./certificates.ts";
import { FLAGS, MODES, VARIABLES } from "./compatibility.ts";
import { addFlags, type GivenFlags, readFlags } from "./flags.ts";
import { type GivenLogin, selectLogin, withoutCredentials } from "./login.ts";
import type { Environment, Notice } from "./notice.ts";
import { parseSysctls, type Sysctls } from "./sysctl.ts";
import { type GivenTemplates, listTemplates } from "./templates.ts";

const DEFAULT_MARATHON = "http://master.mesos:8080";
const DEFAULT_POLL_SECONDS = 60;
/** Python's log levels. */
const LOG_LEVELS: ReadonlyMap<string, Level> = new Map([
  ["NOTSET", "debug"],
  ["DEBUG", "debug"],
  ["INFO", "info"],
  ["WARNING", "warn"],
  ["ERROR", "error"],
  ["CRITICAL", "error"],
]);

/** The contents of marathon-lb's command line and environment. */
export interface MarathonLbOptions extends Omit<StandaloneOptions, "login" | "templates"> {
  /** The URLs, without credentials. */
  readonly marathon: readonly string[];
  readonly group: readonly string[];
  readonly strictMode: boolean;
  readonly sharedPorts: boolean;
  readonly isDryRun: boolean;
  /** Undefined unless the mode is `poll`. */
  readonly pollMs: number | undefined;
  readonly logLevel: Level | undefined;
  readonly login: GivenLogin;
  readonly templates: GivenTemplates;
  readonly certificates: readonly GivenCertificate[];
  readonly sysctls: Sysctls;
  /** The options and variables that are not applied. */
  readonly notices: readonly Notice[];
}

/**
 * Parses marathon-lb's arguments and environment. Reads no file. Unknown options become notices. Throws a NetError
 * `invalid` if the command would reject the arguments for another reason.
 */
export function parseMarathonLb(args: readonly string[], env: Environment): MarathonLbOptions {
  const quiet = new Command()
    .exitOverride()
    .helpOption(false)
    .configureOutput({ writeErr() {} });
  const command = addFlags(quiet).allowUnknownOption().allowExcessArguments();
  try {
    command.parse(args, { from: "user" });
  } catch (error) {
    throw invalidOptionError("marathon-lb's arguments", messageOf(error).replace(/^error: /, ""));
  }
  const [mode] = command.args;
  const options = readOptions(mode?.startsWith("-") ? undefined : mode, readFlags(command), env);
  const unknown = command.args
    .filter((word) => word.startsWith("-"))
    .map((word) => ({ name: word.replace(/=.*/s, ""), problem: "unknown option", remedy: "remove the option" }));
  return { ...options, notices: [...unknown, ...options.notices] };
}

/** Interprets parsed arguments. Reads no file. Throws a NetError `invalid` if a value is invalid. */
export function readOptions(mode: string | undefined, flags: GivenFlags, env: Environment): MarathonLbOptions {
  const notices = listUnapplied(flags, env);
  const urls = (flags.get("--marathon") ?? [DEFAULT_MARATHON]).flatMap((text) => text.split(/\s+|,(?=https?:)/));
  const frameworkName = env["FRAMEWORK_NAME"];
  return {
    marathon: urls.map(withoutCredentials),
    group: flags.get("--group") ?? [],
    strictMode: flags.has("--strict-mode"),
    sharedPorts: !flags.has("--dont-bind-http-https"),
    isDryRun: flags.has("--dry"),
    requiresHealthResults: flags.has("--health-check"),
    assignedPorts: readAssignedPorts(flags),
    ownApplication: frameworkName ? `/${frameworkName}` : undefined,
    pollMs: readPollInterval(mode, env["POLL_INTERVAL"], notices),
    logLevel: readLogLevel(flags.get("--log-level")?.[0], notices),
    login: selectLogin(flags, env, urls, notices),
    templates: listTemplates(env),
    certificates: listCertificates(flags.get("--ssl-certs")?.[0] ?? "", env, notices),
    sysctls: parseSysctls(env["HAPROXY_SYSCTL_PARAMS"] ?? "", notices),
    notices,
  };
}

function listUnapplied(flags: GivenFlags, env: Environment): Notice[] {
  // marathon-lb uses the path /dev/null to disable syslog.
  const isGiven = (name: string): boolean => {
    const value = flags.has(name) ? (flags.get(name)?.[0] ?? "") : env[name] || undefined;
    return value !== undefined && !(/syslog.socket/i.test(name) && value === "/dev/null");
  };
  return [...FLAGS, ...VARIABLES]
    .filter(({ name, support }) => (support === "reported" || support === "not needed") && isGiven(name))
    .map(({ name, support, note = "" }) => ({
      name,
      problem: note.replace(/\.$/, ""),
      isNote: support === "not needed",
    }));
}

function readAssignedPorts(flags: GivenFlags): StandaloneOptions["assignedPorts"] {
  const [min = 0, max = 0] = Object.entries({ min: "10050", max: "10100" }).map(([bound, fallback]) => {
    const name = `--${bound}-serv-port-ip-per-task`;
    const text = flags.get(name)?.[0] ?? fallback;
    if (/^\d{1,5}$/.test(text) && Number(text) <= 65_535) return Number(text);
    throw invalidOptionError(name, `${JSON.stringify(text)} is not a port`);
  });
  if (min === 0 && max === 0) return undefined;
  if (min > 0 && min <= max) return { min, max };
  throw invalidOptionError(
    "--min-serv-port-ip-per-task and --max-serv-port-ip-per-task",
    `${min} to ${max} is not a port range; set both options to 0 to disable the assignment`,
  );
}

function readPollInterval(mode: string | undefined, text: string | undefined, notices: Notice[]): number | undefined {
  if (mode !== undefined && !MODES.some(({ name }) => name === mode)) {
    notices.push({ name: "mode", problem: "the mode is neither sse nor poll, so sse is used" });
  }
  if (mode !== "poll") {
    if (text) notices.push({ name: "POLL_INTERVAL", problem: "the mode is not poll", isNote: true });
    return undefined;
  }
  const seconds = Number(text || DEFAULT_POLL_SECONDS);
  if (seconds > 0) return Math.min(Math.max(seconds, 1), DEFAULT_POLL_SECONDS) * 1000;
  const problem = `the value is not a positive number of seconds, so ${DEFAULT_POLL_SECONDS} is used`;
  notices.push({ name: "POLL_INTERVAL", problem });
  return DEFAULT_POLL_SECONDS * 1000;
}

function readLogLevel(text: string | undefined, notices: Notice[]): Level | undefined {
  const level = LOG_LEVELS.get(text?.toUpperCase() ?? "");
  if (text !== undefined && level === undefined) {
    const remedy = `use one of ${[...LOG_LEVELS.keys()].join(", ")}`;
    notices.push({ name: "--log-level", problem: `${JSON.stringify(text)} is not a log level`, remedy });
  }
  return level;
}

function invalidOptionError(name: string, problem: string): NetError {
  return new NetError("invalid", { tried: `use ${name}`, reason: problem });
}
