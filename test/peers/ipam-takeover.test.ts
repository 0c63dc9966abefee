import { spawnSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { allocate, heldAddresses, release } from "../../ipam/allocate.ts";
import { formatIp, parseIp } from "../../lib/address.ts";
import { addresses, makeScratch, NETWORK, netErrorOf, rangeSets, type Scratch } from "../support/cni/ipam-scratch.ts";
import { skipBecause } from "../support/needs-root.ts";
import { HANG_MS } from "../support/wait.ts";

const REFERENCE = "/usr/lib/cni/host-local";
const RANGES = [
  [{ subnet: "10.0.0.0/24", rangeEnd: "10.0.0.9" }],
  [{ subnet: "fd01::/64", rangeStart: "fd01::a", rangeEnd: "fd01::13" }],
];
const sets = rangeSets(["10.0.0.0/24 10.0.0.1-10.0.0.9"], ["fd01::/64 fd01::a-fd01::13"]);
const eth0 = (id: string) => ({ id, ifname: "eth0" });

describe("Debian's host-local and dcos-net IPAM sharing a lease directory", () => {
  let scratch: Scratch;
  before(function () {
    if (!existsSync(REFERENCE)) {
      skipBecause(this, `${REFERENCE} is missing (Debian package containernetworking-plugins)`);
    }
  });
  beforeEach(() => {
    scratch = makeScratch();
  });
  afterEach(() => scratch.remove());

  /** Calls the reference plugin and returns the addresses or the error message. */
  function reference(verb: "ADD" | "DEL" | "CHECK", id: string, args = ""): string[] | string {
    const config = {
      cniVersion: "1.0.0",
      name: NETWORK,
      ipam: { type: "host-local", dataDir: scratch.dataDir, ranges: RANGES },
      prevResult: { cniVersion: "1.0.0", ips: [] },
    };
    const { stdout } = spawnSync(REFERENCE, {
      input: JSON.stringify(config),
      encoding: "utf8",
      timeout: HANG_MS,
      env: {
        CNI_COMMAND: verb,
        CNI_CONTAINERID: id,
        CNI_NETNS: "/var/run/netns/none",
        CNI_IFNAME: "eth0",
        CNI_PATH: "/usr/lib/cni",
        CNI_ARGS: args,
      },
    });
    if (stdout === "") return [];
    const answer: { msg?: string; ips?: { address: string }[] } = JSON.parse(stdout);
    return answer.msg ?? (answer.ips ?? []).map(({ address }) => address);
  }

  const allocateWithDcosNet = (id: string) => [...addresses(allocate(scratch.store(), sets, eth0(id)))];

  it("continue each other's allocation order without duplicates", () => {
    const given = ["a", "b", "c", "d", "e", "f"].flatMap((id, turn) =>
      turn % 2 === 0 ? allocateWithDcosNet(id) : reference("ADD", id),
    );
    expect(given).to.deep.equal([
      ...["10.0.0.2/24", "fd01::a/64", "10.0.0.3/24", "fd01::b/64", "10.0.0.4/24", "fd01::c/64"],
      ...["10.0.0.5/24", "fd01::d/64", "10.0.0.6/24", "fd01::e/64", "10.0.0.7/24", "fd01::f/64"],
    ]);
  });

  it("write the same files", () => {
    allocateWithDcosNet("c1");
    reference("ADD", "c2");
    const text = (name: string) => readFileSync(join(scratch.path, name), "utf8");
    expect(text("10.0.0.2").replace("c1", "c2")).to.equal(text("10.0.0.3"));
    expect(text("fd01::a").replace("c1", "c2")).to.equal(text("fd01::b"));
    expect([text("last_reserved_ip.0"), text("last_reserved_ip.1")]).to.deep.equal(["10.0.0.3", "fd01::b"]);
    allocateWithDcosNet("c3");
    expect([text("last_reserved_ip.0"), text("last_reserved_ip.1")]).to.deep.equal(["10.0.0.4", "fd01::c"]);
  });

  it("release each other's leases", () => {
    allocateWithDcosNet("ours");
    reference("ADD", "theirs");
    expect(reference("CHECK", "ours")).to.deep.equal([]);
    expect(heldAddresses(scratch.store(), eth0("theirs")).map(formatIp)).to.deep.equal(["10.0.0.3", "fd01::b"]);
    expect(reference("DEL", "ours")).to.deep.equal([]);
    expect(heldAddresses(scratch.store(), eth0("ours"))).to.deep.equal([]);
    expect(release(scratch.store(), eth0("theirs"))).to.have.length(2);
    expect(reference("CHECK", "theirs")).to.contain("theirs");
    expect(scratch.leases()).to.deep.equal({});
  });

  it("reject the same requests with the same messages", () => {
    reference("ADD", "a");
    allocateWithDcosNet("b");
    const refused = (id: string, ...requested: string[]) =>
      netErrorOf(() => allocate(scratch.store(), sets, eth0(id), requested.map(parseIp))).reason;
    expect(refused("a")).to.equal(reference("ADD", "a"));
    expect(refused("b")).to.equal(reference("ADD", "b"));
    for (const requested of ["10.0.0.1", "10.0.0.2", "10.0.0.99", "192.0.2.1"]) {
      expect(refused("c", requested)).to.equal(reference("ADD", "c", `IP=${requested}`));
    }
  });

  it("find the pool exhausted at the same address", () => {
    const given = Array.from({ length: 8 }, (_, turn) =>
      turn % 2 === 0 ? allocateWithDcosNet(`c${turn}`) : reference("ADD", `c${turn}`),
    );
    expect(new Set(given.flat()).size).to.equal(16);
    const output = netErrorOf(() => allocateWithDcosNet("late")).reason;
    expect(output?.startsWith(String(reference("ADD", "late")))).to.equal(true);
  });

  it("alternate over many adds and deletes without losing a lease", () => {
    const alive = new Map<string, string[]>();
    for (let turn = 0; turn < 60; turn++) {
      const id = `c${turn}`;
      const leases = turn % 3 === 0 ? reference("ADD", id) : allocateWithDcosNet(id);
      expect(leases, id).to.be.an("array");
      for (const present of alive.values()) for (const one of leases) expect(present).not.to.include(one);
      alive.set(id, [...leases]);
      const [oldest] = alive.keys();
      if (alive.size < 6 || oldest === undefined) continue;
      if (turn % 2 === 0) reference("DEL", oldest);
      else expect(release(scratch.store(), eth0(oldest))).to.have.length(2);
      alive.delete(oldest);
    }
    expect(Object.keys(scratch.leases())).to.have.length(alive.size * 2);
  });
});
