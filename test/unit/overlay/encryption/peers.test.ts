import { expect } from "chai";
import type { NatPath } from "../../../../cluster/networks/applied.ts";
import type { Cluster, ClusterNode } from "../../../../cluster/networks/cluster.ts";
import type { WireguardPeer, WireguardState } from "../../../../kernel/links/wireguard.ts";
import { formatPrefix, parseIp, parsePrefix } from "../../../../lib/address.ts";
import { computePeers, type DesiredPeer, planDevice, recoverKeys } from "../../../../overlay/encryption/peers.ts";
import { parseDcosNodes } from "../../../support/cluster/dcos-nodes.ts";

const PORT = 64_001;
const PRIVATE_KEY = `00${"11".repeat(30)}40`;
const NODES = [1, 2, 3].map((number) => ({
  name: `n${number}`,
  address: `10.0.0.${number}`,
  address6: `fd00::${number}`,
}));
const CLUSTER = parseDcosNodes(JSON.stringify({ nodes: NODES }));
const KEYS = { n1: "k1", n2: "k2", n3: "k3" };

function listPeers(keys: Record<string, string> = KEYS, cluster: Cluster = CLUSTER): DesiredPeer[] {
  return computePeers(cluster, cluster.nodes[0] as ClusterNode, new Map(Object.entries(keys)), PORT);
}

/** Returns a device that is in sync, except for the changes to the peer n2. */
function observe(changes: Partial<WireguardPeer> = {}): WireguardState {
  const peers = listPeers().map(({ publicKey, endpoint, allowedIps }) => ({
    ...{ publicKey, endpoint, allowedIps, keepalive: 0, hasPresharedKey: false, lastHandshake: undefined },
    ...(publicKey === "k2" && changes),
  }));
  return { privateKey: PRIVATE_KEY, port: PORT, peers };
}

function plan(
  state: WireguardState,
  { peers = listPeers(), removing = true, resets = false, privateKey = PRIVATE_KEY } = {},
) {
  return planDevice({ privateKey, port: PORT, peers }, state, { removing, resetsEndpoint: () => resets });
}

describe("the peers of the WireGuard device", () => {
  const [n2] = listPeers() as [DesiredPeer];

  it("may use their subnets and their tunnel, underlay and static addresses", () => {
    const [peer] = listPeers(KEYS, { ...CLUSTER, staticNodes: new Map([["172.20.0.2", "n2"]]) });
    expect(peer?.allowedIps.map(formatPrefix)).to.have.members([
      ...["44.128.0.2/32", "10.0.0.2/32", "9.0.1.0/24", "172.20.0.2/32"],
      ...["fd01:a::2/128", "fd00::2/128", "fd01:b:0:0:1::/80"],
    ]);
  });

  it("exclude nodes without a key and nodes that share a key", () => {
    expect(listPeers({ n1: "k1", n3: "k3" }).map(({ publicKey }) => publicKey)).to.deep.equal(["k3"]);
    expect(listPeers({ ...KEYS, n3: "k2" })).to.deep.equal([]);
  });

  it("do not compete for an underlay address", () => {
    const nodes = CLUSTER.nodes.map((node) => (node.name === "n3" ? { ...node, address: parseIp("10.0.0.2") } : node));
    const holders = listPeers(KEYS, { ...CLUSTER, nodes }).filter(({ allowedIps }) =>
      allowedIps.map(formatPrefix).includes("10.0.0.2/32"),
    );
    expect(holders.map(({ publicKey }) => publicKey)).to.deep.equal(["k3"]);
  });

  it("need no change on a device that fits, even if the device has clamped the key", () => {
    expect(plan(observe(), { privateKey: `07${"11".repeat(30)}80` })).to.equal(undefined);
    expect(recoverKeys(CLUSTER, observe())).to.deep.equal(new Map(Object.entries({ n2: "k2", n3: "k3" })));
  });

  it("keep a learned endpoint until it must be reset", () => {
    const state = observe({ endpoint: { ip: parseIp("192.0.2.9"), port: 7 } });
    expect(plan(state)).to.equal(undefined);
    expect(plan(state, { resets: true })?.peers).to.deep.equal([{ publicKey: "k2", endpoint: n2.endpoint }]);
  });

  it("get missing prefixes without an interruption, and lose foreign prefixes", () => {
    const [first, ...others] = n2.allowedIps;
    expect(plan(observe({ allowedIps: others }))?.peers).to.deep.equal([{ publicKey: "k2", allowedIps: [first] }]);
    const widened = observe({ allowedIps: [...n2.allowedIps, parsePrefix("0.0.0.0/0")] });
    expect(plan(widened)?.peers).to.deep.equal([
      { publicKey: "k2", replaceAllowedIps: true, allowedIps: n2.allowedIps },
    ]);
  });

  it("are greeted once under a new key before the old key is removed, even with an incomplete view", () => {
    expect(plan(observe(), { peers: listPeers({ n2: "new" }), removing: false })?.peers).to.deep.equal([
      { publicKey: "new", endpoint: n2.endpoint, allowedIps: n2.allowedIps, keepalive: 25 },
      { publicKey: "k2", remove: true },
      { publicKey: "new", keepalive: 0 },
    ]);
  });

  it("are all greeted after the own key has changed", () => {
    const change = plan(observe(), { privateKey: "22".repeat(32) });
    expect(change?.privateKey).to.equal("22".repeat(32));
    expect(change?.peers.map(({ publicKey, keepalive }) => `${publicKey} ${keepalive}`)).to.deep.equal([
      "k2 25",
      "k3 25",
      "k2 0",
      "k3 0",
    ]);
  });
});

describe("the peers of the WireGuard device with NAT", () => {
  const learned = { ip: parseIp("203.0.113.7"), port: 40_000 };
  const listNatPeers = (isMasqueraded: boolean, path?: NatPath) =>
    computePeers(CLUSTER, CLUSTER.nodes[0] as ClusterNode, new Map(Object.entries(KEYS)), PORT, {
      isMasqueraded,
      paths: new Map(path && [["n2", path]]),
    });

  it("keep the endpoint that a masqueraded peer has opened, even if the tunnel is broken", () => {
    const peers = listNatPeers(false, { kind: "masqueraded", address: "203.0.113.7" });
    expect(plan(observe({ endpoint: learned }), { peers, resets: true })).to.equal(undefined);
  });

  it("return to a peer's public address if the tunnel is broken", () => {
    const peers = listNatPeers(false, { kind: "public", address: "203.0.113.9" });
    expect(plan(observe({ endpoint: learned }), { peers, resets: true })?.peers).to.deep.equal([
      { publicKey: "k2", endpoint: { ip: parseIp("203.0.113.9"), port: PORT } },
    ]);
  });

  it("get keepalives from a masqueraded node, except for a separated peer", () => {
    const peers = listNatPeers(true, { kind: "separated", address: "10.0.0.2" });
    expect(plan(observe(), { peers })?.peers).to.deep.equal([{ publicKey: "k3", keepalive: 10 }]);
    expect(plan({ ...observe(), peers: [] }, { peers })?.peers.slice(2)).to.deep.equal([
      { publicKey: "k2", keepalive: 0 },
      { publicKey: "k3", keepalive: 10 },
    ]);
  });
});
