import { expect } from "chai";
import * as fc from "fast-check";
import type { Change, Dataplane } from "../../../l4lb/dataplane.ts";
import { planServices } from "../../../l4lb/plan.ts";
import { parseIp } from "../../../lib/address.ts";
import { snapshot } from "../../kernel/fixture.ts";
import { eventuallyEquals } from "../lab/lab.ts";
import { REPLY_MS } from "../wait.ts";
import type { VipFixture } from "./vip-behaviour.ts";
import { ADDRESS } from "./vip-network.ts";
import { service, services, sorted } from "./vip-services.ts";

const THREE = [service("tcp 11.0.0.1:80", ADDRESS[4].far), service("tcp [fd11::1]:80", ADDRESS[6].far)];

/** Declares the kernel state tests. */
export function stateCases(current: () => VipFixture): void {
  it("reads back the applied state from any instance and plans no further changes", async () => {
    const { plane, want, harness, network, cgroup } = current();
    await fc.assert(
      fc.property(services, services, (first, second) => {
        want(...first);
        want(...second);
        const other = harness.open(network.node, cgroup);
        try {
          expect(other.prepare().created).to.deep.equal([]);
          expect(sorted(other.read())).to.deep.equal(sorted(second));
          expect(planServices(other.read(), second)).to.deep.equal([]);
        } finally {
          other.close();
        }
      }),
      { numRuns: 25 },
    );
    expect(planServices(plane.read(), []).map((change) => change.do)).to.not.include("put");
  });

  it("a new instance takes over the existing services and connections", async () => {
    const { peers, want, harness, network, cgroup } = current();
    const [first, second] = ADDRESS[4].far;
    want(service("tcp 11.0.0.1:80", [first]));
    const connection = await peers.client.open("tcp", { address: "11.0.0.1", port: 80 });
    const successor = harness.open(network.node, cgroup);
    try {
      successor.prepare();
      expect(await connection.exchange("on")).to.equal(`${first} on`);
      settle(successor, [service("tcp 11.0.0.1:80", [second])]);
      expect(await connection.exchange("off")).to.equal("closed");
      expect(await peers.client.probe({ address: "11.0.0.1", port: 80 }, 5)).to.deep.equal({ [second]: 5 });
      settle(successor, []);
    } finally {
      successor.close();
      await connection.close();
    }
  });

  it("preparing again creates nothing and does not interrupt traffic", async () => {
    const { peers, plane, want } = current();
    want(...THREE);
    const connection = await peers.client.open("tcp", { address: "11.0.0.1", port: 80 });
    const [server = ""] = connection.greeting.split(" ");
    for (let times = 0; times < 3; times++) expect(plane.prepare().created).to.deep.equal([]);
    expect(await connection.exchange("here")).to.equal(`${server} here`);
    await connection.close();
  });

  it("accepts removing a missing service and adding an existing one", async () => {
    const { peers, plane, want } = current();
    want(...THREE);
    const [first] = THREE;
    if (first === undefined) throw new Error("no service");
    const key = { protocol: "tcp", ip: parseIp("11.0.0.7"), port: 7 } as const;
    const changes: Change[] = [
      { do: "delete", key, before: undefined },
      { do: "put", service: first, before: first },
    ];
    expect(plane.apply(changes)).to.deep.equal([undefined, undefined]);
    expect(sorted(plane.read())).to.deep.equal(sorted(THREE));
    const responses = await peers.client.probe({ address: "11.0.0.1", port: 80 }, 10);
    expect(ADDRESS[4].far).to.include.members(Object.keys(responses));
  });

  it("rejects an invalid change and applies the rest of the batch", async () => {
    const { peers, plane } = current();
    const [first] = ADDRESS[4].far;
    const good = service("tcp 11.0.0.1:80", [first]);
    const mixed = { ...service("tcp 11.0.0.2:80", []), backends: service("tcp [fd11::2]:80", ["fd88::11"]).backends };
    const outcome = plane.apply([
      { do: "put", service: mixed, before: undefined },
      { do: "put", service: good, before: undefined },
    ]);
    expect(outcome[0]).to.be.instanceOf(Error);
    expect(outcome[0]?.message).to.include("11.0.0.2");
    expect(outcome[1]).to.equal(undefined);
    expect(await peers.client.probe({ address: "11.0.0.1", port: 80 }, 3)).to.deep.equal({ [first]: 3 });
  });

  it("reports counters for the current services and backends", async () => {
    const { peers, plane, want } = current();
    want(...THREE);
    await peers.client.probe({ address: "11.0.0.1", port: 80 }, 3);
    const named = (await plane.counters()).map(({ key, backends }) => ({
      ip: key.ip,
      port: key.port,
      backends: backends.map(({ ip, port }) => ({ ip, port })),
    }));
    const expected = THREE.map(({ ip, port, backends }) => ({
      ip,
      port,
      backends: backends.map((backend) => ({ ip: backend.ip, port: backend.port })),
    }));
    expect(named).to.have.deep.members(expected);
  });

  it("counts open connections as active, also during a drain, but not closed ones", async () => {
    const { peers, plane, want } = current();
    want(...THREE);
    const targets = ["11.0.0.1", "fd11::1"].map((address) => ({ address, port: 80 }));
    const readActive = async () =>
      (await plane.counters())
        .toSorted((a, b) => a.key.ip.family - b.key.ip.family)
        .map(({ backends }) => backends.reduce((sum, { active = 0 }) => sum + active, 0))
        .join();
    // The limit is shorter than the two minutes for which the kernel remembers a closed connection.
    const expectActive = (expected: number[]) => eventuallyEquals(REPLY_MS, readActive, expected.join());
    for (const target of targets) await peers.client.probe(target, 5);
    const open = await Promise.all([...targets, ...targets.slice(1)].map((each) => peers.client.open("tcp", each)));
    await expectActive([1, 2]);
    want(...THREE.map((each) => ({ ...each, backends: each.backends.map((backend) => ({ ...backend, weight: 0 })) })));
    await expectActive([1, 2]);
    for (const connection of open) await connection.close();
    await expectActive([0, 0]);
  });

  it("detects and repairs each kind of drift", async () => {
    const { harness, network, peers, plane, want } = current();
    for (const { what, do: damage } of harness.damages) {
      want(...THREE);
      damage(network.node);
      const { created } = plane.prepare();
      const changes = planServices(plane.read(), THREE);
      expect(created.length + changes.length, `${what} is seen`).to.be.greaterThan(0);
      expect(plane.apply(changes), what).to.deep.equal(changes.map(() => undefined));
      expect(plane.prepare().created, what).to.deep.equal([]);
      expect(planServices(plane.read(), THREE), what).to.deep.equal([]);
      for (const [address, family] of [
        ["11.0.0.1", 4],
        ["fd11::1", 6],
      ] as const) {
        for (const peer of [peers.node, peers.client, peers.job]) {
          const responses = await peer.probe({ address, port: 80 }, 4);
          expect(ADDRESS[family].far, `${what}: ${JSON.stringify(responses)}`).to.include.members(
            Object.keys(responses),
          );
        }
      }
    }
  });

  it("leaves foreign objects unchanged", () => {
    const { harness, network, plane, want } = current();
    harness.foreign.make(network.node);
    const before = harness.foreign.look(network.node);
    expect(before).to.not.equal("");
    want(...THREE);
    expect(sorted(plane.read())).to.deep.equal(sorted(THREE));
    want(service("tcp 11.0.0.2:80", ["10.88.0.11"]));
    want();
    expect(harness.foreign.look(network.node)).to.equal(before);
    plane.remove();
    expect(harness.foreign.look(network.node)).to.equal(before);
  });

  it("removes all its resources and can recreate them", async () => {
    const { harness, network, peers, plane, want } = current();
    plane.remove();
    const snapshotState = () => ({ ...withoutIndexes(snapshot(network.node)), left: harness.left(network.node) });
    const before = snapshotState();
    expect(plane.prepare().created).to.not.deep.equal([]);
    want(...THREE);
    plane.remove();
    expect(snapshotState()).to.deep.equal(before);
    plane.remove();
    expect(snapshotState(), "removed twice").to.deep.equal(before);
    plane.prepare();
    want(...THREE);
    const responses = await peers.client.probe({ address: "fd11::1", port: 80 }, 4);
    expect(ADDRESS[6].far).to.include.members(Object.keys(responses));
  });
}

function settle(plane: Dataplane, wanted: Parameters<typeof planServices>[1]): void {
  const changes = planServices(plane.read(), wanted);
  expect(plane.apply(changes)).to.deep.equal(changes.map(() => undefined));
}

function withoutIndexes(state: ReturnType<typeof snapshot>) {
  return { ...state, links: state.links.map(({ name, kind }) => `${name} ${kind}`) };
}
