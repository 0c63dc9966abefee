import { expect } from "chai";
import type { Operation } from "../../../../kernel/kernel.ts";
import { formatIp, parseIp } from "../../../../lib/address.ts";
import { createPort, listStalePorts, listWantedPorts, planPeers } from "../../../../overlay/multicast/ports.ts";
import { isOwnLink } from "../../../../overlay/plan.ts";
import { openFake } from "../../../fake-kernel/kernel.ts";

const dev = "dcos-mc-800001";
const SHOP = { name: "shop", bridge: "d-shop", port: dev, vni: 0x800001, subnets: [], broadcast: undefined, peers: [] };

function openHost() {
  const kernel = openFake();
  kernel.apply([{ do: "link.add", link: { kind: "bridge", name: "d-shop", up: true } }]);
  const listWanted = (udpPort = 64_000) =>
    listWantedPorts([SHOP, { ...SHOP, name: "blog", bridge: "d-blog" }], kernel.links(), udpPort);
  for (const port of listWanted()) createPort(kernel, port);
  const listStale = (udpPort?: number) => listStalePorts(listWanted(udpPort), kernel.links()).map(({ name }) => name);
  return { kernel, listStale };
}

describe("a multicast port", () => {
  it("joins an existing bridge, and is not the overlay's to remove", () => {
    const { kernel, listStale } = openHost();
    expect(kernel.link(dev)).to.include({ up: true, master: kernel.link("d-shop")?.index });
    expect(kernel.links().filter(isOwnLink)).to.deep.equal([]);
    expect([listStale(), listStale(4789)]).to.deep.equal([[], [dev]]);
  });

  it("is stale after a change of itself or its bridge", () => {
    const changes: Operation[] = [
      { do: "link.set", dev, set: { up: false } },
      { do: "link.set", dev, set: { master: null } },
      { do: "link.set", dev: "d-shop", set: { mtu: 1400 } },
      { do: "link.delete", dev: "d-shop" },
    ];
    for (const change of changes) {
      const { kernel, listStale } = openHost();
      kernel.apply([change]);
      expect(listStale(), JSON.stringify(change)).to.deep.equal([dev]);
    }
  });

  it("follows the peers with the fewest changes", () => {
    const { kernel } = openHost();
    const plan = (...peers: string[]) => planPeers(kernel, { ...SHOP, peers: peers.map(parseIp) });
    kernel.apply(plan("44.128.0.2", "44.128.0.3"));
    expect(plan("44.128.0.3", "44.128.0.2")).to.deep.equal([]);
    const change = plan("44.128.0.3", "44.128.0.4");
    expect(change.map((operation) => operation.do)).to.deep.equal(["fdb.append", "fdb.delete"]);
    kernel.apply(change);
    expect(kernel.fdb(dev).map(({ remote }) => formatIp(remote))).to.have.members(["44.128.0.3", "44.128.0.4"]);
  });
});
