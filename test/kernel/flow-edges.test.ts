import { needsRoot } from "../support/needs-root.ts";
import { describeEdgePrograms } from "../support/overlay/flow-cache/edge-programs.ts";

describe("the flow cache's programs for edges", () => {
  before(needsRoot);
  describeEdgePrograms();
});
