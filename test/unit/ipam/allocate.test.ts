import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { allocate, heldAddresses, release } from "../../../ipam/allocate.ts";
import { formatIp, parseIp } from "../../../lib/address.ts";
import { addresses, makeScratch, netErrorOf, rangeSets, type Scratch } from "../../support/cni/ipam-scratch.ts";

const eth0 = (id: string) => ({ id, ifname: "eth0" });

describe("ipam/allocate", () => {
  let scratch: Scratch;
  beforeEach(() => {
    scratch = makeScratch();
  });
  afterEach(() => scratch.remove());

  /** Prepares a directory with existing leases and a marker for range set 0. */
  function given(taken: readonly string[], last: string): void {
    mkdirSync(scratch.path, { recursive: true });
    for (const address of taken) writeFileSync(join(scratch.path, address), "other\r\neth0");
    if (last !== "") writeFileSync(join(scratch.path, "last_reserved_ip.0"), last);
  }

  describe("allocates the same address as the reference plugin", () => {
    for (const { subnets, taken, last, next } of [
      { subnets: ["10.0.0.0/29"], taken: [], last: "", next: "10.0.0.2/29" },
      { subnets: ["2001:db8:1::/64"], taken: [], last: "", next: "2001:db8:1::2/64" },
      { subnets: ["10.0.0.0/30"], taken: [], last: "", next: "10.0.0.2/30" },
      { subnets: ["10.0.0.0/29"], taken: ["10.0.0.2"], last: "", next: "10.0.0.3/29" },
      { subnets: ["10.0.0.0/29"], taken: [], last: "10.0.0.5", next: "10.0.0.6/29" },
      { subnets: ["10.0.0.0/29"], taken: ["10.0.0.4", "10.0.0.5"], last: "10.0.0.3", next: "10.0.0.6/29" },
      { subnets: ["10.0.0.0/29"], taken: ["10.0.0.6"], last: "10.0.0.5", next: "10.0.0.2/29" },
      { subnets: ["10.0.0.0/29"], taken: ["10.0.0.2"], last: "10.0.0.128", next: "10.0.0.3/29" },
      {
        subnets: ["10.0.0.0/29"],
        taken: ["10.0.0.2", "10.0.0.4", "10.0.0.5", "10.0.0.6"],
        last: "10.0.0.3",
        next: "10.0.0.3/29",
      },
      { subnets: ["10.0.0.0/29"], taken: [], last: "not an address", next: "10.0.0.2/29" },
      { subnets: ["10.0.0.0/30", "10.0.1.0/30"], taken: ["10.0.0.2"], last: "", next: "10.0.1.2/30" },
      { subnets: ["10.0.0.0/30", "10.0.1.0/30", "10.0.2.0/30"], taken: [], last: "10.0.1.2", next: "10.0.2.2/30" },
      { subnets: ["10.0.0.0/30", "10.0.1.0/30", "10.0.2.0/30"], taken: [], last: "10.0.2.2", next: "10.0.0.2/30" },
      { subnets: ["10.0.0.0/29 via 10.0.0.3"], taken: [], last: "10.0.0.2", next: "10.0.0.4/29" },
      { subnets: ["10.0.0.0/31"], taken: [], last: "", next: "10.0.0.0/31" },
      { subnets: ["10.0.0.0/31"], taken: ["10.0.0.0"], last: "10.0.0.0", next: "10.0.0.1/31" },
      { subnets: ["10.0.0.9/32"], taken: [], last: "", next: "10.0.0.9/32" },
      { subnets: ["fd01::8/127"], taken: ["fd01::8"], last: "", next: "fd01::9/127" },
    ]) {
      it(`from ${subnets.join(", ")} after ${last || "nothing"} with ${taken.join(", ") || "none"} taken: ${next}`, () => {
        given(taken, last);
        expect(addresses(allocate(scratch.store(), rangeSets(subnets), eth0("a")))).to.deep.equal([next]);
      });
    }
  });

  it("skips the broadcast address and reuses a released address only after wrapping around", () => {
    const sets = rangeSets(["10.0.0.0/29"]);
    const order: string[] = [];
    for (let turn = 0; turn < 10; turn++) {
      order.push(...addresses(allocate(scratch.store(), sets, eth0("a"))));
      release(scratch.store(), eth0("a"));
    }
    const lap = ["10.0.0.2/29", "10.0.0.3/29", "10.0.0.4/29", "10.0.0.5/29", "10.0.0.6/29"];
    expect(order).to.deep.equal([...lap, ...lap]);
  });

  it("skips a gateway in another range of the set", () => {
    const sets = rangeSets(["10.0.0.0/24 10.0.0.10-10.0.0.10 via 10.0.0.20", "10.0.0.0/24 10.0.0.20-10.0.0.21"]);
    expect(addresses(allocate(scratch.store(), sets, eth0("a")))).to.deep.equal(["10.0.0.10/24"]);
    expect(addresses(allocate(scratch.store(), sets, eth0("b")))).to.deep.equal(["10.0.0.21/24"]);
  });

  it("allocates one address per range set, with prefix length, gateway and set index", () => {
    const leases = allocate(scratch.store(), rangeSets(["10.0.0.0/24"], ["fd01::/64 via fd01::ffff"]), eth0("a"));
    expect(addresses(leases)).to.deep.equal(["10.0.0.2/24", "fd01::1/64"]);
    expect(leases.map(({ gateway }) => gateway && formatIp(gateway))).to.deep.equal(["10.0.0.1", "fd01::ffff"]);
    expect(leases.map(({ set }) => set)).to.deep.equal([0, 1]);
    expect(heldAddresses(scratch.store(), eth0("a")).map(formatIp)).to.deep.equal(["10.0.0.2", "fd01::1"]);
  });

  it("allocates nothing and keeps the markers if any range set is exhausted", () => {
    const sets = rangeSets(["10.0.0.0/24"], ["fd01::1/128"]);
    allocate(scratch.store(), sets, eth0("a"));
    const before = scratch.leases();
    expect(netErrorOf(() => allocate(scratch.store(), sets, eth0("b"))).code).to.equal("exhausted");
    expect(scratch.leases()).to.deep.equal(before);
    expect(readFileSync(join(scratch.path, "last_reserved_ip.0"), "utf8")).to.equal("10.0.0.2");
  });

  it("tracks a container's interfaces separately", () => {
    const sets = rangeSets(["10.0.0.0/24"]);
    allocate(scratch.store(), sets, { id: "a", ifname: "eth0" });
    allocate(scratch.store(), sets, { id: "a", ifname: "eth1" });
    expect(release(scratch.store(), { id: "a", ifname: "eth0" }).map(formatIp)).to.deep.equal(["10.0.0.2"]);
    expect(heldAddresses(scratch.store(), { id: "a", ifname: "eth1" }).map(formatIp)).to.deep.equal(["10.0.0.3"]);
  });

  it("releases all interfaces of a container when none is named", () => {
    const sets = rangeSets(["10.0.0.0/24"]);
    allocate(scratch.store(), sets, { id: "a", ifname: "eth0" });
    allocate(scratch.store(), sets, { id: "a", ifname: "eth1" });
    allocate(scratch.store(), sets, eth0("b"));
    expect(release(scratch.store(), { id: "a", ifname: undefined }).map(formatIp)).to.deep.equal([
      "10.0.0.2",
      "10.0.0.3",
    ]);
    expect(Object.keys(scratch.leases())).to.deep.equal(["10.0.0.4"]);
  });

  it("changes nothing when releasing an unknown container or network", () => {
    expect(release(scratch.store(), eth0("a"))).to.deep.equal([]);
    expect(heldAddresses(scratch.store(), eth0("a"))).to.deep.equal([]);
    expect(() => readFileSync(join(scratch.path, "lock"))).to.throw("ENOENT");
    allocate(scratch.store(), rangeSets(["10.0.0.0/24"]), eth0("b"));
    expect(release(scratch.store(), eth0("a"))).to.deep.equal([]);
  });

  it("rejects a second address for an interface with the reference plugin's message", () => {
    const sets = rangeSets(["10.0.0.0/24"]);
    allocate(scratch.store(), sets, eth0("a"));
    for (const requested of [[], [parseIp("10.0.0.77")]]) {
      const error = netErrorOf(() => allocate(scratch.store(), sets, eth0("a"), requested));
      expect(error.code).to.equal("conflict");
      expect(error.reason).to.equal(
        "failed to allocate for range 0: 10.0.0.2 has been allocated to a, duplicate allocation is not allowed",
      );
    }
    expect(Object.keys(scratch.leases())).to.deep.equal(["10.0.0.2"]);
  });

  it("rejects an owner that the lease format cannot represent", () => {
    for (const owner of [
      { id: "", ifname: "eth0" },
      { id: "a\r\nb", ifname: "eth0" },
      { id: "a", ifname: "" },
      { id: "a".repeat(5000), ifname: "eth0" },
    ]) {
      expect(netErrorOf(() => allocate(scratch.store(), rangeSets(["10.0.0.0/24"]), owner)).code).to.equal("invalid");
      expect(scratch.leases()).to.deep.equal({});
    }
  });

  describe("with requested addresses", () => {
    const sets = rangeSets(["10.0.0.0/24 10.0.0.1-10.0.0.99"], ["fd01::/64"]);

    it("uses the first requested address within each range set", () => {
      const leases = allocate(scratch.store(), sets, eth0("a"), [parseIp("fd01::55"), parseIp("10.0.0.44")]);
      expect(addresses(leases)).to.deep.equal(["10.0.0.44/24", "fd01::55/64"]);
    });

    it("continues in round-robin order after the requested address", () => {
      allocate(scratch.store(), sets, eth0("a"), [parseIp("10.0.0.44")]);
      expect(addresses(allocate(scratch.store(), sets, eth0("b")))).to.deep.equal(["10.0.0.45/24", "fd01::3/64"]);
    });

    it("ignores duplicate requests", () => {
      const twice = [parseIp("10.0.0.44"), parseIp("10.0.0.44")];
      expect(addresses(allocate(scratch.store(), sets, eth0("a"), twice))[0]).to.equal("10.0.0.44/24");
    });

    for (const [reason, owner, requested, code, message] of [
      [
        "a gateway",
        "a",
        ["10.0.0.1"],
        "invalid",
        "failed to allocate for range 0: requested ip 10.0.0.1 is subnet's gateway",
      ],
      [
        "a taken address",
        "a",
        ["10.0.0.9"],
        "conflict",
        "failed to allocate for range 0: requested IP address 10.0.0.9 is not available in range set 10.0.0.1-10.0.0.99",
      ],
      [
        "its own address again",
        "z",
        ["fd01::9"],
        "conflict",
        "failed to allocate for range 1: requested IP address fd01::9 is not available in range set fd01::1-fd01::ffff:ffff:ffff:ffff",
      ],
      ["one outside", "a", ["10.0.0.100"], "invalid", "failed to allocate all requested IPs: 10.0.0.100"],
      [
        "more than one a set",
        "a",
        ["10.0.0.5", "10.0.0.6"],
        "invalid",
        "failed to allocate all requested IPs: 10.0.0.6",
      ],
      ["one of another family than any", "a", ["::ffff:10.0.0.5"], "invalid", "failed to allocate all requested IPs"],
    ] as const) {
      it(`rejects ${reason} and allocates nothing`, () => {
        given(["10.0.0.9"], "");
        writeFileSync(join(scratch.path, "fd01::9"), "z\r\neth0");
        const before = scratch.leases();
        const error = netErrorOf(() => allocate(scratch.store(), sets, eth0(owner), requested.map(parseIp)));
        expect(error.code).to.equal(code);
        expect(error.reason).to.contain(message);
        expect(scratch.leases()).to.deep.equal(before);
      });
    }
  });

  describe("when a pool is exhausted", () => {
    it("names the pool, its size and its three largest holders", () => {
      const sets = rangeSets(["10.0.0.0/28"]);
      const counts = { busy: 5, small: 1, middle: 3, other: 4 };
      for (const [id, count] of Object.entries(counts)) {
        for (let index = 0; index < count; index++) allocate(scratch.store(), sets, { id, ifname: `eth${index}` });
      }
      const error = netErrorOf(() => allocate(scratch.store(), sets, eth0("late")));
      expect(error.code).to.equal("exhausted");
      expect(error.reason).to.equal(
        "failed to allocate for range 0: no IP addresses available in range set: 10.0.0.1-10.0.0.14 " +
          "(network net, 13 addresses; largest holders: busy (5 addresses), other (4 addresses), middle (3 addresses))",
      );
      expect(error.remedy).to.contain("dcos-net ipam show");
    });

    it("reports the three oldest holders if every container has one address", () => {
      const sets = rangeSets(["10.0.0.0/29"]);
      for (const id of ["e", "d", "c", "b", "a"]) {
        allocate(scratch.store(), sets, eth0(id));
        Bun.sleepSync(6);
      }
      const { reason: message } = netErrorOf(() => allocate(scratch.store(), sets, eth0("late")));
      expect(message).to.contain("(network net, 5 addresses; one address per container, oldest holders: e, d, c)");
    });

    it("allocates again as soon as an address is released", () => {
      const sets = rangeSets(["10.0.0.0/30"]);
      allocate(scratch.store(), sets, eth0("a"));
      netErrorOf(() => allocate(scratch.store(), sets, eth0("b")));
      release(scratch.store(), eth0("a"));
      expect(addresses(allocate(scratch.store(), sets, eth0("b")))).to.deep.equal(["10.0.0.2/30"]);
    });
  });
});
