import { trimCHeap } from "../../kernel/system/ffi.ts";
import { releaseMemory } from "../../lib/host/memory-release.ts";
import { clusterFeature } from "../cluster/feature.ts";
import type { Feature } from "../feature.ts";
import { releaseAfterLoads } from "./release.ts";

/** Returns garbage and compiled code to the operating system. */
export const memoryFeature: Feature = {
  name: "memory",
  needs: [clusterFeature],
  async start(context) {
    const { view } = context.get(clusterFeature).source.facts;
    const release = (): void => {
      releaseMemory();
      trimCHeap();
    };
    return { stop: releaseAfterLoads(view, context.clock, release) };
  },
};
