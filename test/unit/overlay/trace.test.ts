import { expect } from "chai";
import { parseIp } from "../../../lib/address.ts";
import { type KernelState, planOverlay } from "../../../overlay/plan.ts";
import { computeDesiredState } from "../../../overlay/table.ts";
import { type Trace, traceAddress } from "../../../overlay/trace.ts";
import { settled } from "../../bench/overlay.ts";
import { parseDcosNodes } from "../../support/cluster/dcos-nodes.ts";

const NODES = [
  { name: "n1", address: "10.0.0.1" },
  { name: "n2", address: "10.0.0.2" },
];

function trace(address: string, changes: Partial<KernelState> = {}, ipv6 = true): Trace {
  const cluster = parseDcosNodes(JSON.stringify({ nodes: NODES }));
  const self = cluster.nodes[0];
  if (self === undefined) throw new Error("the file has nodes");
  const underlay = { dev: "eth0", linkMtu: 1500, pathMtu: undefined };
  const desired = computeDesiredState({ cluster, self, underlay, ipv6 });
  const plan = planOverlay(desired, { ...settled(desired), ...changes });
  return traceAddress(parseIp(address), { cluster, self, desired, plan });
}

const TUNNEL = [
  "vxlan vtep1024",
  "neighbor 44.128.0.2 lladdr 70:b3:d5:80:00:02 dev vtep1024",
  "fdb 70:b3:d5:80:00:02 dev vtep1024 dst 10.0.0.2",
];

describe("the trace of an address", () => {
  it("follows a remote container address to the underlay", () => {
    const { about, steps, missing } = trace("9.0.1.5");
    expect(about).to.equal("9.0.1.5 is in overlay dcos on node n2");
    expect(steps.map(({ object }) => object)).to.deep.equal([
      "route 9.0.1.0/24 via 44.128.0.2 dev vtep1024",
      ...TUNNEL,
    ]);
    expect(steps.every(({ present }) => present)).to.equal(true);
    expect(missing).to.equal(undefined);
  });

  it("shows the peer's address in this node's family as the tunnel destination", () => {
    const parsed = parseDcosNodes(JSON.stringify({ nodes: NODES }));
    const [first, second] = parsed.nodes;
    if (first === undefined || second === undefined) throw new Error("the file has nodes");
    const self = { ...first, address: parseIp("fd00::1") };
    const cluster = { ...parsed, nodes: [self, { ...second, address6: parseIp("fd00::2") }] };
    const underlay = { dev: "eth0", linkMtu: 1500, pathMtu: undefined };
    const desired = computeDesiredState({ cluster, self, underlay, ipv6: true });
    const plan = planOverlay(desired, settled(desired));
    const { steps } = traceAddress(parseIp("9.0.1.5"), { cluster, self, desired, plan });
    expect(steps.at(-1)?.object).to.equal("fdb 70:b3:d5:80:00:02 dev vtep1024 dst fd00::2");
  });

  it("supports IPv6", () => {
    expect(trace("fd01:b:0:0:1::5").steps.map(({ object }) => object)).to.deep.equal([
      "route fd01:b:0:0:1::/80 via fd01:a::2 dev vtep1024",
      "vxlan vtep1024",
      "neighbor fd01:a::2 lladdr 70:b3:d5:80:00:02 dev vtep1024",
      "fdb 70:b3:d5:80:00:02 dev vtep1024 dst 10.0.0.2",
    ]);
  });

  it("names the first object that is missing, for each kind", () => {
    expect(trace("9.0.1.5", { fdb: [] }).missing).to.equal(TUNNEL[2]);
    expect(trace("9.0.1.5", { fdb: [], neighbors: [] }).missing).to.equal(TUNNEL[1]);
    expect(trace("9.0.1.5", { routes: [] }).missing).to.equal("route 9.0.1.0/24 via 44.128.0.2 dev vtep1024");
    expect(trace("9.0.0.5", { addresses: [] }).missing).to.equal("address 9.0.0.1/25 dev m-dcos");
    expect(trace("9.0.0.5", { links: [] }).missing).to.equal("bridge m-dcos");
    expect(trace("10.0.0.2", { rules: [] }).missing).to.equal("rule from 9.0.0.0/8 lookup 42");
  });

  it("reports objects of an unsupported family as missing", () => {
    expect(trace("fd01:b:0:0:1::5", {}, false).missing).to.equal("route fd01:b:0:0:1::/80 via fd01:a::2 dev vtep1024");
  });

  it("follows a peer's underlay address through the rule and table 42", () => {
    const { about, steps } = trace("10.0.0.2");
    expect(about).to.equal("10.0.0.2 is the underlay address of node n2");
    expect(steps.map(({ object }) => object)).to.deep.equal([
      "rule from 9.0.0.0/8 lookup 42",
      "route 10.0.0.2 via 44.128.0.2 dev vtep1024 table 42",
      ...TUNNEL,
    ]);
  });

  it("follows a tunnel endpoint address", () => {
    const { about, steps } = trace("44.128.0.2");
    expect(about).to.equal("44.128.0.2 is the tunnel endpoint of node n2");
    expect(steps.map(({ object }) => object)).to.deep.equal(TUNNEL);
  });

  it("identifies local addresses, both subnet halves and unknown addresses", () => {
    expect(trace("9.0.0.5").steps.map(({ object }) => object)).to.deep.equal([
      "bridge m-dcos",
      "address 9.0.0.1/25 dev m-dcos",
    ]);
    expect(trace("9.0.0.200")).to.deep.include({
      about: "9.0.0.200 is in overlay dcos on this node, in Docker's half",
      steps: [],
    });
    expect(trace("44.128.0.1").about).to.equal("44.128.0.1 is the tunnel endpoint of this node");
    expect(trace("10.0.0.1").about).to.equal("10.0.0.1 is the underlay address of this node");
    expect(trace("9.200.0.1").about).to.equal("9.200.0.1 is in overlay dcos, in no node's subnet");
    expect(trace("8.8.8.8").about).to.include("belongs to no overlay");
  });
});
