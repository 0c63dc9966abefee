import { tryOr } from "../../lib/error.ts";
import type { Kernel } from "../kernel.ts";
import { addClsact, withRouteSocket } from "./clsact.ts";

/**
 * Gives a new link the clsact qdisc that the flow cache needs without tcx. Call this before the link carries traffic,
 * because it drops its output for about 2 ms. Never throws, because the flow cache adds a missing qdisc itself.
 */
export function addEarlyQdisc(kernel: Kernel, dev: string): void {
  tryOr(() => {
    const link = kernel.link(dev);
    if (link !== undefined) withRouteSocket(kernel, (socket) => addClsact(socket, link));
  }, undefined);
}
