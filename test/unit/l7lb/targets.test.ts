import { expect } from "chai";
import { ResolvedSource } from "../../../l7lb/targets.ts";
import { fakeClock } from "../../support/fake-clock.ts";
import { buildPool, httpBackend } from "../../support/l7lb/l7-reconciler.ts";

function setUp(saved: Record<string, string[]> = {}) {
  const targets = [
    { host: "db.example", port: 80, weight: 1 },
    { host: "10.0.0.9", port: 81, weight: 1 },
  ];
  const pool = buildPool([], [httpBackend("db", [], { targets })]);
  const clock = fakeClock();
  const state = { answer: undefined as string[] | undefined, saved: new Map(Object.entries(saved)), changes: 0 };
  const source = new ResolvedSource({
    source: { pool: () => pool, backend: (name) => pool.backends.get(name) },
    lookup: async () => state.answer ?? Promise.reject(new Error("timeout")),
    clock,
    saved: state.saved,
    save: (addresses) => {
      state.saved = new Map([...addresses].map(([host, list]) => [host, [...list]]));
    },
    onChange: () => void state.changes++,
  });
  const poll = async () => {
    await clock.advance(5000);
  };
  const ips = () => source.backend("db")?.servers.map(({ ip }) => ip);
  return { source, state, poll, ips, problems: () => source.refusals().map(({ problem }) => problem) };
}

describe("backend targets", () => {
  it("follows every address of a hostname", async () => {
    const { source, state, poll, ips } = setUp();
    state.answer = ["10.0.0.2", "10.0.0.1"];
    await source.prepare();
    expect(ips()).to.deep.equal(["10.0.0.1", "10.0.0.2", "10.0.0.9"]);
    state.answer = ["10.0.0.1", "10.0.0.2"];
    await poll();
    state.answer = ["10.0.0.3"];
    await poll();
    expect([ips(), state.changes, [...state.saved]]).to.deep.equal([
      ["10.0.0.3", "10.0.0.9"],
      2,
      [["db.example", ["10.0.0.3"]]],
    ]);
  });

  it("keeps the saved addresses while DNS fails, but not if the name does not exist", async () => {
    const { source, state, poll, ips, problems } = setUp({ "db.example": ["10.0.0.1"] });
    await source.prepare();
    expect(ips()).to.deep.equal(["10.0.0.1", "10.0.0.9"]);
    expect(problems()).to.deep.equal([
      "the server name db.example cannot be resolved (timeout), so its last known addresses are used",
    ]);
    state.answer = [];
    await poll();
    expect([ips(), problems()]).to.deep.equal([["10.0.0.9"], ["the server name db.example does not exist"]]);
    state.answer = ["10.0.0.1"];
    await poll();
    expect(problems()).to.deep.equal([]);
  });
});
