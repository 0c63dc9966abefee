import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { forgetNodes } from "../../../../agent/http/forget.ts";
import { buildAssignment } from "../../../../cluster/allocation/assignment.ts";
import { toAssignmentBody } from "../../../../cluster/allocation/fact-body.ts";
import { register } from "../../../../cluster/allocation/register.ts";
import { buildRegistry, createDraft, type Registry } from "../../../../cluster/allocation/registry.ts";
import type { Fact } from "../../../../facts/fact.ts";
import { NetError } from "../../../../lib/error.ts";
import { deleteAgents, overlayAgentOverlay, overlayMasterState } from "../../../../overlay/api/overlay.ts";
import { member, type SampleState, sampleState } from "../../../support/agent/api-state.ts";
import { nodeFact, statusFact } from "../../../support/cluster/facts.ts";
import { network, node, rejectionOf } from "../../cluster/allocation/fixture.ts";

/** The allocations from the DC/OS documentation's example, in registration order. */
function example(): Registry {
  const draft = createDraft(buildRegistry(network(), []));
  const master = { allocateSubnet: true, mesosBridge: false, dockerBridge: false };
  register(draft, node("m1", "172.17.0.2", { allocationRequest: master }), () => undefined);
  register(draft, node("a4", "172.17.0.4"), () => undefined);
  register(draft, node("a3", "172.17.0.3"), () => undefined);
  return draft;
}

/** Creates the state of a healthy leader. */
function leading(): SampleState {
  const sample = sampleState();
  sample.master = {
    network: network(),
    leading: { tunnel: { vni: 1024, port: 64_000 }, epoch: 5, registry: example() },
    problem: undefined,
  };
  for (const id of ["m1", "a3", "a4"]) sample.learn(statusFact(id, "dcos"), statusFact(id, "dcos6"));
  sample.members = [member("m1"), member("a3", "unreachable"), member("a4")];
  return sample;
}

/** Returns the published form of node `id`'s assignment in `registry`. */
function published(registry: Registry, id: string, owner: string, vni = 1024): Fact {
  const record = registry.records.get(id);
  const assignment = buildAssignment(id, record, registry.refusals.get(id) ?? [], registry.network, 5);
  const body = toAssignmentBody(assignment, registry.network, { vni, port: 64_000 });
  if (body === undefined) throw new Error(`${id} has no assignment`);
  return { kind: "assignment", owner, key: id, version: 1, observedAt: 1000, body };
}

const FIXTURES = process.env["DCOS_NET_FIXTURES"];
const RECORDED = FIXTURES === undefined ? "" : join(FIXTURES, "overlay/overlay-master-state.json");

/** The DC/OS example predates the `enabled` key and lists agents in registration order. */
function asDocumented(state: object): unknown {
  const text = JSON.stringify(state, (key, value: unknown) => (key === "enabled" ? undefined : value));
  return withAgentsSorted(JSON.parse(text));
}

function withAgentsSorted(state: { agents: { ip: string }[] }): unknown {
  return { ...state, agents: state.agents.sort((a, b) => (a.ip < b.ip ? -1 : 1)) };
}

describe("GET /overlay-master/state", () => {
  const title = "is the documented example of the reference for the same nodes";
  if (existsSync(RECORDED)) {
    it(title, () => {
      const recorded = withAgentsSorted(JSON.parse(readFileSync(RECORDED, "utf8")));
      expect(asDocumented(overlayMasterState(leading().state))).to.deep.equal(recorded);
    });
  } else {
    it(`${title} (skipped: DCOS_NET_FIXTURES does not contain overlay/overlay-master-state.json)`);
  }

  it("returns only the configuration on a follower, as DC/OS does", () => {
    const sample = leading();
    sample.master = { network: network(), leading: undefined, problem: undefined };
    expect(overlayMasterState(sample.state)).to.have.all.keys("network");
  });

  it("fails on a non-master node and lists the masters", () => {
    const sample = sampleState();
    const { body, ...head } = nodeFact("m2");
    sample.learn({ ...head, body: { ...body, role: "master" } });
    expect(() => overlayMasterState(sample.state))
      .to.throw(NetError, "m2.example (10.0.0.1)")
      .that.includes({ code: "not-found" });
  });
});

