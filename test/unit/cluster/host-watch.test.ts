import { expect } from "chai";
import { type HostFacts, HostWatch } from "../../../cluster/host-watch.ts";
import { ownAddresses } from "../../../cluster/own-address.ts";
import { formatIp, parsePrefix } from "../../../lib/address.ts";
import { FakeDisk } from "../../fake-kernel/files.ts";
import { openFake } from "../../fake-kernel/kernel.ts";

const HOST_NAME = "/proc/sys/kernel/hostname";

describe("the watch over a host's name and addresses", () => {
  async function start(name: string) {
    const kernel = openFake();
    const files = new FakeDisk().files();
    files.makeDirectory("/proc/sys/kernel");
    files.write(HOST_NAME, "web01\n");
    kernel.apply([{ do: "link.add", link: { kind: "veth", name: "eth0", up: true, peer: { name: "eth1" } } }]);
    const address = (action: "add" | "delete", text: string, dev = "eth0") =>
      kernel.apply([{ do: `address.${action}`, address: { dev, address: parsePrefix(text) } }]);
    address("add", "10.0.0.1/24");
    const wish = { advertise: "", toward: [] as string[] };
    const told: HostFacts[] = [];
    const addresses = await ownAddresses(kernel, wish);
    const watch = new HostWatch({
      kernel,
      files,
      facts: { name, addresses },
      isCertain: true,
      wish: () => wish,
      onChange: (facts) => void told.push(facts),
    });
    const last = () => told.map((facts) => `${facts.name} ${formatIp(facts.addresses.address)}`).at(-1);
    return { address, watch, last, files, wish };
  }

  it("tells of another address, and says what is wrong while there is none", async () => {
    const { address, watch, last } = await start("web01");
    await watch.look();
    expect([last(), watch.problem]).to.deep.equal([undefined, undefined]);
    address("delete", "10.0.0.1/24");
    await watch.look();
    expect(watch.problem).to.match(/cannot find the address of this node: this host has: no IPv4 address; set/);
    address("add", "10.0.0.77/24");
    await watch.look();
    expect([last(), watch.problem]).to.deep.equal(["web01 10.0.0.77", undefined]);
  });

  it("keeps an address that is still there when a second link comes", async () => {
    const { address, watch, last } = await start("web01");
    address("add", "10.1.0.1/24", "eth1");
    await watch.look();
    expect([last(), watch.problem]).to.deep.equal([undefined, undefined]);
  });

  it("says so when the address that is set has gone", async () => {
    const { address, watch, wish } = await start("web01");
    wish.advertise = "10.0.0.1";
    address("delete", "10.0.0.1/24");
    address("add", "10.0.0.2/24");
    await watch.look();
    expect(watch.problem).to.match(/cannot use 10\.0\.0\.1 as the address of this node: this host has: 10\.0\.0\.2/);
  });

  it("follows the host's name, unless the node has another by its settings", async () => {
    for (const [name, after] of [
      ["web01", "db7 10.0.0.1"],
      ["front", undefined],
    ] as const) {
      const { watch, last, files } = await start(name);
      files.write(HOST_NAME, "db7\n");
      await watch.look();
      expect(last()).to.equal(after);
    }
  });
});
