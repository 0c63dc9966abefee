import { expect } from "chai";
import type { ContainerState, ProjectState } from "../../../../containers/compose/api.ts";
import { CONDITIONS } from "../../../../containers/compose/gate-request.ts";
import { judgeDependency, type VerdictInput } from "../../../../containers/compose/verdict.ts";

type Container = Omit<ContainerState, "service" | "name">;

interface Situation {
  readonly own?: Partial<ProjectState>;
  /** The reason why the node `gone` has not responded. */
  readonly cause?: string;
  readonly workloads?: VerdictInput["workloads"];
  readonly isRequired?: boolean;
}

const files = (digest: string) => [{ path: "/shop/compose.yaml", digest }];
const host = (...containers: Container[]): Partial<ProjectState> => ({
  here: ["db"],
  containers: containers.map((each) => ({ service: "db", name: "shop-db-1", ...each })),
});
const DONE: Container = { state: "exited", exitCode: 0 };
const CRASHED: Container = { state: "exited", exitCode: 1 };
const HEALTHY: Container = { state: "running", health: "healthy" };

/** Returns the outcomes for the conditions started, healthy and completed. */
function judge(others: readonly Partial<ProjectState>[], situation: Situation = {}): string {
  const { own = {}, cause, workloads = [], isRequired = true } = situation;
  const nodes = [{ here: ["web"], ...own }, ...others].map((state, index) => ({
    id: `id${index}`,
    name: `n${index}`,
    self: index === 0,
    projects: [{ project: "shop", services: [], containers: [], files: files("a"), ...state }],
  }));
  const report = { nodes, unknown: cause === undefined ? [] : [{ id: "gone", name: "gone", cause }] };
  return CONDITIONS.map((condition) => {
    const request = { dependent: "web", dependency: "db", condition, isRequired };
    const { outcome, reason } = judgeDependency({ project: "shop", request, report, workloads });
    expect(reason).to.include("db");
    return outcome;
  }).join(" ");
}

describe("a dependency on another host", () => {
  it("meets each condition as on one host", () => {
    const cases: [Container, string][] = [
      [{ state: "created" }, "wait wait wait"],
      [{ state: "created", exitCode: 128 }, "fail fail fail"],
      [{ state: "running" }, "pass fail wait"],
      [{ state: "running", health: "starting" }, "pass wait wait"],
      [HEALTHY, "pass pass wait"],
      [{ state: "running", health: "unhealthy" }, "pass fail wait"],
      [{ state: "restarting", exitCode: 1 }, "pass wait wait"],
      [DONE, "pass fail pass"],
      [CRASHED, "pass fail fail"],
      [{ state: "exited", exitCode: 255 }, "wait wait fail"],
      [{ state: "stopped", exitCode: 0 }, "wait wait wait"],
    ];
    for (const [container, outcomes] of cases)
      expect(judge([host(container)]), JSON.stringify(container)).to.equal(outcomes);
  });

  it("needs every replica, and ignores the containers outside the placement", () => {
    expect(judge([host(DONE), host()])).to.equal("wait fail wait");
    expect(judge([host(DONE, CRASHED), host()])).to.equal("wait fail fail");
    expect(judge([host(DONE), { ...host(CRASHED), here: [] }])).to.equal("pass fail pass");
    expect(judge([host(DONE), { ...host(CRASHED), here: undefined }])).to.equal("pass fail pass");
    expect(judge([{ ...host(CRASHED), here: undefined }])).to.equal("pass fail fail");
  });

  it("does not count the result of an earlier deployment, but accepts a container that still runs", () => {
    for (const container of [DONE, CRASHED]) {
      expect(judge([host({ ...container, isOutdated: true })])).to.equal("wait wait wait");
      expect(judge([{ ...host(container), files: files("b") }])).to.equal("wait wait wait");
    }
    expect(judge([{ ...host({ ...HEALTHY, isOutdated: true }), files: files("b") }])).to.equal("pass pass wait");
  });

  it("is awaited before its host is prepared, unless it is optional", () => {
    expect(judge([])).to.equal("wait wait wait");
    expect(judge([], { isRequired: false })).to.equal("pass pass pass");
    expect(judge([host()], { isRequired: false })).to.equal("wait wait wait");
  });

  it("keeps its last known state while its agent is down, and does not hold up a running service", () => {
    const cause = "no agent is reachable";
    expect(judge([], { cause })).to.equal("wait wait wait");
    expect(judge([], { cause, workloads: [{ node: "gone", health: "healthy" }] })).to.equal("pass pass wait");
    expect(judge([], { cause, workloads: [{ node: "gone", health: "unhealthy" }] })).to.equal("pass wait wait");
    expect(judge([], { cause, own: { services: [{ name: "web", running: 1 }] } })).to.equal("pass pass pass");
  });
});