describe("GET /overlay-agent/overlay", () => {
  it("reports the cluster's VNI, as does the master state", () => {
    const sample = leading();
    sample.learn(published(example(), sample.state.self.id, "m1", 77));
    for (const body of [overlayAgentOverlay(sample.state), overlayMasterState(sample.state)]) {
      expect(JSON.stringify(body)).to.include('"vni":77').and.include("vtep77").and.not.include("1024");
    }
  });

  it("returns the master's record of the node and the attempt count", () => {
    const sample = leading();
    sample.learn(published(example(), "a4", "m1"));
    const state = { ...sample.state, self: { ...sample.state.self, id: "a4", address: "172.17.0.4" } };
    const { agents } = overlayMasterState(sample.state) as { agents: { ip: string; overlays: object[] }[] };
    const record = agents.find(({ ip }) => ip === "172.17.0.4");
    expect(overlayAgentOverlay(state)).to.deep.equal({ configuration_attempts: 3, ...record });
  });

  it("omits overlays until the node has an assignment", () => {
    expect(overlayAgentOverlay(sampleState().state)).to.deep.equal({ configuration_attempts: 3, ip: "10.0.0.1" });
  });

  it("reports a rejected overlay as failed, with the reason", () => {
    const sample = sampleState();
    const subnet = { name: "dcos", subnet: "9.0.0.0/24", prefix: 24 };
    const draft = createDraft(buildRegistry(network({ overlays: [subnet] }), []));
    register(draft, node("first", "10.0.0.9"), () => undefined);
    register(draft, node("m1", "10.0.0.1"), () => undefined);
    sample.learn(published(draft, "m1", "m1"));
    const { overlays } = overlayAgentOverlay(sample.state) as { overlays: { state: object }[] };
    expect(overlays[0]?.state).to.include({ status: "STATUS_FAILED" });
    expect(overlays[0]?.state).to.have.property("error").that.includes("overlay dcos subnet");
  });

  it("explains a fully rejected allocation request", () => {
    const sample = sampleState();
    const body = { node: "m1", epoch: 1, overlays: [], refusal: "vtep_subnet is used up" };
    sample.learn({ kind: "assignment", owner: "m2", key: "m1", version: 1, observedAt: 1, body });
    expect(overlayAgentOverlay(sample.state)).to.include({ refused: "vtep_subnet is used up" });
  });
});

describe("POST /overlay-master/agents/delete", () => {
  it("removes a dead node and returns the new state", async () => {
    const sample = leading();
    sample.forget = async () => {
      const records = [...example().records.values()].filter(({ id }) => id !== "a3");
      const registry = buildRegistry(network(), records);
      sample.master = {
        network: network(),
        leading: { tunnel: { vni: 1024, port: 64_000 }, epoch: 5, registry },
        problem: undefined,
      };
    };
    const after = await deleteAgents(sample.state, { agents: ["172.17.0.3", "172.17.0.77"] });
    expect(sample.forgotten).to.deep.equal([["a3"]]);
    const { agents } = after as { agents: { ip: string }[] };
    expect(agents.map(({ ip }) => ip)).to.deep.equal(["172.17.0.2", "172.17.0.4"]);
  });

  it("ignores unknown addresses", async () => {
    const sample = leading();
    await deleteAgents(sample.state, { agents: ["172.17.0.77"] });
    expect(sample.forgotten).to.deep.equal([]);
  });

  const refused = async (sample: SampleState, body: unknown): Promise<NetError> => {
    const error = await rejectionOf(deleteAgents(sample.state, body));
    expect(sample.forgotten).to.deep.equal([]);
    return error;
  };

  it("rejects the whole request with 409 if a node is alive", async () => {
    const error = await refused(leading(), { agents: ["172.17.0.3", "172.17.0.4"] });
    expect(error).to.include({ code: "busy" });
    expect(error.reason).to.include("172.17.0.4 (a4)");
  });

  it("removes a host that serves without its agent only by force", async () => {
    const sample = leading();
    sample.tunnels.set("a3", "44.128.0.3");
    expect(await refused(sample, { agents: ["172.17.0.3"] })).to.include({ code: "busy" });
    await deleteAgents(sample.state, { agents: ["172.17.0.3"], force: true });
    expect(sample.forgotten).to.deep.equal([["a3"]]);
  });

  it("rejects a malformed body with 400", async () => {
    for (const body of [undefined, [], { agents: "172.17.0.3" }, { agents: ["fd00::1"] }, { agents: [5] }]) {
      expect(await refused(leading(), body)).to.include({ status: 400, code: "invalid" });
    }
  });

  it("returns 503 until the initial sync completes", async () => {
    const sample = leading();
    sample.settled = false;
    expect(await refused(sample, { agents: ["172.17.0.3"] })).to.include({ code: "unavailable" });
  });

  it("names the leader if another master leads", async () => {
    const sample = leading();
    sample.master = { network: network(), leading: undefined, problem: undefined };
    sample.learn(nodeFact("m2", { overlayEpoch: 6 }));
    sample.members.push(member("m2"));
    const { code, remedy } = await refused(sample, { agents: ["172.17.0.3"] });
    expect({ code, remedy }).to.deep.equal({ code: "unavailable", remedy: "retry on m2.example (10.0.0.1)" });
  });

  it("explains why the overlay has no leader", async () => {
    const sample = leading();
    sample.master = { network: network(), leading: undefined, problem: "the store is away" };
    expect((await refused(sample, { agents: ["172.17.0.3"] })).reason).to.include("the store is away");
  });

  it("propagates store errors", async () => {
    const sample = leading();
    sample.forget = () => Promise.reject(new NetError("unavailable", { tried: "store", reason: "it broke" }));
    const error = await rejectionOf(deleteAgents(sample.state, { agents: ["172.17.0.3"] }));
    expect(error).to.include({ code: "unavailable", reason: "it broke" });
  });
});

