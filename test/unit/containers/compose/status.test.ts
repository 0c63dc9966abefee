import { expect } from "chai";
import { renderPlain } from "../../../../agent/cli/lines.ts";
import type { ContainerState, ProjectState } from "../../../../containers/compose/api.ts";
import { formatComposeStatus, summarizeProjects } from "../../../../containers/compose/status.ts";

function format(...states: Partial<ProjectState>[]): string {
  const nodes = states.map((state, index) => ({
    id: `id${index}`,
    name: `n${index}`,
    self: index === 0,
    projects: [
      { project: "shop", defined: ["cache", "store", "web"], services: [], containers: [], files: [], ...state },
    ],
  }));
  return renderPlain(formatComposeStatus(summarizeProjects({ nodes, unknown: [] }))).join("\n");
}

describe("compose status", () => {
  it("names a service that no placement has, unless a node can run every service", () => {
    expect(format({ here: ["store"] }, { here: ["web"] })).to.include("Not placed on any of these nodes: cache.");
    expect(format({ here: ["store"] }, {})).to.not.include("Not placed");
  });

  it("does not call a service unplaced while a node is silent", () => {
    const projects = [
      { project: "shop", defined: ["db", "web"], here: ["web"], services: [], containers: [], files: [] },
    ];
    const nodes = [{ id: "1", name: "n1", self: true, projects }];
    const unknown = [{ id: "2", name: "n2", cause: "no agent is reachable" }];
    const text = renderPlain(formatComposeStatus(summarizeProjects({ nodes, unknown }))).join("\n");
    expect(text).to.include("no report from n2").and.not.include("Not placed");
  });

  it("shows health and exit status, and names only the placed services that have failed", () => {
    const containers = [
      { service: "cache", name: "c", state: "stopped", exitCode: 143 },
      { service: "old", name: "o", state: "exited", exitCode: 2 },
      { service: "store", name: "s", state: "exited", exitCode: 1 },
      { service: "web", name: "w1", state: "running", health: "healthy" },
      { service: "web", name: "w2", state: "running", health: "unhealthy" },
    ] as const;
    expect(format({ here: ["cache", "store", "web"], containers }, { here: ["web"] }))
      .to.match(/^store +n0 +yes +0 +exited \(1\)$/m)
      .and.match(/^web +n0 .* 1 healthy, 1 unhealthy$/m)
      .and.match(/^web +n1 .* -$/m)
      .and.match(/^Failed: store(,| and) web\./m);
  });

  it("counts the replicas in each state", () => {
    const replicas = (service: string, count: number, state: Pick<ContainerState, "state" | "exitCode">) =>
      Array.from({ length: count }, (_, index) => ({ service, name: `${service}-${index}`, ...state }));
    const containers = [
      ...replicas("cache", 2, { state: "running" }),
      ...replicas("store", 2, { state: "exited", exitCode: 0 }),
      ...replicas("web", 3, { state: "running" }),
      ...replicas("web", 1, { state: "exited", exitCode: 1 }),
    ];
    expect(format({ containers, services: [{ name: "cache", running: 2 }] }))
      .to.match(/^cache .* 2 +running$/m)
      .and.match(/^store .* 2 exited \(0\)$/m)
      .and.match(/^web .* 3 running, 1 exited \(1\)$/m);
  });

  it("distinguishes a renamed service from a misplaced one", () => {
    const text = format({ here: ["store"], services: ["db", "web"].map((name) => ({ name, running: 1 })) });
    expect(text)
      .to.match(/^n0 runs web outside its placement\./m)
      .and.match(/^n0 runs db, .* --remove-orphans/m);
  });
});
