import type { FlowKernel } from "./kernel/datapath.ts";
import type { Tracking } from "./tracking.ts";

/** Releases the connections and removes the filters that were left by a killed agent or by a failed shutdown. */
export function* removeLeftovers(kernel: FlowKernel, tracking: Tracking): Generator<void> {
  const { links, connections } = kernel.recover();
  for (const { original, reply, wasReset } of connections) {
    const tracked = { original, reply, restoredAt: undefined };
    if (wasReset) tracking.releaseEnded(tracked, true);
    else tracking.release(tracked);
    yield;
  }
  for (const link of links) {
    kernel.detach(link);
    yield;
  }
}
