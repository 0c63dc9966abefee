import type { Kernel } from "../../kernel/kernel.ts";
import type { Steps } from "../../lib/scheduling/steps.ts";
import { Edges, type EdgesOptions } from "./edges.ts";
import { detachFilters, findFilters } from "./kernel/filters.ts";
import { recoverLeftovers } from "./kernel/recover.ts";
import type { Tracking } from "./tracking.ts";

/** Returns the flows and connections of a killed agent, or of a failed shutdown, to the kernel. */
export function* releaseLeftovers(
  options: Omit<EdgesOptions, "countEdge"> & { readonly tracking: Tracking },
): Steps<void> {
  const { kernel, tracking } = options;
  using leftovers = recoverLeftovers(kernel);
  // The earlier run has counted most of their traffic.
  yield* new Edges(leftovers.edges, { ...options, countEdge() {} }).retire(() => true);
  yield* tracking.resume();
  for (const connection of leftovers.connections) {
    if (connection.wasReset) tracking.releaseEnded(connection, true);
    else tracking.adopt(connection);
    yield;
  }
}

export function* detachAll(kernel: Kernel): Steps<void> {
  for (const link of new Set(findFilters(kernel).map((filter) => filter.link))) {
    detachFilters(kernel, link);
    yield;
  }
}
