import { expect } from "chai";
import { type ContainerCount, findObstacles, reconfigure } from "../../../../cluster/allocation/reconfigure.ts";
import { register } from "../../../../cluster/allocation/register.ts";
import { buildRegistry, createDraft, type Draft } from "../../../../cluster/allocation/registry.ts";
import { formatPrefix } from "../../../../lib/address.ts";
import { network, node, refusalOf } from "./fixture.ts";

const A = { name: "a", subnet: "9.0.0.0/16", prefix: 24 };
const B = { name: "b", subnet: "10.64.0.0/16", prefix: 24, subnet6: "fd01:b::/64", prefix6: 80 };
const idle: ContainerCount = () => 0;

/** Three nodes in a cluster with these overlays. */
function cluster(...overlays: object[]): Draft {
  const draft = createDraft(buildRegistry(network({ overlays }), []));
  for (const id of ["n1", "n2", "n3"]) register(draft, node(id, `172.16.0.${id.slice(1)}`), () => undefined);
  draft.changes.length = 0;
  return draft;
}

function held(draft: Draft, id: string): Record<string, (string | undefined)[]> {
  const entries = [...(draft.records.get(id)?.subnets ?? [])].map(([name, { v4, v6 }]) => [
    name,
    [v4, v6].map((subnet) => subnet && formatPrefix(subnet)),
  ]);
  return Object.fromEntries(entries);
}

function again(draft: Draft): void {
  for (const id of ["n1", "n2", "n3"]) register(draft, node(id, `172.16.0.${id.slice(1)}`), () => undefined);
}

