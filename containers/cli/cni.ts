import { resolve } from "node:path";
import { Argument, type Command } from "commander";
import { repeatable, withUsageErrors } from "../../agent/cli/checked.ts";
import { show } from "../../agent/cli/output.ts";
import type { App } from "../../agent/feature.ts";
import { executable } from "../../agent/host/self.ts";
import { mesosTaskDnsPath } from "../../cni/mesos-task-dns-file.ts";
import { type Prefix, parsePrefix } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import { findClosestMatch } from "../../lib/text/nearest.ts";
import {
  DEFAULT_PLUGIN_DIR,
  type InstallStep,
  installPlugins,
  OWN_PLUGINS,
  REPLACEABLE_PLUGINS,
  uninstallPlugins,
} from "../cni-install.ts";
import { listInnerBackups } from "../plugin-backups.ts";
import { buildSampleConfig, RUNTIMES, type Runtime } from "./cni-samples.ts";
import { chooseBridgeName, findFreeSubnet, findSubnetConflicts } from "./cni-subnet.ts";

interface InstallOptions {
  readonly dir: string;
  readonly as?: readonly string[];
  readonly json?: boolean;
}

export function addCni(program: Command, app: App): void {
  const cni = program.command("cni").description("install the CNI plugins and generate sample configurations");
  cni
    .command("install")
    .description("install the plugins in a directory, replacing each file atomically")
    .option("--dir <dir>", "the runtime's plugin directory", DEFAULT_PLUGIN_DIR)
    .option(
      "--as <names>",
      "also replace these reference plugins: bridge,host-local,loopback,portmap",
      withUsageErrors(parseReferenceNames),
    )
    .option("--json", "print JSON")
    .addHelpText(
      "after",
      "\nThe command also adds the reference plugins that the directory lacks. Replaced\nfiles are backed up. To restore them, run `dcos-net cni uninstall`.",
    )
    .action(({ dir, as = [], json = false }: InstallOptions) => {
      const names = [...OWN_PLUGINS, ...as];
      const steps = installPlugins(app.files, executable(), resolve(dir), names);
      show(app.out, json, steps, formatSteps);
      const inside = listInnerBackups(dir);
      if (inside.length > 0) app.out.note(`the backups of ${inside.join(", ")} stay in ${dir} as hidden files`);
    });
  cni
    .command("uninstall")
    .description("remove the plugins and restore the files that they replaced")
    .option("--dir <dir>", "the runtime's plugin directory", DEFAULT_PLUGIN_DIR)
    .option("--json", "print JSON")
    .action(({ dir, json = false }: InstallOptions) => {
      show(app.out, json, uninstallPlugins(resolve(dir)), formatSteps);
    });
  addConfig(cni, app);
}

interface ConfigOptions {
  readonly name: string;
  readonly subnet?: readonly Prefix[];
  readonly json?: boolean;
}

function addConfig(cni: Command, app: App): void {
  cni
    .command("config")
    .description("print a sample network configuration")
    .addArgument(new Argument("<runtime>", "container runtime").choices(RUNTIMES))
    .option("--name <name>", "network name", withUsageErrors(parseNetworkName), "mynet")
    .option(
      "--subnet <prefix>",
      "container subnet; repeat for IPv4 and IPv6 (default: an unused subnet)",
      repeatable(parsePrefix),
    )
    .option("--json", "print the configuration and its path as JSON")
    .action((runtime: Runtime, { name, subnet, json = false }: ConfigOptions) => {
      const { files, kernel } = app;
      const { config } = app.inspectSettings();
      const context = { files, kernel, cniDir: config.cni_dir };
      const sample = buildSampleConfig(
        runtime,
        name,
        subnet ?? [findFreeSubnet(name, context)],
        chooseBridgeName(name, subnet ?? [], context),
        mesosTaskDnsPath(config.state_dir),
      );
      for (const problem of findSubnetConflicts(name, subnet ?? [], context)) app.out.note(`! ${problem}`);
      // Standard output contains only the configuration, so that it can be redirected to a file.
      if (!json) app.out.note(`save as ${sample.path}`);
      show(app.out, json, sample, ({ text }) => [text]);
    });
}

function parseNetworkName(name: string): string {
  if (/^[A-Za-z0-9][A-Za-z0-9_.-]{0,62}$/.test(name)) return name;
  throw new NetError("invalid", {
    tried: `use ${JSON.stringify(name.slice(0, 80))} as a network name`,
    reason: "a name must start with a letter or digit and contain at most 63 letters, digits, _, . and -",
    remedy: "use a name such as web-1",
  });
}

function parseReferenceNames(list: string): string[] {
  const names = list.split(",").map((name) => name.trim());
  for (const name of names) {
    if (REPLACEABLE_PLUGINS.some((known) => known === name)) continue;
    const suggestion = findClosestMatch(name, REPLACEABLE_PLUGINS);
    throw new NetError("invalid", {
      tried: `install as ${JSON.stringify(name.slice(0, 60))}`,
      reason: `the supported names are ${REPLACEABLE_PLUGINS.join(", ")}`,
      remedy: suggestion === undefined ? "use a supported name" : `did you mean "${suggestion}"?`,
    });
  }
  return names;
}

function formatSteps(steps: readonly InstallStep[]): string[] {
  return steps.map(({ name, did }) => `${name}: ${did}`);
}
