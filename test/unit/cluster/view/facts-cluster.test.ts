import { expect } from "chai";
import { buildAssignment } from "../../../../cluster/allocation/assignment.ts";
import { toAssignmentBody } from "../../../../cluster/allocation/fact-body.ts";
import { DCOS_NETWORK, parseOverlayNetwork } from "../../../../cluster/allocation/network.ts";
import { register } from "../../../../cluster/allocation/register.ts";
import { buildRegistry, createDraft } from "../../../../cluster/allocation/registry.ts";
import {
  claimedEpoch,
  clusterFromFacts,
  hasCompleteAssignments,
  hasUsableAssignments,
  underlayAddresses,
} from "../../../../cluster/view/facts-cluster.ts";
import type { Fact } from "../../../../facts/fact.ts";
import { FactView } from "../../../../facts/view.ts";
import { formatIp, formatPrefix, parseIp } from "../../../../lib/address.ts";
import { computeDesiredState } from "../../../../overlay/table.ts";
import { nodeFact, workloadFact } from "../../../support/cluster/facts.ts";
import { network, node } from "../allocation/fixture.ts";

const TUNNEL = { vni: 1024, port: 64_000 };

/** The facts published by three nodes and their leader. */
function facts(epoch: number, definition = network({})): Fact[] {
  const draft = createDraft(buildRegistry(definition, []));
  const ids = ["n1", "n2", "n3"];
  for (const [index, id] of ids.entries()) register(draft, node(id, `10.0.0.${index + 1}`), () => undefined);
  return ids.flatMap((id, index): Fact[] => {
    const fact = nodeFact(id);
    const body = toAssignmentBody(
      buildAssignment(id, draft.records.get(id), [], draft.network, epoch),
      draft.network,
      TUNNEL,
    );
    const addresses = [`10.0.0.${index + 1}`, `fd00::${index + 1}`];
    if (body === undefined) throw new Error("every node here has an assignment");
    return [
      { ...fact, body: { ...fact.body, addresses } },
      { kind: "assignment", owner: "n1", key: id, version: epoch, observedAt: 1, body },
    ];
  });
}

describe("a cluster built from facts", () => {
  const viewOf = (all: readonly Fact[]) => {
    const view = new FactView();
    view.apply(all.map((fact) => ({ type: "put", fact })));
    return view;
  };

  it("routes the other addresses of encrypting nodes through the tunnel, unless they are ambiguous", () => {
    const announced: Record<string, string[]> = {
      n1: ["10.0.2.15"],
      n2: ["10.0.2.15", "192.168.0.2", "2001:db8::2", "10.0.0.3", "9.0.7.7"],
    };
    const all = facts(1).map((fact): Fact => {
      const otherAddresses = announced[fact.owner];
      if (fact.kind !== "node" || otherAddresses === undefined) return fact;
      return { ...fact, body: { ...fact.body, encryption: { mode: "required", otherAddresses } } };
    });
    const cluster = clusterFromFacts(viewOf(all).snapshot(), "n1", undefined);
    const expected = [undefined, ["192.168.0.2", "2001:db8::2"], undefined];
    expect(cluster?.nodes.map((each) => each.otherAddresses?.map(formatIp))).to.deep.equal(expected);
    const withoutNodeFacts = viewOf(all.filter(({ kind }) => kind !== "node")).snapshot();
    const restarted = clusterFromFacts(withoutNodeFacts, "n1", undefined, cluster);
    expect(restarted?.nodes.map((each) => each.otherAddresses?.map(formatIp))).to.deep.equal(expected);
  });

  it("combines each node's advertised addresses with its assigned subnets", () => {
    const cluster = clusterFromFacts(viewOf(facts(1)).snapshot(), "n2", 1400);
    expect(cluster).to.include({ vni: 1024, port: 64_000, overlayMtu: 1400 });
    expect(cluster?.overlays.map(({ name }) => name)).to.deep.equal(["dcos", "dcos6"]);
    const shown = cluster?.nodes.map(({ name, address, address6, subnets }) => {
      const subnet = subnets.get("dcos")?.v4;
      return [name, formatIp(address), address6 && formatIp(address6), subnet && formatPrefix(subnet)];
    });
    expect(shown).to.deep.equal([
      ["n1", "10.0.0.1", "fd00::1", "9.0.0.0/24"],
      ["n2", "10.0.0.2", "fd00::2", "9.0.1.0/24"],
      ["n3", "10.0.0.3", "fd00::3", "9.0.2.0/24"],
    ]);
  });

  it("keeps unreachable nodes and drops forgotten nodes", () => {
    const view = viewOf(facts(1));
    const names = () => clusterFromFacts(view.snapshot(), "n2", undefined)?.nodes.map(({ name }) => name);
    view.apply([{ type: "owner", owner: "n3", liveness: "unreachable" }]);
    expect(names()).to.deep.equal(["n1", "n2", "n3"]);
    view.apply([{ type: "owner", owner: "n3", liveness: "forgotten" }]);
    expect(names()).to.deep.equal(["n1", "n2"]);
  });

  it("keeps a node's previous address while its node fact is missing", () => {
    const view = viewOf(facts(1));
    const former = clusterFromFacts(view.snapshot(), "n2", undefined);
    view.apply([{ type: "remove", owner: "n3", name: "node/n3" }]);
    expect(clusterFromFacts(view.snapshot(), "n2", undefined)?.nodes).to.have.length(2);
    expect(clusterFromFacts(view.snapshot(), "n2", undefined, former)).to.deep.equal(former);
  });

  it("is undefined if this node has no assignment or its entire request was rejected", () => {
    expect(clusterFromFacts(viewOf(facts(1)).snapshot(), "n4", undefined)).to.equal(undefined);
    const body = { node: "n4", epoch: 1, overlays: [], refusal: "address: taken" };
    const refused: Fact = { kind: "assignment", owner: "n1", key: "n4", version: 1, observedAt: 1, body };
    expect(clusterFromFacts(viewOf([...facts(1), refused]).snapshot(), "n4", undefined)).to.equal(undefined);
  });

  it("tolerates a peer whose entire request was rejected", () => {
    const body = { node: "n4", epoch: 1, overlays: [], refusal: "address: taken" };
    const refused: Fact = { kind: "assignment", owner: "n1", key: "n4", version: 1, observedAt: 1, body };
    const all = viewOf([...facts(1), refused]).snapshot();
    expect(clusterFromFacts(all, "n1", undefined)?.nodes).to.have.length(3);
  });

  it("is complete once the leader declares all assignments published", () => {
    const view = viewOf(facts(4));
    expect(hasCompleteAssignments(view.snapshot())).to.equal(false);
    const { body, ...head } = nodeFact("n1");
    const claim = (epoch: number): Fact => ({
      ...head,
      version: 10 + epoch,
      body: { ...body, authority: { agents: [], overlayEpoch: epoch } },
    });
    view.apply([{ type: "put", fact: claim(3) }]);
    expect(hasCompleteAssignments(view.snapshot())).to.equal(false);
    view.apply([{ type: "put", fact: claim(4) }]);
    expect(hasCompleteAssignments(view.snapshot())).to.equal(true);
    expect(claimedEpoch(view.snapshot())).to.equal(4);
  });

  it("uses the assignments of a leader that stopped before its declaration, unless a node has none", () => {
    const view = viewOf(facts(4));
    expect(hasUsableAssignments(view.snapshot(), undefined)).to.equal(false);
    view.apply([{ type: "owner", owner: "n1", liveness: "unreachable" }]);
    expect(hasUsableAssignments(view.snapshot(), undefined)).to.equal(true);
    view.apply([{ type: "put", fact: nodeFact("n4") }]);
    expect(hasUsableAssignments(view.snapshot(), undefined)).to.equal(false);
  });

  it("uses the first address of each family and prefers IPv4 for the tunnel", () => {
    expect(underlayAddresses([parseIp("fd00::1")])).to.deep.equal({ address: parseIp("fd00::1"), address6: undefined });
    const addresses = ["fd00::1", "10.0.0.1", "fd00::2", "10.0.0.2"].map(parseIp);
    expect(underlayAddresses(addresses)).to.deep.equal({ address: parseIp("10.0.0.1"), address6: parseIp("fd00::1") });
  });
});

