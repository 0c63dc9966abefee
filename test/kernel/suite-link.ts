import { expect } from "chai";
import { parseIp } from "../../lib/address.ts";
import { hasErrno } from "../../lib/error.ts";
import { skipBecause } from "../support/needs-root.ts";
import { retrySync } from "../support/wait.ts";
import { type Fixture, refuses } from "./fixture.ts";
import { add, address, bridge, down, remove, set, up, veth, vxlan } from "./operations.ts";

/** Tests links, bridges and bridge ports. */
export function linkCases(current: () => Fixture): void {
  it("starts a namespace with only a loopback link, which is down", () => {
    const [lo, ...others] = current().kernel.links();
    expect(others).to.deep.equal([]);
    expect(lo).to.include({ name: "lo", index: 1, up: false, loopback: true, mtu: 65536, kind: undefined });
  });

  it("creates a bridge with the requested address, MTU, alias and state", () => {
    const { kernel } = current();
    kernel.apply([bridge("br0", { mac: "0a:00:00:00:00:01", mtu: 1400, alias: "made by a test", up: true })]);
    expect(kernel.link("br0")).to.deep.include({
      name: "br0",
      kind: "bridge",
      mac: "0a:00:00:00:00:01",
      mtu: 1400,
      alias: "made by a test",
      up: true,
      bridge: { vlanFiltering: false, active: false },
      bridgePort: undefined,
      master: undefined,
    });
  });

  it("reports an empty bridge as running until its MAC address is set", () => {
    const { kernel } = current();
    kernel.apply([bridge("br0", { up: true }), bridge("br1", { mac: "0a:00:00:00:00:01", up: true })]);
    expect(kernel.link("br0")?.running).to.equal(true);
    expect(kernel.link("br0")?.bridge?.active).to.equal(false);
    retrySync(() => expect(kernel.link("br1")?.running).to.equal(false));
    kernel.apply([set("br0", { mac: "0a:00:00:00:00:02" })]);
    retrySync(() => expect(kernel.link("br0")?.running).to.equal(false));
  });

  it("looks up existing and missing links by name and index", () => {
    const { kernel } = current();
    kernel.apply([bridge("br0")]);
    const index = kernel.link("br0")?.index ?? 0;
    expect(kernel.linkAt(index)?.name).to.equal("br0");
    expect(kernel.link("nothing")).to.equal(undefined);
    expect(kernel.linkAt(12345)).to.equal(undefined);
  });

  it("limits an alias to 255 bytes", () => {
    const { kernel } = current();
    kernel.apply([bridge("br0"), set("br0", { alias: "x".repeat(255) })]);
    expect(kernel.link("br0")?.alias).to.equal("x".repeat(255));
    refuses(kernel, set("br0", { alias: "x".repeat(256) }), "ERANGE");
    refuses(kernel, bridge("br1", { alias: "x".repeat(256) }), "ERANGE");
    kernel.apply([set("br0", { alias: "" })]);
    expect(kernel.link("br0")?.alias).to.equal(undefined);
  });

  it("returns EEXIST for a duplicate name", () => {
    const { kernel } = current();
    kernel.apply([bridge("br0"), veth("v0", "v1")]);
    refuses(kernel, bridge("br0"), "EEXIST");
    refuses(kernel, bridge("lo"), "EEXIST");
    refuses(kernel, veth("v2", "br0"), "EEXIST");
    refuses(kernel, veth("v2", "v2"), "EEXIST");
    refuses(kernel, set("v0", { name: "v1" }), "EEXIST");
  });

  it("rejects an invalid link name", () => {
    const { kernel } = current();
    for (const name of ["", ".", "..", "a/b", "a:b", "a b"]) refuses(kernel, bridge(name), "EINVAL");
    refuses(kernel, bridge("sixteen-letters!"), "ERANGE");
    refuses(kernel, veth("v0", "a b"), "EINVAL");
    kernel.apply([bridge("br0")]);
    refuses(kernel, set("br0", { name: "a/b" }), "EINVAL");
    refuses(kernel, set("br0", { name: "sixteen-letters!" }), "ERANGE");
  });

  it("returns EINVAL for an out-of-range MTU", () => {
    const { kernel } = current();
    refuses(kernel, bridge("br0", { mtu: 67 }), "EINVAL");
    refuses(kernel, vxlan("vx0", { mtu: 65536 }), "EINVAL");
    kernel.apply([veth("v0", "v1", { mtu: 68 })]);
    refuses(kernel, set("v0", { mtu: 67 }), "EINVAL");
    refuses(kernel, set("v0", { mtu: 65536 }), "EINVAL");
    kernel.apply([set("v0", { mtu: 65535 })]);
    expect(kernel.link("v0")?.mtu).to.equal(65535);
  });

  it("returns EADDRNOTAVAIL for a non-unicast MAC address", () => {
    const { kernel } = current();
    refuses(kernel, bridge("br0", { mac: "01:00:00:00:00:01" }), "EADDRNOTAVAIL");
    refuses(kernel, veth("v0", "v1", { mac: "00:00:00:00:00:00" }), "EADDRNOTAVAIL");
    kernel.apply([veth("v0", "v1")]);
    refuses(kernel, set("v0", { mac: "01:00:00:00:00:01" }), "EADDRNOTAVAIL");
  });

  it("rejects a malformed MAC address before calling the kernel", () => {
    const { kernel } = current();
    const [error] = kernel.attempt([bridge("br0", { mac: "not an address" })]);
    expect(error).to.include({ code: "invalid" });
    expect(kernel.link("br0")).to.equal(undefined);
  });

  it("returns ENODEV for any operation on a missing link", () => {
    const { kernel } = current();
    refuses(kernel, up("nothing"), "ENODEV");
    refuses(kernel, remove("nothing"), "ENODEV");
    refuses(kernel, { do: "port.set", dev: "nothing", set: { hairpin: true } }, "ENODEV");
    kernel.apply([veth("v0", "v1")]);
    refuses(kernel, set("v0", { master: "nothing" }), "ENODEV");
  });

  it("the loopback can't be deleted", () => {
    refuses(current().kernel, remove("lo"), "EOPNOTSUPP");
  });

  it("reports a veth pair as running when both ends are up", () => {
    const { kernel } = current();
    kernel.apply([veth("v0", "v1", { up: true })]);
    expect(kernel.link("v0")).to.include({ kind: "veth", up: true, running: false });
    kernel.apply([up("v1")]);
    retrySync(() => {
      expect(kernel.link("v0")?.running).to.equal(true);
      expect(kernel.link("v1")?.running).to.equal(true);
    });
    kernel.apply([down("v0")]);
    retrySync(() => expect(kernel.link("v1")?.running).to.equal(false));
  });

  it("reports the attributes and peer of each veth end", () => {
    const { kernel } = current();
    const peer = { name: "v1", mac: "0a:00:00:00:00:02", mtu: 1300 };
    kernel.apply([veth("v0", "v1", { mac: "0a:00:00:00:00:01", mtu: 1200, alias: "one", peer })]);
    const [v0, v1] = [kernel.link("v0"), kernel.link("v1")];
    expect(v0).to.include({ mac: "0a:00:00:00:00:01", mtu: 1200, alias: "one", peer: v1?.index });
    expect(v1).to.include({ mac: "0a:00:00:00:00:02", mtu: 1300, alias: undefined, peer: v0?.index });
  });

  it("deleting one end of a pair deletes the other", () => {
    const { kernel } = current();
    kernel.apply([veth("v0", "v1"), remove("v1")]);
    expect(kernel.links().map(({ name }) => name)).to.deep.equal(["lo"]);
  });

  it("moves a link's sysctls when it is renamed", () => {
    const { kernel } = current();
    kernel.apply([veth("v0", "v1", { up: true })]);
    kernel.setSysctl("net/ipv4/conf/v0/rp_filter", "2");
    kernel.apply([set("v0", { name: "other" })]);
    expect(kernel.link("v0")).to.equal(undefined);
    expect(kernel.sysctl("net/ipv4/conf/other/rp_filter")).to.equal("2");
    expect(kernel.sysctl("net/ipv4/conf/v0/rp_filter")).to.equal(undefined);
  });

  it("enables and disables promiscuous mode", () => {
    const { kernel } = current();
    kernel.apply([bridge("br0"), set("br0", { promiscuous: true })]);
    expect(kernel.link("br0")?.promiscuous).to.equal(true);
    kernel.apply([set("br0", { promiscuous: false })]);
    expect(kernel.link("br0")?.promiscuous).to.equal(false);
  });

  it("creates a VXLAN device with the requested attributes", () => {
    const { kernel } = current();
    const local = parseIp("192.0.2.1");
    kernel.apply([vxlan("vx0", { vni: 7, port: 4789, learning: true, local, mac: "70:b3:d5:80:00:01", mtu: 1420 })]);
    const link = kernel.link("vx0");
    expect(link).to.deep.include({ kind: "vxlan", mac: "70:b3:d5:80:00:01", mtu: 1420 });
    expect(link?.vxlan).to.deep.equal({ vni: 7, port: 4789, learning: true, local });
    kernel.apply([vxlan("vx1", { udpChecksum: true, up: true })]);
    expect(kernel.link("vx1")?.vxlan).to.deep.equal({ vni: 1024, port: 64000, learning: false, local: undefined });
    expect(kernel.link("vx1")).to.include({ up: true, running: true, mtu: 1500 });
  });

  it("returns EEXIST for a duplicate VNI, port and family", () => {
    const { kernel } = current();
    kernel.apply([vxlan("vx0")]);
    refuses(kernel, vxlan("vx1"), "EEXIST");
    refuses(kernel, vxlan("vx1", { local: parseIp("192.0.2.1") }), "EEXIST");
    kernel.apply([
      vxlan("vx1", { port: 64001 }),
      vxlan("vx2", { vni: 1025 }),
      vxlan("vx3", { local: parseIp("fd00::1") }),
    ]);
    expect(kernel.link("vx3")?.vxlan?.local).to.deep.equal(parseIp("fd00::1"));
  });

  it("returns ERANGE for a VNI longer than 24 bits", () => {
    refuses(current().kernel, vxlan("vx0", { vni: 1 << 24 }), "ERANGE");
  });

  it("creates a dummy link if the kernel supports it", function () {
    const { kernel } = current();
    const [error] = kernel.attempt([add({ kind: "dummy", name: "d0", up: true })]);
    if (hasErrno(error, "EOPNOTSUPP")) {
      expect(kernel.link("d0")).to.equal(undefined);
      skipBecause(this, "this kernel has no dummy links");
    }
    expect(kernel.link("d0")).to.include({ kind: "dummy", up: true, running: true });
  });

  describe("bridge ports", () => portCases(current));
}

