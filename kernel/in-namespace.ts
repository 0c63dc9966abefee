import type { Kernel, Netns } from "./kernel.ts";

/** Runs `action` with the kernel of the network namespace at `path`. Returns undefined if the namespace is gone. */
export function inNamespace<T>(
  kernel: Kernel,
  path: string,
  action: (inner: Kernel, netns: Netns) => T,
): T | undefined {
  const netns = kernel.openNetns(path);
  if (netns === undefined) return undefined;
  const inner = kernel.within(netns);
  try {
    return action(inner, netns);
  } finally {
    inner.close();
    netns.close();
  }
}