describe("changing the configuration of a live cluster", () => {
  it("adds an overlay, which nodes get when they register again", () => {
    const draft = cluster(A);
    reconfigure(draft, network({ overlays: [A, B] }), idle);
    expect(held(draft, "n2")).to.deep.equal({ a: ["9.0.1.0/24", undefined] });
    again(draft);
    expect(held(draft, "n2")).to.deep.equal({ a: ["9.0.1.0/24", undefined], b: ["10.64.1.0/24", "fd01:b:0:0:1::/80"] });
  });

  it("adds a family to an overlay", () => {
    const draft = cluster({ ...B, subnet6: undefined, prefix6: undefined });
    reconfigure(draft, network({ overlays: [B] }), () => 7);
    again(draft);
    expect(held(draft, "n3")).to.deep.equal({ b: ["10.64.2.0/24", "fd01:b:0:0:2::/80"] });
  });

  it("disables an overlay in use, keeping its subnets but allocating no more", () => {
    const draft = cluster(A);
    reconfigure(draft, network({ overlays: [{ ...A, enabled: false }] }), () => 7);
    register(draft, node("n4", "172.16.0.4"), () => undefined);
    expect(held(draft, "n1")).to.deep.equal({ a: ["9.0.0.0/24", undefined] });
    expect(held(draft, "n4")).to.deep.equal({});
  });

  it("widens an overlay on both sides while containers run in it", () => {
    const draft = cluster({ ...A, subnet: "9.1.0.0/16" });
    reconfigure(draft, network({ overlays: [{ ...A, subnet: "9.0.0.0/8" }] }), () => 7);
    register(draft, node("n4", "172.16.0.4"), () => undefined);
    expect(held(draft, "n1")).to.deep.equal({ a: ["9.1.0.0/24", undefined] });
    expect(held(draft, "n4")).to.deep.equal({ a: ["9.0.0.0/24", undefined] });
  });

  it("narrows an overlay only if its allocations fit", () => {
    const draft = cluster(A);
    reconfigure(draft, network({ overlays: [{ ...A, subnet: "9.0.0.0/22" }] }), () => 7);
    const refusal = refusalOf(() => reconfigure(draft, network({ overlays: [{ ...A, subnet: "9.0.0.0/23" }] }), idle));
    expect(refusal.code).to.equal("conflict");
    expect(refusal.message).to.match(
      /overlay a subnet: allocated subnets are not \/24 blocks of 9.0.0.0\/23 .*\(nodes n3\)/,
    );
  });

  it("widens the endpoint range and rejects one that excludes existing endpoints", () => {
    const draft = cluster(A);
    reconfigure(draft, network({ vtep_subnet: "44.128.0.0/16", overlays: [A] }), idle);
    const other = network({ vtep_subnet: "44.129.0.0/16", overlays: [A] });
    expect(findObstacles(draft, other, idle)).to.deep.include({
      key: "vtep_subnet",
      reason: "tunnel endpoints lie outside 44.129.0.0/16",
      remedy: "choose a range that includes the current range",
      nodes: ["n1", "n2", "n3"],
    });
  });

  it("refuses to remove an overlay that is enabled", () => {
    const refusal = refusalOf(() => reconfigure(cluster(A, B), network({ overlays: [B] }), idle));
    expect(refusal.message).to.match(
      /overlay a subnet: the overlay is enabled, and 3 nodes have .*\(nodes n1, n2, n3\): first set/,
    );
  });

  it("refuses to remove an overlay in which containers run, or may run, and names the nodes", () => {
    const draft = cluster({ ...A, enabled: true }, B);
    reconfigure(draft, network({ overlays: [{ ...A, enabled: false }, B] }), idle);
    const counts: ContainerCount = (id) => (id === "n1" ? 2 : id === "n2" ? undefined : 0);
    const before = held(draft, "n3");
    const changes = draft.changes.length;
    const refusal = refusalOf(() => reconfigure(draft, network({ overlays: [B] }), counts));
    expect(refusal.message).to.match(/containers still run in the overlay \(nodes n1\): move or stop the containers/);
    expect(refusal.message).to.match(/container count is unknown \(nodes n2\): wait/);
    expect(held(draft, "n3")).to.deep.equal(before);
    expect(draft.changes).to.have.length(changes);
    expect(draft.network.overlays).to.have.length(2);
  });

  it("removes a disabled, empty overlay and frees its range", () => {
    const draft = cluster(A, B);
    reconfigure(draft, network({ overlays: [{ ...A, enabled: false }, B] }), idle);
    reconfigure(draft, network({ overlays: [B] }), idle);
    expect(held(draft, "n1")).to.deep.equal({ b: ["10.64.0.0/24", "fd01:b::/80"] });
    reconfigure(draft, network({ overlays: [{ name: "c", subnet: "9.0.0.0/8", prefix: 20 }, B] }), idle);
    again(draft);
    expect(held(draft, "n2")).to.deep.include({ c: ["9.0.16.0/20", undefined] });
  });

  it("stores records before the configuration so that partial commits are consistent", () => {
    const draft = cluster(A, B);
    reconfigure(draft, network({ overlays: [{ ...A, enabled: false }, B] }), idle);
    draft.changes.length = 0;
    reconfigure(draft, network({ overlays: [B] }), idle);
    expect(draft.changes.map((change) => change.do)).to.deep.equal(["put", "put", "put", "network"]);
  });

  it("refuses another prefix for an overlay that is in use", () => {
    const refusal = refusalOf(() => reconfigure(cluster(A), network({ overlays: [{ ...A, prefix: 25 }] }), idle));
    expect(refusal.message).to.match(
      /not \/25 blocks of \S+ \(nodes n1, n2, n3\): .*replace this overlay with a new overlay/,
    );
  });

  it("rejects a range that contains node addresses", () => {
    const next = network({ overlays: [A, { name: "b", subnet: "172.16.0.0/12", prefix: 24 }] });
    expect(refusalOf(() => reconfigure(cluster(A), next, idle)).message).to.match(
      /nodes' own addresses, such as 172.16.0.1, lie inside overlay b \(nodes n1, n2, n3\)/,
    );
  });

  it("releases IPv6 endpoints with the last IPv6 overlay", () => {
    const draft = cluster(A);
    reconfigure(draft, network({ overlays: [A], vtep_subnet6: undefined }), idle);
    expect(draft.records.get("n1")?.vtep.ip6).to.equal(undefined);
  });

  it("keeps the MAC addresses of known nodes when the OUI changes", () => {
    const draft = cluster(A);
    reconfigure(draft, network({ overlays: [A], vtep_mac_oui: "02:00:00:00:00:00" }), idle);
    register(draft, node("n4", "172.16.0.4"), () => undefined);
    expect(draft.records.get("n1")?.vtep.mac).to.equal("70:b3:d5:80:00:01");
    expect(draft.records.get("n4")?.vtep.mac).to.equal("02:00:00:80:00:04");
  });

  it("names at most twenty nodes and counts the rest", () => {
    const draft = createDraft(buildRegistry(network({ overlays: [A] }), []));
    for (let index = 1; index <= 50; index++) register(draft, node(`n${index}`, `172.16.0.${index}`), () => undefined);
    const refusal = refusalOf(() => reconfigure(draft, network({ overlays: [B] }), idle));
    expect(refusal.message).to.match(/ and 30 more\)/);
  });
});
