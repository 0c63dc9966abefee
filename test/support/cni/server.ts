import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { EXECUTABLE } from "../lab/lab.ts";
import { IS_FULL } from "../level.ts";
import { PLUGINS, TESTING_REFERENCE } from "../machine/needs.ts";

let installed: string | undefined;

/** Returns a directory of relay plugins like those from `cni install`. A machine that uses it runs a CNI server. */
export function relayedPlugins(): string {
  if (installed !== undefined) return installed;
  const dir = mkdtempSync(join(tmpdir(), "dcos-net-relays-"));
  process.on("exit", () => rmSync(dir, { recursive: true }));
  const install = Bun.spawnSync([EXECUTABLE, "cni", "install", "--dir", dir, "--as", "bridge,host-local,portmap"]);
  if (!install.success) throw new Error(install.stderr.toString());
  if (Bun.file(join(dir, ".dcos-net-program")).size === 0) throw new Error("built without a relay: install GCC 16");
  installed = dir;
  return dir;
}

/** The two plugin invocation modes, for suites that must pass in both. */
export const PLUGIN_MODES = [
  { way: "each call a process", plugins: () => PLUGINS },
  ...(TESTING_REFERENCE ? [] : [{ way: "through the CNI server", plugins: relayedPlugins }]),
];

/** Consecutive cases alternate between the {@link PLUGIN_MODES}. At full level, every case uses both. */
export function modesForCase(index: number): typeof PLUGIN_MODES {
  return PLUGIN_MODES.filter((_, position) => IS_FULL || position === index % PLUGIN_MODES.length);
}
