import type { Kernel, Netns } from "../kernel/kernel.ts";
import { CNI_ERROR, CniError } from "./error.ts";
import type { Call, Host } from "./protocol.ts";

/** Returns the container's namespace. Throws code 8 if CNI_NETNS is not a network namespace. */
export function requireNetns(call: Call): Netns {
  if (call.netns !== undefined) return call.netns;
  throw new CniError(
    CNI_ERROR.invalidNetns,
    `CNI_NETNS ${JSON.stringify(call.netnsPath)} is not a network namespace`,
    "the path does not exist or is another type of file; check that the container is still running",
  );
}

/** Runs `action` with the kernel as seen from inside `netns`. */
export function inSandbox<T>(host: Host, netns: Netns, action: (kernel: Kernel) => T): T {
  const kernel = host.kernel().within(netns);
  try {
    return action(kernel);
  } finally {
    kernel.close();
  }
}
