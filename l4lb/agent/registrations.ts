import type { WatchDirectory } from "../../inventory/adapters/file/source.ts";
import type { Cancel, Clock } from "../../lib/clock.ts";
import { asNetError } from "../../lib/error.ts";

/** The plugin creates the directory for its first container. */
const RETRY_MS = 5000;
/** DC/OS's plugin creates the container's virtual IP device just after the file. */
const SETTLE_MS = 50;

/**
 * Calls `onChange` soon after the `dcos-l4lb` plugin registers or removes a container, so that a new task need not wait
 * for the next drift check. That check also covers any missed event.
 */
export function watchRegistrations(
  directory: string,
  watch: WatchDirectory,
  clock: Clock,
  onChange: () => void,
): Cancel {
  let cancelWatch: Cancel | undefined;
  let cancelChange: Cancel | undefined;
  const handleEvent = (): void => {
    cancelChange?.();
    cancelChange = clock.schedule(SETTLE_MS, onChange);
  };
  const start = (): void => {
    try {
      cancelWatch = watch(directory, handleEvent);
    } catch (error) {
      asNetError(error);
      cancelWatch = clock.schedule(RETRY_MS, start);
    }
  };
  start();
  return () => {
    cancelWatch?.();
    cancelChange?.();
  };
}
