import { expect } from "chai";
import type { Cluster } from "../../../../cluster/networks/cluster.ts";
import { OwnSubnets } from "../../../../cluster/networks/own-subnets.ts";
import { parseIp, parsePrefix } from "../../../../lib/address.ts";

/** Node `n<i>` has the subnet `10.<k>.<i>.0/24` in overlay number `k`. */
function clusterOf(nodeCount: number, ...names: readonly string[]): Cluster {
  const overlays = names.map((name, k) => ({
    name,
    v4: { subnet: parsePrefix(`10.${k}.0.0/16`), nodeLength: 24 },
    v6: undefined,
    isolated: false,
    enabled: true,
    ...(k > 0 && { closed: true }),
  }));
  const nodes = Array.from({ length: nodeCount }, (_, i) => ({
    name: `n${i}`,
    address: parseIp(`192.0.2.${i + 1}`),
    address6: undefined,
    vtep: { ip: parsePrefix(`44.128.0.${i + 1}/20`), ip6: undefined, mac: `70:b3:d5:80:00:0${i}` },
    subnets: new Map(names.map((name, k) => [name, { v4: parsePrefix(`10.${k}.${i}.0/24`), v6: undefined }])),
    pathMtu: undefined,
  }));
  return { vni: 1024, port: 64_000, overlayMtu: undefined, vtepMtu: undefined, overlays, nodes };
}

describe("a node's own subnets", () => {
  it("identify only the addresses that other nodes route to it", () => {
    const subnets = new OwnSubnets();
    subnets.update(clusterOf(2, "dcos", "shop"), "n1");
    expect(["10.0.1.5", "10.1.1.5", "10.0.0.5", "fd01::5"].map((address) => subnets.find(address))).to.deep.equal([
      { name: "dcos", closed: false },
      { name: "shop", closed: true },
      undefined,
      undefined,
    ]);
  });

  it("notify subscribers of a new network, but not of a new node", () => {
    const subnets = new OwnSubnets();
    subnets.update(clusterOf(2, "dcos"), "n1");
    let calls = 0;
    subnets.subscribe(() => calls++);
    subnets.update(clusterOf(3, "dcos"), "n1");
    expect(calls).to.equal(0);
    subnets.update(clusterOf(3, "dcos", "shop"), "n1");
    expect(calls).to.equal(1);
  });
});
