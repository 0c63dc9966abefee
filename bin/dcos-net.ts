import { isPluginName, type PluginName, SERVER_NAME } from "../cni/names.ts";
import { serve } from "../cni/serve.ts";
import type { Kernel } from "../kernel/kernel.ts";
import { exitNow } from "../kernel/system/ffi.ts";
import { linuxFiles, readAll, writeAll } from "../kernel/system/file.ts";
import { systemClock } from "../lib/clock.ts";

const loadPlugins = () => require("../containers/plugins.ts") as typeof import("../containers/plugins.ts");

function servePlugin(name: PluginName): never {
  let kernel: Kernel | undefined;
  const load = () => {
    const { withInterruptedCallCleanup, executeCall, pluginFor } = loadPlugins();
    const plugin = pluginFor(name);
    return {
      plugin: process.argv[2] === "--interrupted" ? withInterruptedCallCleanup(plugin) : plugin,
      answer: executeCall,
    };
  };
  const status = serve(
    { name, load },
    {
      env: process.env,
      readStdin: (limit) => readAll(0, "standard input", limit),
      writeStdout: (text) => writeAll(1, "standard output", text),
      writeStderr: (text) => writeAll(2, "standard error", text),
      kernel: () => {
        kernel ??= loadPlugins().openLinux();
        return kernel;
      },
      files: linuxFiles,
      clock: systemClock,
    },
  );
  return exitNow(status);
}

/**
 * This is a multi-call executable. netavark, the network backend of Podman 5, runs it as `dcos` with a verb. If the
 * executable runs under a CNI plugin name or with CNI_COMMAND set, it loads only that plugin, to keep container startup
 * fast. Otherwise it runs the CNI server, the DNS process or the CLI.
 */
const name = process.argv0.slice(process.argv0.lastIndexOf("/") + 1);
const [, , verb, netns] = process.argv;
if (name === "dcos" && verb !== undefined && process.env["CNI_COMMAND"] === undefined) {
  const { isNetavarkVerb, serveNetavark } = await import("../containers/netavark/main.ts");
  if (isNetavarkVerb(verb)) exitNow(await serveNetavark(verb, netns));
}
if (isPluginName(name)) servePlugin(name);
if (process.env["CNI_COMMAND"] !== undefined) servePlugin("dcos");

if (process.argv.includes("agent")) (await import("./runtime-settings.ts")).restartWithRuntimeSettings();
const { main } = await loadMain(process.argv.slice(2));
await main();

async function loadMain(args: readonly string[]): Promise<{ main(): Promise<void> }> {
  if (name === SERVER_NAME) return import("../containers/cni-server/main.ts");
  if (args[0] === "__complete") return import("./completion-main.ts");
  if (args[0] === "dns" && args[1] === "process")
    return args[2] === "--unprivileged"
      ? import("../dns/agent/process/unprivileged-main.ts")
      : import("../dns/agent/process/main.ts");
  const { withoutGlobalOptions } = await import("../cli/global-options.ts");
  const isAgent = withoutGlobalOptions(args)[0] === "agent" && !args.includes("-h") && !args.includes("--help");
  return isAgent ? import("./agent-main.ts") : import("./cli-main.ts");
}
