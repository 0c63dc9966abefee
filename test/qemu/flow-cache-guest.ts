import { describeEdgePrograms } from "../support/overlay/flow-cache/edge-programs.ts";
import { useFlowCacheLab } from "../support/overlay/flow-cache/flow-cache-lab.ts";
import { describeCacheLifecycle } from "../support/overlay/flow-cache/flow-cache-lifecycle.ts";
import { describeCachedFiltering } from "../support/overlay/flow-cache/flow-cache-netfilter.ts";
import { describeCachedPackets } from "../support/overlay/flow-cache/flow-cache-packets.ts";
import { describeCachedPeers } from "../support/overlay/flow-cache/flow-peer-suite.ts";
import { runGuestSuites } from "./guest-mocha.ts";

// The program that flow-cache.test.ts bundles and runs in the virtual machine.

runGuestSuites(() => {
  describeCachedPeers();
  describeEdgePrograms();
  describe("the flow cache", () => {
    const lab = useFlowCacheLab();
    describeCachedPackets(lab);
    describeCachedFiltering(lab);
    describeCacheLifecycle(lab);
  });
});
