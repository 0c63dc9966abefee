import { expect } from "chai";
import type { Route } from "../../../kernel/kernel.ts";
import { parsePrefix } from "../../../lib/address.ts";
import { findUnderlay } from "../../../overlay/underlay.ts";
import { openFake } from "../../fake-kernel/kernel.ts";
import { parseDcosNodes } from "../../support/cluster/dcos-nodes.ts";

function cluster(pathMtus: readonly (number | undefined)[] = []) {
  const nodes = ["10.0.0.1", "10.0.1.2", "10.0.2.3"].map((address, index) => ({
    name: `n${index + 1}`,
    address,
    path_mtu: pathMtus[index],
  }));
  const [self, ...peers] = parseDcosNodes(JSON.stringify({ nodes })).nodes;
  if (self === undefined) throw new Error("the file has nodes");
  return { self, peers };
}

/** A host with 10.0.0.1 on a link of MTU 9000, and these routes. */
function host(...routes: Route[]) {
  const kernel = openFake();
  kernel.apply([
    { do: "link.add", link: { kind: "dummy", name: "eth0", mtu: 9000, up: true } },
    { do: "address.add", address: { dev: "eth0", address: parsePrefix("10.0.0.1/24") } },
    ...routes.map((route) => ({ do: "route.add", route }) as const),
  ]);
  return { links: kernel.links(), addresses: kernel.addresses(), routes: kernel.routes() };
}

const via = (dst: string, mtu?: number): Route => ({
  dst: parsePrefix(dst),
  dev: "eth0",
  ...(mtu === undefined ? {} : { mtu }),
});

describe("the underlay", () => {
  it("is the link with the node's own address", () => {
    const { self, peers } = cluster();
    expect(findUnderlay(self, peers, host())).to.deep.equal({ dev: "eth0", linkMtu: 9000, pathMtu: undefined });
  });

  it("is unknown when no link has the address", () => {
    const { self, peers } = cluster();
    const unknown = findUnderlay(self, peers, { links: [], addresses: [], routes: [] });
    expect(unknown).to.deep.equal({ dev: undefined, linkMtu: undefined, pathMtu: undefined });
  });

  it("uses the MTU of a route to a peer", () => {
    const { self, peers } = cluster();
    const { pathMtu } = findUnderlay(self, peers, host(via("0.0.0.0/0", 1400), via("10.0.2.0/24", 1300)));
    expect(pathMtu).to.equal(1300);
  });

  it("ignores routes that are not the longest match for any peer", () => {
    const { self, peers } = cluster();
    const routes = [via("192.168.0.0/16", 1000), via("0.0.0.0/0", 1100), via("10.0.1.0/24"), via("10.0.2.0/24", 1200)];
    expect(findUnderlay(self, peers, host(...routes)).pathMtu).to.equal(1200);
  });

  it("uses path_mtu from the nodes file", () => {
    const { self, peers } = cluster([undefined, 1500, 1350]);
    expect(findUnderlay(self, peers, host()).pathMtu).to.equal(1350);
  });
});
