import { needsRoot } from "../support/needs-root.ts";
import { describeCachedPeers } from "../support/overlay/flow-cache/flow-peer-suite.ts";

describe("the flow cache's programs for peers", () => {
  before(needsRoot);
  describeCachedPeers();
});
