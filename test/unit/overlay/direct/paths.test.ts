import { expect } from "chai";
import type { Cluster, ClusterNode } from "../../../../cluster/networks/cluster.ts";
import { formatIp, parseIp, parsePrefix } from "../../../../lib/address.ts";
import type { UplinkObstacle } from "../../../../overlay/direct/obstacles.ts";
import { MAX_PATHS, type PathInput, selectPaths } from "../../../../overlay/direct/paths.ts";
import { nameRange, selectRanges } from "../../../../overlay/direct/ranges.ts";
import { formatDirectReport, summarizePeers } from "../../../../overlay/direct/report.ts";
import { parseDcosNodes } from "../../../support/cluster/dcos-nodes.ts";

const DUAL_STACK = { name: "dcos", subnet: "9.0.0.0/8", prefix: 24, subnet6: "fd01:b::/64", prefix6: 80 };
const LINK_LOCAL = parseIp("fe80::2");

function buildCluster(count: number, overlays: readonly object[] = [DUAL_STACK]): Cluster {
  const nodes = Array.from({ length: count }, (_, index) => ({
    name: `n${index}`,
    address: `192.168.${index >> 7}.${(index & 127) + 1}`,
  }));
  return parseDcosNodes(JSON.stringify({ overlays, nodes }));
}

function nodeOf({ nodes }: Cluster, name: string): ClusterNode {
  const node = nodes.find((each) => each.name === name);
  if (node === undefined) throw new Error(`no node ${name}`);
  return node;
}

function select(cluster: Cluster, name: string, changes: Partial<PathInput> = {}) {
  const self = nodeOf(cluster, name);
  return selectPaths({
    nodes: cluster.nodes,
    self: name,
    ranges: selectRanges(cluster.overlays, self).ranges,
    uplink: { dev: "eth0", addresses: [{ ip: self.address, length: 16 }, parsePrefix("fe80::1/64")] },
    obstacles: [],
    announcementOf: (node) => ({ nextHops: [nodeOf(cluster, node).address, LINK_LOCAL], obstacles: [] }),
    ...changes,
  });
}

describe("the ranges of direct routing", () => {
  it("are probed from addresses that neither IPAM nor the canary uses", () => {
    const cluster = buildCluster(2);
    const { ranges } = selectRanges(cluster.overlays, nodeOf(cluster, "n1"));
    expect(ranges.map(({ probe }) => formatIp(probe))).to.deep.equal(["9.0.1.128", "fd01:b::1:7fff:ffff:fffe"]);
  });

  it("exclude restricted networks, small IPv6 subnets and ranges beyond the limit", () => {
    const open = Array.from({ length: 8 }, (_, n) => ({ name: `b${n}`, subnet: `10.${n}.0.0/16`, prefix: 24 }));
    const cluster = buildCluster(1, [
      { name: "closed", subnet: "10.100.0.0/16", prefix: 24, closed: true },
      { name: "isolated", subnet: "10.101.0.0/16", prefix: 24, isolated: true },
      { name: "a", subnet6: "fd05::/100", prefix6: 112 },
      ...open,
      DUAL_STACK,
    ]);
    const { ranges, excluded } = selectRanges(cluster.overlays, nodeOf(cluster, "n0"));
    expect(ranges.map(({ network }) => network)).to.deep.equal(["dcos", "dcos", "b0", "b1", "b2", "b3", "b4"]);
    expect(excluded.map(({ name }) => name).join()).to.equal("closed,isolated,a (IPv6),b5 (IPv4),b6 (IPv4),b7 (IPv4)");
  });
});

