import type { FlowKernel } from "./kernel/datapath.ts";
import type { Tracking } from "./tracking.ts";

/** Releases the connections that were left by a killed agent or by a failed shutdown. */
export function* releaseLeftovers(kernel: FlowKernel, tracking: Tracking): Generator<void> {
  const { connections } = kernel.recover();
  for (const connection of connections) {
    if (connection.wasReset) tracking.releaseEnded(connection, true);
    else tracking.adopt(connection);
    yield;
  }
  // Only the programs keep the old maps alive, and a later run must not release these connections again.
  if (connections.length > 0) yield* detachAll(kernel);
}

export function* detachAll(kernel: FlowKernel): Generator<void> {
  for (const link of kernel.findLinks()) {
    kernel.detach(link);
    yield;
  }
}