describe("POST /v1/nodes/forget", () => {
  const refused = async (sample: SampleState, body: unknown): Promise<NetError> => {
    const error = await rejectionOf(forgetNodes(sample.state, body));
    expect(sample.forgotten).to.deep.equal([]);
    return error;
  };

  it("removes each listed node once", async () => {
    const sample = leading();
    const answer = await forgetNodes(sample.state, { nodes: ["a3", "a3"] });
    expect(answer).to.deep.equal({ forgotten: ["a3"] });
    expect(sample.forgotten).to.deep.equal([["a3"]]);
  });

  it("removes a node known only from its allocation or only from gossip", async () => {
    const sample = leading();
    sample.members = [member("m1"), member("left", "left")];
    await forgetNodes(sample.state, { nodes: ["a4", "left"] });
    expect(sample.forgotten).to.deep.equal([["a4", "left"]]);
  });

  it("rejects the whole request if a node is alive", async () => {
    const error = await refused(leading(), { nodes: ["a3", "a4"] });
    expect(error).to.include({ code: "busy" });
    expect(error.reason).to.match(/^a4 may be alive/);
    expect(await refused(leading(), { nodes: ["m1"] })).to.include({ code: "busy" });
  });

  it("lets force override a serving host, but not a live agent", async () => {
    const sample = leading();
    sample.tunnels.set("a3", "44.128.0.3");
    expect((await refused(sample, { nodes: ["a3"] })).remedy).to.include("--force");
    expect((await refused(sample, { nodes: ["a4"], force: true })).remedy).not.to.include("--force");
    expect(await forgetNodes(sample.state, { nodes: ["a3"], force: true })).to.deep.equal({ forgotten: ["a3"] });
  });

  it("rejects an unknown node", async () => {
    const error = await refused(leading(), { nodes: ["a3", "a33"] });
    expect(error).to.include({ code: "not-found", reason: "unknown node ID a33" });
  });

  it("rejects a malformed body", async () => {
    const many = Array.from({ length: 1001 }, (_, index) => `n${index}`);
    for (const body of [undefined, [], {}, { nodes: [] }, { nodes: [1] }, { nodes: ["../x"] }, { nodes: many }]) {
      expect(await refused(leading(), body)).to.include({ code: "invalid" });
    }
  });

  it("works on a node that is not a master, but only after the initial sync", async () => {
    const agent = leading();
    agent.master = undefined;
    expect(await forgetNodes(agent.state, { nodes: ["a3"] })).to.deep.equal({ forgotten: ["a3"] });
    const early = leading();
    early.settled = false;
    expect(await refused(early, { nodes: ["a3"] })).to.include({ code: "unavailable" });
  });
});
