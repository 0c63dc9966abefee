import { expect } from "chai";
import { parseIp } from "../../lib/address.ts";
import { hasErrno, NetError } from "../../lib/error.ts";
import { retrySync } from "../support/wait.ts";
import { type Fixture, refuses } from "./fixture.ts";
import { address, bridge, neighbor, remove, set, up, veth, vxlan } from "./operations.ts";

function thrownBy(action: () => void): unknown {
  try {
    action();
  } catch (error) {
    return error;
  }
  return undefined;
}

/** Tests namespaces, cross-namespace links and sysctls. */
export function namespaceCases(current: () => Fixture): void {
  it("gives handles the same ID only if they refer to the same namespace", () => {
    const { kernel, machine, path, another } = current();
    const first = machine.openNetns(path);
    const second = machine.openNetns(path);
    const own = kernel.netns();
    const other = another();
    try {
      expect(first?.id).to.equal(second?.id);
      expect(own.id).to.equal(first?.id);
      expect(other.netns.id).to.not.equal(first?.id);
      expect(first?.path).to.equal(path);
    } finally {
      for (const handle of [first, second, own]) handle?.close();
    }
  });

  it("returns no handle for a path without a namespace", () => {
    const { machine, path } = current();
    expect(machine.openNetns(`${path}-missing`)).to.equal(undefined);
    expect(machine.openNetns(`${path}/below`)).to.equal(undefined);
    expect(machine.deleteNetns(`${path}-missing`)).to.equal(false);
  });

  it("creates and deletes a namespace only once per path", () => {
    const { machine, path } = current();
    const extra = `${path}-extra`;
    machine.createNetns(extra);
    try {
      expect(
        hasErrno(
          thrownBy(() => machine.createNetns(extra)),
          "EEXIST",
        ),
      ).to.equal(true);
    } finally {
      expect(machine.deleteNetns(extra)).to.equal(true);
    }
    expect(machine.deleteNetns(extra)).to.equal(false);
    expect(machine.openNetns(extra)).to.equal(undefined);
  });

  it("runs a callback in the namespace and returns its result", () => {
    const { kernel } = current();
    expect(kernel.enter(() => 42)).to.equal(42);
    expect(() => kernel.enter(() => expect.fail("from inside"))).to.throw("from inside");
  });

  it("creates a veth peer in another namespace, even if its name is in use locally", () => {
    const { kernel, another } = current();
    const there = another();
    kernel.apply([bridge("eth0"), veth("v0", "eth0", { peer: { name: "eth0", mtu: 1400, netns: there.netns } })]);
    expect(there.kernel.link("eth0")).to.include({ kind: "veth", mtu: 1400, peer: kernel.link("v0")?.index });
    refuses(kernel, veth("v1", "eth0", { peer: { name: "eth0", netns: there.netns } }), "EEXIST");
    there.kernel.apply([up("eth0")]);
    kernel.apply([up("v0")]);
    retrySync(() => expect(kernel.link("v0")?.running).to.equal(true));
    kernel.apply([remove("v0")]);
    expect(there.kernel.link("eth0")).to.equal(undefined);
  });

  it("deletes a veth when its peer in another namespace is deleted", () => {
    const { kernel, another } = current();
    const there = another();
    kernel.apply([veth("v0", "eth0", { peer: { name: "eth0", netns: there.netns } })]);
    kernel.changed();
    there.kernel.apply([remove("eth0")]);
    expect(kernel.link("v0")).to.equal(undefined);
    expect(kernel.changed()).to.equal(true);
  });

  it("leaves a moved link renamed, down and unconfigured", () => {
    const { kernel, another } = current();
    const there = another();
    kernel.apply([
      bridge("br0"),
      veth("v0", "v1", { mac: "0a:00:00:00:00:01", mtu: 1400, up: true }),
      set("v1", { master: "br0" }),
      address("add", "v0", "10.1.0.1/24"),
      neighbor("add", "v0", "10.1.0.5", "02:00:00:00:00:05"),
      set("v0", { netns: there.netns, name: "eth0" }),
      set("v1", { netns: there.netns }),
    ]);
    expect(kernel.links().map(({ name }) => name)).to.have.members(["lo", "br0"]);
    expect(there.kernel.link("eth0")).to.include({ up: false, mac: "0a:00:00:00:00:01", mtu: 1400 });
    expect(there.kernel.link("v1")).to.deep.include({ master: undefined, bridgePort: undefined });
    expect(there.kernel.addresses("eth0")).to.deep.equal([]);
    expect(there.kernel.neighbors("eth0")).to.deep.equal([]);
  });

  it("cannot move a bridge, loopback or a link whose name is in use in the target", () => {
    const { kernel, another } = current();
    const there = another();
    there.kernel.apply([bridge("v0")]);
    kernel.apply([veth("v0", "v1"), bridge("br0")]);
    refuses(kernel, set("v0", { netns: there.netns }), "EEXIST");
    refuses(kernel, set("br0", { netns: there.netns }), "EINVAL");
    refuses(kernel, set("lo", { netns: there.netns }), "EINVAL");
  });

  it("deletes veth pairs with their namespace", () => {
    const { kernel, machine, path } = current();
    const extra = `${path}-extra`;
    machine.createNetns(extra);
    const netns = machine.openNetns(extra);
    if (netns === undefined) throw new Error("the new namespace does not exist");
    kernel.apply([veth("v0", "eth0", { peer: { name: "eth0", netns } })]);
    machine.deleteNetns(extra);
    expect(kernel.link("v0")?.name).to.equal("v0");
    netns.close();
    retrySync(() => expect(kernel.link("v0")).to.equal(undefined));
  });

  it("reads and writes sysctls, and reports missing ones", () => {
    const { kernel } = current();
    expect(kernel.sysctl("net/ipv4/ip_forward")).to.match(/^[01]$/);
    kernel.setSysctl("net/ipv4/ip_forward", "1");
    kernel.setSysctl("net/ipv4/ip_forward", "1");
    expect(kernel.sysctl("net/ipv4/ip_forward")).to.equal("1");
    expect(kernel.sysctl("net/ipv4/no_such_setting")).to.equal(undefined);
    const error = thrownBy(() => kernel.setSysctl("net/ipv4/no_such_setting", "1"));
    expect(error).to.be.instanceOf(NetError).and.to.include({ errno: "ENOENT", code: "unsupported" });
    const invalid = thrownBy(() => kernel.setSysctl("net/ipv4/ip_forward", "many"));
    expect(hasErrno(invalid, "EINVAL")).to.equal(true);
  });

  it("treats a sysctl outside net as a programming error", () => {
    const { kernel } = current();
    expect(() => kernel.setSysctl("kernel/hostname", "x"))
      .to.throw(Error, "net/")
      .and.not.be.instanceOf(NetError);
  });

  it("propagates conf/all sysctls to links as Linux does", () => {
    const { kernel, another } = current();
    kernel.apply([veth("v0", "v1")]);
    kernel.setSysctl("net/ipv4/ip_forward", "0");
    kernel.setSysctl("net/ipv4/conf/all/forwarding", "1");
    expect(kernel.sysctl("net/ipv4/ip_forward")).to.equal("1");
    expect(kernel.sysctl("net/ipv4/conf/v0/forwarding")).to.equal("1");
    kernel.setSysctl("net/ipv4/ip_forward", "0");
    expect(kernel.sysctl("net/ipv4/conf/v0/forwarding")).to.equal("0");
    kernel.setSysctl("net/ipv6/conf/all/forwarding", "1");
    expect(kernel.sysctl("net/ipv6/conf/v0/forwarding")).to.equal("1");
    kernel.setSysctl("net/ipv4/conf/all/rp_filter", "2");
    expect(kernel.sysctl("net/ipv4/conf/v0/rp_filter")).to.not.equal("2");
    expect(another().kernel.sysctl("net/ipv6/conf/all/forwarding")).to.equal("0");
  });

  it("initializes per-link sysctls from the defaults and removes them with the link", () => {
    const { kernel } = current();
    kernel.setSysctl("net/ipv6/conf/default/accept_dad", "0");
    expect(kernel.sysctl("net/ipv4/conf/v0/route_localnet")).to.equal(undefined);
    kernel.apply([veth("v0", "v1")]);
    expect(kernel.sysctl("net/ipv4/conf/v0/route_localnet")).to.equal("0");
    expect(kernel.sysctl("net/ipv6/conf/v0/accept_dad")).to.equal("0");
    kernel.apply([remove("v0")]);
    expect(kernel.sysctl("net/ipv4/conf/v0/route_localnet")).to.equal(undefined);
  });

  it("sets arp_notify together with the link", () => {
    const { kernel } = current();
    kernel.apply([vxlan("vx0", { local: parseIp("192.0.2.1") }), set("vx0", { arpNotify: true, up: true })]);
    expect(kernel.sysctl("net/ipv4/conf/vx0/arp_notify")).to.equal("1");
    kernel.apply([set("vx0", { arpNotify: false })]);
    expect(kernel.sysctl("net/ipv4/conf/vx0/arp_notify")).to.equal("0");
  });
}
