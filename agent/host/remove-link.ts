import { hasErrno } from "../../lib/error.ts";
import type { Host } from "../cleanup/host.ts";

/** Removes the link of a namespace that the kernel may be destroying at the same time. */
export function removeLink(kernel: Host["kernel"], dev: string): void {
  if (kernel.link(dev) === undefined) return;
  const [error] = kernel.attempt([{ do: "link.delete", dev }]);
  if (error !== undefined && !hasErrno(error, "ENODEV")) throw error;
}