describe("the paths of direct routing", () => {
  it("lead only to peers on the segment that announce a next hop on it", () => {
    const announced = new Map([
      ["n2", [parseIp("192.168.0.3")]],
      ["n3", [parseIp("172.16.0.1"), LINK_LOCAL]],
      ["n128", [parseIp("192.168.1.1"), LINK_LOCAL]],
    ]);
    const { paths, excluded } = select(buildCluster(129), "n0", {
      uplink: { dev: "eth0", addresses: ["192.168.0.1/24", "fe80::1/64"].map(parsePrefix) },
      announcementOf: (node) => {
        const nextHops = announced.get(node);
        return nextHops && { nextHops, obstacles: ["from-a-later-release", "constructor"] };
      },
    });
    expect(paths.map(({ node, range }) => `${node} ${nameRange(range)}`)).to.deep.equal([
      "n2 dcos (IPv4)",
      "n3 dcos (IPv6)",
    ]);
    const reasonOf = (name: string) => excluded.find(({ node }) => node === name)?.reason;
    expect(reasonOf("n1")).to.include("off there");
    expect(reasonOf("n2")).to.include("not possible there");
    expect(reasonOf("n3")).to.equal("the next hop is not in a subnet of eth0");
    expect(reasonOf("n128")).to.equal("not in a subnet of eth0");
  });

  for (const [obstacle, family, cause] of [
    ["strict-rp-filter", 4, "has strict reverse path filtering (rp_filter=1)"],
    ["no-ipv4-address", 4, "has no IPv4 address"],
    ["no-link-local-address", 6, "has no IPv6 link-local address"],
  ] as const) {
    it(`exclude the same range on both ends, with the cause, if one uplink ${cause}`, () => {
      const cluster = buildCluster(2);
      const obstacles: UplinkObstacle[] = [obstacle];
      const nextHops = [family === 4 ? LINK_LOCAL : nodeOf(cluster, "n0").address];
      const own = select(cluster, "n0", { obstacles });
      const peer = select(cluster, "n1", { announcementOf: () => ({ nextHops, obstacles }) });
      for (const { paths, excluded } of [own, peer]) {
        expect(paths.map(({ probe }) => probe.family)).to.deep.equal([family === 4 ? 6 : 4]);
        expect(excluded.map(({ range }) => range?.probe.family)).to.deep.equal([family]);
      }
      expect(own.excluded[0]?.reason).to.include(`eth0 on this node ${cause}`);
      expect(peer.excluded[0]?.reason).to.include(`the uplink there ${cause}`);
    });
  }

  it("name the obstacle if it excludes the only range", () => {
    const cluster = buildCluster(2, [{ name: "dcos", subnet: "9.0.0.0/8", prefix: 24 }]);
    const { paths, excluded } = select(cluster, "n0", { obstacles: ["strict-rp-filter"] });
    expect(paths).to.deep.equal([]);
    expect(excluded.map(({ reason }) => reason).join()).to.equal(
      "eth0 on this node has strict reverse path filtering (rp_filter=1)",
    );
  });

  it("lead to the same peers with an obstacle as without", () => {
    const cluster = buildCluster(300);
    const listPeers = (obstacles: UplinkObstacle[]) =>
      new Set(select(cluster, "n0", { obstacles }).paths.map(({ node }) => node));
    expect(listPeers(["strict-rp-filter"])).to.deep.equal(listPeers([]));
  });

  it("are limited among 1,000 peers, and both ends select each other", () => {
    const cluster = buildCluster(1001);
    const { paths, excluded } = select(cluster, "n0");
    expect([paths.length, excluded.length]).to.deep.equal([MAX_PATHS, 1000 - MAX_PATHS / 2]);
    const near = [...new Set(paths.map(({ node }) => node))];
    const selectsFirst = (name = "") => select(cluster, name).paths.some(({ node }) => node === "n0");
    expect([0, 127, 128, 255].map((index) => selectsFirst(near[index]))).to.deep.equal([true, true, true, true]);
    expect([0, -1].map((index) => selectsFirst(excluded.at(index)?.node))).to.deep.equal([false, false]);
  });
});

describe("the report of direct routing", () => {
  it("groups the peers by reason, and names the ranges only if they differ", () => {
    const entries = [
      { node: "a", range: "dcos (IPv4)", reason: undefined },
      { node: "a", range: "dcos (IPv6)", reason: undefined },
      { node: "b", range: "dcos (IPv4)", reason: undefined },
      { node: "b", range: "dcos (IPv6)", reason: "lost" },
      ...Array.from({ length: 300 }, (_, n) => ({ node: `c${100 + n}`, range: undefined, reason: "off" })),
    ];
    const summary = summarizePeers(entries, (node) => node.toUpperCase());
    const report = { ...summary, networks: [{ names: ["shop"], reason: "closed" }], fallbacks: 0 };
    expect(formatDirectReport(report)).to.deep.equal([
      "direct routing  1 of 302 peers, and 1 in part",
      "  direct        A",
      "  direct        B for dcos (IPv4)",
      "  tunnel        B for dcos (IPv6): lost",
      "  tunnel        C100, C101, C102, C103, C104, C105, C106, C107, C108, C109 and 290 more: off",
      "  tunnel        network shop: closed",
    ]);
  });
});
