import { expect } from "chai";
import { DnsReconciler, type DnsReconcilerOptions } from "../../../dns/apply.ts";
import { DEVICE_ALIAS } from "../../../dns/device.ts";
import { NOTRACK_TABLE } from "../../../dns/notrack.ts";
import type { Kernel } from "../../../kernel/kernel.ts";
import { formatPrefix, parseIp, parsePrefix } from "../../../lib/address.ts";

const ADDRESSES = ["198.51.100.1", "198.51.100.2", "fd01:d::c633:6401"].map(parseIp);
const PREFIXES = ["198.51.100.1/32", "198.51.100.2/32", "fd01:d::c633:6401/128"];
const DEVICE = "spartan";

/** Declares the tests for the DNS server's kernel reconciler. `open` must return an empty namespace. */
export function dnsReconcilerSuite(open: () => { readonly kernel: Kernel; close(): void }): void {
  let kernel: Kernel;
  let close = () => {};

  beforeEach(() => {
    const opened = open();
    ({ kernel } = opened);
    close = opened.close;
    kernel.apply([{ do: "link.set", dev: "lo", set: { up: true } }]);
  });

  afterEach(() => close());

  const reconciler = (changes: Partial<DnsReconcilerOptions> = {}) =>
    new DnsReconciler({ kernel, device: DEVICE, addresses: ADDRESSES, untracked: ADDRESSES, port: 53, ...changes });
  const globals = () =>
    kernel
      .addresses(DEVICE)
      .filter(({ scope }) => scope === "global")
      .map(({ address }) => formatPrefix(address))
      .sort();
  const rules = () => kernel.nftables.table("inet", NOTRACK_TABLE);

  it("creates the link, addresses and rules in one pass and changes nothing in the next", () => {
    const own = reconciler();
    expect(own.pass()).to.have.length(5);
    expect(kernel.link(DEVICE)?.up).to.equal(true);
    expect(kernel.link(DEVICE)?.kind).to.equal(own.kind);
    expect(globals()).to.deep.equal(PREFIXES);
    expect(kernel.addresses(DEVICE).some(({ scope, tentative }) => scope === "global" && tentative)).to.equal(false);
    expect(rules()?.match(/ notrack| jump /g)).to.have.length(8);
    expect(own.pass()).to.deep.equal([]);
  });

  it("creates no rules for an unused address family", () => {
    reconciler({ untracked: ADDRESSES.slice(0, 1) }).pass();
    expect(rules()).to.include("own4").and.not.to.include("own6");
  });

  const damages: readonly (readonly [string, () => void])[] = [
    ["the link", () => kernel.apply([{ do: "link.delete", dev: DEVICE }])],
    ["the link's state", () => kernel.apply([{ do: "link.set", dev: DEVICE, set: { up: false } }])],
    ["an IPv4 address", () => kernel.apply([removal("198.51.100.2/32")])],
    ["the IPv6 address", () => kernel.apply([removal("fd01:d::c633:6401/128")])],
    ["the table", () => kernel.nftables.run([`delete table inet ${NOTRACK_TABLE}`])],
    ["the rules", () => kernel.nftables.run([`flush chain inet ${NOTRACK_TABLE} output`])],
  ];
  const removal = (address: string) =>
    ({ do: "address.delete", address: { dev: DEVICE, address: parsePrefix(address) } }) as const;

  for (const [object, damage] of damages) {
    it(`restores ${object}, reports the repair and converges`, () => {
      const own = reconciler();
      own.pass();
      damage();
      expect(own.pass()).to.not.deep.equal([]);
      expect(globals()).to.deep.equal(PREFIXES);
      expect(rules()?.match(/ notrack| jump /g)).to.have.length(8);
      expect(own.pass()).to.deep.equal([]);
    });
  }

  it("removes addresses that are no longer configured", () => {
    reconciler().pass();
    reconciler({ addresses: ADDRESSES.slice(0, 1), untracked: ADDRESSES.slice(0, 1) }).pass();
    expect(globals()).to.deep.equal(["198.51.100.1/32"]);
  });

  for (const device of ["dns0", ""]) {
    it(`removes the previous link if dns_device changes to "${device}"`, () => {
      reconciler().pass();
      reconciler({ device }).pass();
      expect(kernel.links().map(({ name }) => name)).to.have.members(["lo", device].filter(Boolean));
    });
  }

  it("removes the table if dns_notrack changes to off", () => {
    reconciler().pass();
    reconciler({ untracked: [] }).pass();
    expect(rules()).to.equal(undefined);
  });

  it("corrects the prefix length of its addresses", () => {
    reconciler().pass();
    kernel.apply([removal("fd01:d::c633:6401/128")]);
    for (const address of ["198.51.100.1/24", "fd01:d::c633:6401/64"].map(parsePrefix)) {
      kernel.apply([{ do: "address.add", address: { dev: DEVICE, address } }]);
    }
    reconciler().pass();
    expect(globals()).to.deep.equal(PREFIXES);
  });

  it("adds missing addresses to a foreign link and never removes the link or its addresses", () => {
    const foreign = { dev: DEVICE, address: parsePrefix("192.0.2.9/24") };
    kernel.apply([
      { do: "link.add", link: { kind: "bridge", name: DEVICE, up: true } },
      { do: "address.add", address: foreign },
    ]);
    const own = reconciler();
    own.pass();
    expect(globals()).to.deep.equal(["192.0.2.9/24", ...PREFIXES]);
    own.remove();
    expect(kernel.link(DEVICE)).to.not.equal(undefined);
  });

  it("removes resources created by any process and reports each once", () => {
    reconciler().pass();
    const removed = reconciler().remove();
    expect(removed).to.deep.equal([`delete link ${DEVICE}`, `remove table inet ${NOTRACK_TABLE}`]);
    expect(kernel.link(DEVICE)).to.equal(undefined);
    expect(rules()).to.equal(undefined);
    expect(reconciler().remove()).to.deep.equal([]);
  });

  it("creates no link or rules if they are disabled", () => {
    expect(reconciler({ device: "", untracked: [] }).pass()).to.deep.equal([]);
    expect(kernel.links().map(({ name }) => name)).to.deep.equal(["lo"]);
  });

  it("marks the link with its owner", () => {
    reconciler().pass();
    expect(kernel.link(DEVICE)?.alias).to.equal(DEVICE_ALIAS);
  });
}
