import { watch } from "node:fs";
import { messageOf, NetError } from "../../lib/error.ts";
import type { WatchDirectory } from "./file/source.ts";

/** Watches a directory with inotify(7). A broken watch stops delivering events, so the caller must also poll. */
export const watchDirectory: WatchDirectory = (path, onChange) => {
  try {
    const watcher = watch(path, { persistent: false }, onChange);
    watcher.on("error", onChange);
    return () => watcher.close();
  } catch (cause) {
    throw new NetError("io", {
      tried: `watch ${path}`,
      reason: messageOf(cause),
      remedy: "raise fs.inotify.max_user_watches and fs.inotify.max_user_instances",
      cause,
    });
  }
};
