import { expect } from "chai";
import type { ProjectState } from "../../../../containers/compose/api.ts";
import { formatComposeStatus, summarizeProjects } from "../../../../containers/compose/status.ts";

function format(...states: Partial<ProjectState>[]): string {
  const nodes = states.map((state, index) => ({
    id: `id${index}`,
    name: `n${index}`,
    self: index === 0,
    projects: [{ project: "shop", defined: ["cache", "store", "web"], services: [], files: [], ...state }],
  }));
  return formatComposeStatus(summarizeProjects({ nodes, unknown: [] })).join("\n");
}

describe("compose status", () => {
  it("names a service that no placement has, unless a node can run every service", () => {
    expect(format({ here: ["store"] }, { here: ["web"] })).to.include("Not placed on any of these nodes: cache.");
    expect(format({ here: ["store"] }, {})).to.not.include("Not placed");
  });

  it("distinguishes a renamed service from a misplaced one", () => {
    const text = format({ here: ["store"], services: ["db", "web"].map((name) => ({ name, running: 1 })) });
    expect(text)
      .to.match(/^n0 runs web outside its placement\./m)
      .and.match(/^n0 runs db, .* --remove-orphans/m);
  });
});