function portCases(current: () => Fixture): void {
  it("reports a port's bridge, which inherits the lowest port MAC address", () => {
    const { kernel } = current();
    kernel.apply([
      bridge("br0", { up: true }),
      veth("v0", "v1", { mac: "0a:00:00:00:00:05", up: true }),
      veth("v2", "v3", { mac: "0a:00:00:00:00:04", up: true }),
      set("v0", { master: "br0" }),
      set("v2", { master: "br0" }),
    ]);
    expect(kernel.link("v0")).to.deep.include({ master: kernel.link("br0")?.index });
    expect(kernel.link("br0")?.mac).to.equal("0a:00:00:00:00:04");
    kernel.apply([set("v2", { master: null })]);
    expect(kernel.link("v2")).to.deep.include({ master: undefined, bridgePort: undefined });
    expect(kernel.link("br0")?.mac).to.equal("0a:00:00:00:00:05");
  });

  it("preserves an explicit bridge MAC address", () => {
    const { kernel } = current();
    kernel.apply([
      bridge("br0", { mac: "0a:00:00:00:00:09" }),
      bridge("br1"),
      set("br1", { mac: "0a:00:00:00:00:08" }),
      veth("v0", "v1", { mac: "0a:00:00:00:00:01" }),
      set("v0", { master: "br0" }),
    ]);
    expect(kernel.link("br0")?.mac).to.equal("0a:00:00:00:00:09");
    kernel.apply([set("v0", { master: "br1" })]);
    expect(kernel.link("br1")?.mac).to.equal("0a:00:00:00:00:08");
    expect(kernel.link("v0")?.master).to.equal(kernel.link("br1")?.index);
  });

  it("uses the lowest port MTU until the bridge MTU is set", () => {
    const { kernel } = current();
    kernel.apply([bridge("br0", { mtu: 9000 }), veth("v0", "v1", { mtu: 1400 }), set("v0", { master: "br0" })]);
    expect(kernel.link("br0")?.mtu).to.equal(1400);
    kernel.apply([set("v0", { mtu: 1350 })]);
    expect(kernel.link("br0")?.mtu).to.equal(1350);
    kernel.apply([set("br0", { mtu: 1300 }), set("v0", { mtu: 1280 })]);
    expect(kernel.link("br0")?.mtu).to.equal(1300);
  });

  it("keeps tracking port MTUs if the bridge MTU is set to its current value", () => {
    const { kernel } = current();
    kernel.apply([bridge("br0", { mtu: 1420 }), set("br0", { mtu: 1420 })]);
    kernel.apply([veth("v0", "v1", { mtu: 1500 }), set("v0", { master: "br0" })]);
    expect(kernel.link("br0")?.mtu).to.equal(1500);
  });

  it("hairpin and isolation are set on ports only", () => {
    const { kernel } = current();
    kernel.apply([bridge("br0"), veth("v0", "v1")]);
    refuses(kernel, { do: "port.set", dev: "v0", set: { hairpin: true } }, "EOPNOTSUPP");
    kernel.apply([set("v0", { master: "br0" }), { do: "port.set", dev: "v0", set: { hairpin: true, isolated: true } }]);
    expect(kernel.link("v0")?.bridgePort).to.include({ hairpin: true, isolated: true });
    kernel.apply([{ do: "port.set", dev: "v0", set: { hairpin: false } }]);
    expect(kernel.link("v0")?.bridgePort).to.include({ hairpin: false, isolated: true });
  });

  it("a port forwards when it, its peer and its bridge are up", () => {
    const { kernel } = current();
    kernel.apply([bridge("br0", { up: true }), veth("v0", "v1", { up: true }), set("v0", { master: "br0" })]);
    expect(kernel.link("v0")?.bridgePort?.forwarding).to.equal(false);
    retrySync(() => expect(kernel.link("br0")?.running).to.equal(false));
    kernel.apply([up("v1")]);
    retrySync(() => {
      expect(kernel.link("v0")?.bridgePort?.forwarding).to.equal(true);
      expect(kernel.link("br0"))
        .to.include({ running: true })
        .and.deep.include({ bridge: { vlanFiltering: false, active: true } });
    });
  });

  it("rejects a non-bridge master and ineligible ports", () => {
    const { kernel } = current();
    kernel.apply([bridge("br0"), bridge("br1"), veth("v0", "v1")]);
    refuses(kernel, set("v0", { master: "v1" }), "EOPNOTSUPP");
    refuses(kernel, set("br0", { master: "br1" }), "ELOOP");
    refuses(kernel, set("br0", { master: "br0" }), "ELOOP");
    refuses(kernel, set("lo", { master: "br0" }), "EINVAL");
  });

  it("deleting a bridge frees its ports", () => {
    const { kernel } = current();
    kernel.apply([bridge("br0"), veth("v0", "v1"), set("v0", { master: "br0" }), address("add", "br0", "10.1.0.1/24")]);
    kernel.apply([remove("br0")]);
    expect(kernel.link("v0")).to.deep.include({ master: undefined, bridgePort: undefined });
    expect(kernel.addresses("br0")).to.deep.equal([]);
  });

  it("configures port VLANs if the kernel supports VLAN filtering", function () {
    const { kernel } = current();
    const [error] = kernel.attempt([bridge("br0", { vlanFiltering: true })]);
    if (hasErrno(error, "EOPNOTSUPP")) {
      // This kernel lacks VLAN filtering, so the port operation must report that too.
      kernel.apply([bridge("br0"), veth("v0", "v1"), set("v0", { master: "br0" })]);
      refuses(kernel, { do: "vlan.add", dev: "v0", vid: 10, pvid: true, untagged: true }, "EOPNOTSUPP");
      skipBecause(this, "this kernel has no VLAN filtering");
    }
    kernel.apply([veth("v0", "v1"), set("v0", { master: "br0" })]);
    kernel.apply([{ do: "vlan.add", dev: "v0", vid: 10, pvid: true, untagged: true }]);
    expect(kernel.link("br0")?.bridge?.vlanFiltering).to.equal(true);
    expect(kernel.vlans("v0")).to.deep.equal([
      { vid: 1, pvid: false, untagged: true },
      { vid: 10, pvid: true, untagged: true },
    ]);
    kernel.apply([{ do: "vlan.delete", dev: "v0", vid: 10 }]);
    expect(kernel.vlans("v0")).to.deep.equal([{ vid: 1, pvid: false, untagged: true }]);
    refuses(kernel, { do: "vlan.delete", dev: "v0", vid: 10 }, "ENOENT");
    refuses(kernel, { do: "vlan.add", dev: "v0", vid: 4095, pvid: false, untagged: false }, "EINVAL");
  });
}
