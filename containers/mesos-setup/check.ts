import { join } from "node:path";
import type { Host } from "../../agent/cleanup/host.ts";
import type { MesosFlags } from "../../inventory/adapters/mesos/flags.ts";
import { DEFAULT_PLUGIN_DIR } from "../cni-install.ts";
import { linkDirectory, listMesosFiles } from "./links.ts";
import type { WrongFlag } from "./rules.ts";

const NO_TASKS = "tasks cannot join the networks of dcos-net";

/** Compares a Mesos agent's flags with what its tasks need. A directory that the host lacks is inside a container. */
export function findWrongFlags(flags: MesosFlags, host: Pick<Host, "config" | "files">): WrongFlag[] {
  // Every real Mesos agent has this flag.
  if (!flags.has("containerizers")) return [];
  const wrong = [checkConfigDir(flags, host), checkPluginDir(flags, host), checkIsolation(flags)];
  return wrong.filter((each) => each !== undefined);
}

function checkConfigDir(flags: MesosFlags, host: Pick<Host, "config" | "files">): WrongFlag | undefined {
  const { files } = host;
  const flag = { flag: "network_cni_config_dir", wanted: linkDirectory(host.config) };
  const directory = flags.get(flag.flag);
  if (directory === undefined) return { ...flag, problem: "is not set", impact: NO_TASKS };
  if (files.stat(directory) === undefined) return undefined;
  const types = listMesosFiles(host).map((name) => files.stat(join(directory, name))?.type);
  if (types.every((type) => type === undefined) && types.length > 0)
    return { ...flag, problem: `is ${directory}, which has no network of dcos-net`, impact: NO_TASKS };
  if (!splitList(flags.get("containerizers")).includes("docker") || !types.includes("file")) return undefined;
  const impact = "Clusterd ends each Docker task on an overlay with status 137";
  return {
    ...flag,
    problem: `is ${directory}, which has regular files instead of links`,
    impact,
    isClusterdOnly: true,
  };
}

function checkPluginDir(flags: MesosFlags, { files }: Pick<Host, "files">): WrongFlag | undefined {
  const flag = { flag: "network_cni_plugins_dir", wanted: DEFAULT_PLUGIN_DIR, impact: NO_TASKS };
  const value = flags.get(flag.flag);
  if (value === undefined) return { ...flag, problem: "is not set" };
  const lacksPlugin = (directory: string): boolean =>
    files.stat(directory) !== undefined && files.stat(join(directory, "dcos")) === undefined;
  const problem = `is ${value}, which lacks the plugins of dcos-net`;
  return value.split(":").every(lacksPlugin) ? { ...flag, problem } : undefined;
}

/** Mesos adds `network/cni` itself, unless the flag has the isolator that excludes it. */
function checkIsolation(flags: MesosFlags): WrongFlag | undefined {
  const isolators = splitList(flags.get("isolation"));
  if (!isolators.includes("network/port_mapping")) return undefined;
  const wanted = isolators.map((each) => (each === "network/port_mapping" ? "network/cni" : each)).join(",");
  return { flag: "isolation", wanted, problem: "has network/port_mapping instead of network/cni", impact: NO_TASKS };
}

function splitList(value = ""): string[] {
  return value.split(",").map((each) => each.trim());
}
