import { expect } from "chai";
import { podmanBridgeResources } from "../../../../containers/cleanup/podman-bridges.ts";
import { holdBridge, releaseBridge } from "../../../../containers/netavark/bridge.ts";
import { FakeDisk } from "../../../fake-kernel/files.ts";
import { addHostEnd, cniMachine } from "../../../support/cni/host.ts";

const SHOP = { name: "shop", network_interface: "p-shop" };

function createHost(...bridges: string[]) {
  const [kernel, disk] = [cniMachine(), new FakeDisk()];
  for (const name of bridges) kernel.apply([{ do: "link.add", link: { kind: "bridge", name } }]);
  const listBridges = () => kernel.links().flatMap(({ kind, name }) => (kind === "bridge" ? name : []));
  return { kernel, disk, files: disk.files(), listBridges };
}

describe("the bridge of a Podman network", () => {
  it("is deleted with its last port, unless it belongs to an overlay", () => {
    const host = createHost("p-shop", "m-dcos");
    addHostEnd(host.kernel, "veth1");
    host.kernel.apply([{ do: "link.set", dev: "veth1", set: { master: "p-shop" } }]);
    releaseBridge(host, SHOP);
    releaseBridge(host, { name: "dcos", network_interface: "m-dcos", options: { overlay: "dcos" } });
    expect(host.listBridges()).to.deep.equal(["p-shop", "m-dcos"]);
    host.kernel.apply([{ do: "link.delete", dev: "veth1" }]);
    for (let call = 0; call < 2; call++) releaseBridge(host, SHOP);
    expect(host.listBridges()).to.deep.equal(["m-dcos"]);
  });

  it("survives a teardown during a setup, but not a failed setup", () => {
    const host = createHost("p-shop");
    const other = { kernel: host.kernel, files: host.disk.files() };
    holdBridge(host, SHOP, () => expect(() => releaseBridge(other, SHOP)).to.throw(/lock/));
    expect(host.listBridges()).to.deep.equal(["p-shop"]);
    expect(() => holdBridge(host, SHOP, () => expect.fail("no address"))).to.throw("no address");
    expect(host.listBridges()).to.deep.equal([]);
  });

  it("is removed by a cleanup only if a definition or a lease directory shows that it is the driver's", async () => {
    const host = createHost("p-gone", "custom0", "p-foreign", "p-plain");
    const directory = "/etc/containers/networks";
    for (const path of ["/leases/gone", "/leases/plain", directory]) host.files.makeDirectory(path);
    for (const network of [
      { name: "shop", driver: "dcos", network_interface: "custom0" },
      { name: "plain", driver: "bridge", network_interface: "p-plain" },
    ])
      host.files.write(`${directory}/${network.name}.json`, JSON.stringify(network));
    for (const { remove } of podmanBridgeResources(host, "/leases")) await remove();
    expect(host.listBridges()).to.deep.equal(["p-foreign", "p-plain"]);
  });
});
