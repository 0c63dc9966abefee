import { existsSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { type Config, DEFAULT_CONFIG_FILE } from "../../host/config.ts";
import { isAlive } from "../../host/process.ts";
import { requireRoot } from "../../host/self.ts";
import { readStatus } from "../../host/status-file.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { formatIp, tryParseIp } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import { type App, CONFIG_VARIABLE } from "../app.ts";
import { preflight } from "../preflight.ts";

/** A host that is about to create or join a cluster. */
export interface NewHost {
  readonly config: Config;
  readonly configFile: string;
  /** The configuration directory, which also receives the secret, overlay definitions and task files. */
  readonly dir: string;
}

/**
 * Checks that the user is root, the host is not in a cluster, and the kernel has all required features. Throws a
 * NetError for the operation `tried` at the first failed check.
 */
export function checkNewHost(app: App, tried: string): NewHost {
  requireRoot(tried);
  const { config } = app.settings();
  const configFile = resolve(app.configFile ?? app.env[CONFIG_VARIABLE] ?? DEFAULT_CONFIG_FILE);
  if (config.cluster_secret_file !== "") {
    throw new NetError("already-exists", {
      tried,
      said: `this host is already in a cluster: cluster_secret_file is set in ${configFile}`,
      remedy: "run `dcos-net token create` to add other hosts, or `dcos-net leave` to remove this host",
    });
  }
  if (existsSync(config.nodes_file)) {
    throw new NetError("already-exists", {
      tried,
      said: `this host belongs to the static cluster in ${config.nodes_file}`,
      remedy: `stop the agent and rename the file: mv ${config.nodes_file} ${config.nodes_file}.old`,
    });
  }
  const agent = readStatus(app.files, config.run_dir)?.process;
  if (agent !== undefined && isAlive(agent)) {
    throw new NetError("busy", {
      tried,
      said: "an agent is already running",
      remedy: `stop it first: kill ${agent.pid}`,
    });
  }
  checkMachine(app, tried);
  return { config, configFile, dir: dirname(configFile) };
}

function checkMachine({ kernel, out }: App, tried: string): void {
  const results = preflight(kernel);
  const missing = results.filter(({ works, required }) => required && !works);
  if (missing.length > 0) {
    throw new NetError("unsupported", {
      tried,
      said: missing.map(({ name, problem }) => `the check "${name}" failed (${problem})`).join("; "),
      remedy: missing.map(({ remedy }) => remedy).join("; "),
    });
  }
  const missingOptional = results.filter(({ works }) => !works).map(({ name }) => name);
  out.note(
    `this machine has all required features${missingOptional.length === 0 ? "" : `; missing optional features: ${missingOptional.join(", ")}`}`,
  );
}

/**
 * Returns the address to advertise: `named`, or else the host's only address, preferring IPv4. Throws a NetError if
 * `named` is not local or the choice is ambiguous. `command` is quoted in the suggested fix.
 */
export function selectAdvertiseAddress(kernel: Kernel, named: string | undefined, command: string): string {
  const links = kernel.links();
  // Other hosts cannot reach the addresses on container bridges.
  const isContainerLink = (dev: string): boolean =>
    links.some(
      ({ name, kind, alias }) => name === dev && (kind === "bridge" || alias?.startsWith("dcos-net") === true),
    );
  const all = kernel.addresses().filter(({ dev, scope }) => {
    return scope === "global" && dev !== "lo" && (named !== undefined || !isContainerLink(dev));
  });
  const v4 = all.filter(({ address }) => address.ip.family === 4);
  const candidates = named?.includes(":") === true || v4.length === 0 ? all : v4;
  const texts = candidates.map(({ address }) => formatIp(address.ip));
  const shown = candidates.map(({ dev }, index) => `${texts[index]} (${dev})`).join(", ") || "no address";
  const tried = "choose an address to advertise";
  if (named !== undefined) {
    const ip = tryParseIp(named);
    if (ip !== undefined && texts.includes(formatIp(ip))) return formatIp(ip);
    const remedy =
      texts[0] === undefined ? "assign an address to this host" : `specify a local address: ${command} ${texts[0]}`;
    throw new NetError("invalid", {
      tried,
      said: `${named.slice(0, 60)} is not a local address; this host has ${shown}`,
      remedy,
    });
  }
  const [only, ...others] = texts;
  if (only !== undefined && others.length === 0) return only;
  const remedy =
    only === undefined
      ? "assign an address to this host"
      : `specify the address that other hosts can reach: ${command} ${only}`;
  throw new NetError("invalid", { tried, said: `this host has ${shown}`, remedy });
}