describe("a flat network", () => {
  const ADDRESS = "172.20.0.2";

  function createView(addresses: readonly string[], holders: readonly string[] = []): FactView {
    const flat = { name: "flat", subnet: "172.20.0.0/24", prefix: 26, gateway: "172.20.0.1", static: addresses };
    const networks = [{ overlay: "flat", network: "flat", addresses: [ADDRESS], aliases: [] }];
    const endpoints = holders.map((owner) =>
      workloadFact(owner, { container: { id: "c", name: "c", networks } }, 1, 1),
    );
    const view = new FactView();
    const all = [...facts(1, parseOverlayNetwork({ ...DCOS_NETWORK, overlays: [flat] })), ...endpoints];
    view.apply(all.map((fact) => ({ type: "put", fact })));
    return view;
  }

  /** Returns the routes of node n1 as `DESTINATION NODE`. */
  function listRoutes(view: FactView): string[] {
    const cluster = clusterFromFacts(view.snapshot(), "n1", undefined);
    const self = cluster?.nodes[0];
    if (cluster === undefined || self === undefined) throw new Error("n1 has an assignment");
    const underlay = { dev: "eth0", linkMtu: 1500, pathMtu: undefined };
    return [...computeDesiredState({ cluster, self, underlay, ipv6: true }).routes.values()]
      .filter(({ table, unreachable }) => table === undefined && !unreachable)
      .map(
        ({ dst, gateway }) => `${formatPrefix(dst)} ${gateway === undefined ? "link" : `n${gateway.value & 0xffn}`}`,
      );
  }

  it("avoids the block that has a static address, and reserves the whole range on the host", () => {
    expect(listRoutes(createView([ADDRESS]))).to.deep.equal([
      "172.20.0.0/24 link",
      "172.20.0.128/26 n2",
      "172.20.0.192/26 n3",
    ]);
  });

  it("does not route a static address to the owner of its block", () => {
    const routes = listRoutes(createView([ADDRESS, "172.20.0.200"])).filter((route) => route.endsWith("n3"));
    expect(routes.map((route) => route.slice("172.20.0".length, -3))).to.deep.equal([
      ".0/31",
      ".3/32",
      ".4/30",
      ".8/29",
      ".16/28",
      ".32/27",
    ]);
  });

  it("routes a static address to a local holder, then to a reachable one, and then to the lowest node ID", () => {
    const findRoute = (view: FactView) => listRoutes(view).find((route) => route.startsWith(`${ADDRESS}/32`));
    expect(findRoute(createView([ADDRESS], ["n2", "n1"]))).to.equal(undefined);
    const view = createView([ADDRESS], ["n3", "n2"]);
    expect(findRoute(view)).to.equal(`${ADDRESS}/32 n2`);
    view.apply([{ type: "owner", owner: "n2", liveness: "unreachable" }]);
    expect(findRoute(view)).to.equal(`${ADDRESS}/32 n3`);
    view.apply([{ type: "owner", owner: "n3", liveness: "unreachable" }]);
    expect(findRoute(view)).to.equal(`${ADDRESS}/32 n2`);
  });
});
