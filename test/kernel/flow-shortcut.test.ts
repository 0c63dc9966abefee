import { needsRoot } from "../support/needs-root.ts";
import { describeShortcutPrograms } from "../support/overlay/flow-cache/shortcut-programs.ts";

describe("the flow cache's programs for the shortcut", () => {
  before(needsRoot);
  describeShortcutPrograms();
});
