import { expect } from "chai";
import type { KnownMember } from "../../../cluster/membership/member.ts";
import {
  findServingNodes,
  requireNotServing,
  type ServingSource,
  SIGNS_WITHOUT_AGENT,
} from "../../../cluster/serving.ts";
import { FactView } from "../../../facts/view.ts";
import { member } from "../../support/agent/api-state.ts";
import { nodeFact, statusFact } from "../../support/cluster/facts.ts";
import { rejectionOf } from "./allocation/fixture.ts";

describe("findServingNodes", () => {
  let view: FactView;
  let members: KnownMember[];
  let answering: string[];
  let source: ServingSource;

  function add(id: string, status: "alive" | "unreachable" | "left"): void {
    members.push(member(id, status));
    view.apply([
      { type: "put", fact: nodeFact(id) },
      { type: "owner", owner: id, liveness: status },
    ]);
  }

  const find = async (...args: [string[], Parameters<typeof findServingNodes>[2]?]) =>
    Object.fromEntries(await findServingNodes(source, ...args));

  beforeEach(() => {
    [view, members, answering] = [new FactView(), [], []];
    const probeTunnel = async (id: string) => (answering.includes(id) ? "44.128.0.2" : undefined);
    source = { isSettled: true, members: () => members, facts: { view }, probeTunnel };
  });

  it("combines gossip, the continuous probes and a new tunnel probe", async () => {
    add("alive", "alive");
    add("left", "left");
    for (const id of ["down", "probed", "watched"]) add(id, "unreachable");
    view.apply([{ type: "host", owner: "watched", state: "serving" }]);
    answering = ["probed", "expired", "left"];
    const ids = [...members.map(({ id }) => id), "expired", "restored"];
    const hosts = { left: "host", probed: "host", watched: "host", expired: "host" };
    expect(await find(ids)).to.deep.equal({ alive: "agent", ...hosts });
    expect(await find(ids, SIGNS_WITHOUT_AGENT)).to.deep.equal({ alive: "agent" });
  });

  it("lets an operator release a node that has left, although its host answers", async () => {
    add("left", "left");
    add("silent", "unreachable");
    answering = ["left", "silent"];
    const release = requireNotServing(source, answering, { tried: "forget nodes", remedy: () => "" });
    expect((await rejectionOf(release)).reason).to.match(/^silent is serving without a reachable agent, so/);
  });

  it("does not count a failed probe as a dead host", async () => {
    add("n2", "unreachable");
    source = { ...source, probeTunnel: () => Promise.reject(new Error("no tunnel address")) };
    expect(await find(["n2"])).to.deep.equal({ n2: "unprobed" });
  });

  it("relies on the continuous probes after 64 hosts", async () => {
    for (let index = 0; index < 100; index++) add(`n${index}`, "unreachable");
    view.apply([{ type: "host", owner: "n99", state: "serving" }]);
    expect(await find([...members.map(({ id }) => id), "expired"])).to.deep.equal({ n99: "host", expired: "unprobed" });
  });

  it("reports the containers of a live node if its agent is no obstacle", async () => {
    for (const [containers, id] of ["empty", "busy"].entries()) {
      add(id, "alive");
      const fact = statusFact(id, "dcos");
      view.apply([{ type: "put", fact: { ...fact, body: { ...fact.body, containers } } }]);
    }
    expect(await find(["empty", "busy"], ["agent"])).to.deep.equal({ busy: "containers" });
  });
});
