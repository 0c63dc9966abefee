import type { App } from "../../agent/cli/app.ts";
import { linuxFiles, writeAll } from "../../kernel/file.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { openLinux } from "../../kernel/linux.ts";

export type PluginHost = Pick<App, "out" | "files" | "kernel">;

/** The plugin uses no inherited setting, so it avoids `createApp`, whose release detection would slow down each call. */
export function openPluginHost(): PluginHost {
  let kernel: Kernel | undefined;
  return {
    out: { line: () => {}, note: (text) => writeAll(2, "standard error", `${text}\n`) },
    files: linuxFiles,
    get kernel() {
      kernel ??= openLinux();
      return kernel;
    },
  };
}
