import { expect } from "chai";
import { HolderFinder } from "../../../../../diagnosis/traffic/agent/holders.ts";
import { MAX_NAMED_ADDRESSES, PairNamer } from "../../../../../diagnosis/traffic/agent/naming.ts";
import { addTargets } from "../../../../../diagnosis/traffic/agent/targets.ts";
import { formatTrafficParty } from "../../../../../diagnosis/traffic/format.ts";
import { FactView } from "../../../../../facts/view.ts";
import { keyOfTask, type Task } from "../../../../../inventory/task.ts";
import { composeReplica } from "../../../../support/agent/sample-workloads.ts";
import { endpointFact, sampleContainer } from "../../../../support/cluster/endpoints.ts";
import { nodeFact, sampleTask, taskFact, workloadFact } from "../../../../support/cluster/facts.ts";
import { addedLease } from "../../../../support/cluster/inventory.ts";
import { finish } from "../../../../support/diagnosis/traffic-pairs.ts";

function setUp() {
  const view = new FactView("a");
  const time = { now: 0 };
  const isOverlayAddress = (address: string): boolean => address.startsWith("9.");
  const finder = new HolderFinder(view, "a", () => time.now);
  const nodeAt = (address: string) => (address === "10.0.0.1" ? { node: "a", name: "a" } : undefined);
  const namer = new PairNamer({
    nodeAt,
    isOverlayAddress,
    dnsAddresses: new Set(["198.51.100.1"]),
    now: () => time.now,
  });
  view.apply(["a", "b"].map((owner) => ({ type: "put", fact: nodeFact(owner) })));
  const start = (owner: string, name: string, overrides: Partial<Task> = {}): (() => void) => {
    const task = sampleTask({ id: name, name, ...overrides });
    view.apply([{ type: "put", fact: taskFact(owner, task) }]);
    return () => void view.apply([{ type: "remove", owner, name: `workload/${keyOfTask(task)}` }]);
  };
  const nameServer = (destination: string, port = 80): string[] => {
    const edge = { protocol: "tcp", client: "10.0.0.1", destination, port, backend: destination } as const;
    const edges = finish(addTargets([edge], []));
    const holders = finish(finder.find(edges));
    return edges
      .map((each) => namer.nameEdge(each, holders))
      .map((pair) => `${formatTrafficParty(pair.server)}:${pair.port}`);
  };
  return { view, time, start, nameServer };
}

describe("naming traffic", () => {
  it("names replicas by their service, and separates projects that use one container name", () => {
    const { view, nameServer } = setUp();
    const facts = [
      composeReplica("a", "app", "web.shop", "9.0.1.2"),
      composeReplica("a", "shop-web-2", "web.shop", "9.0.2.2"),
      composeReplica("a", "app", "web.blog", "9.0.2.3"),
    ];
    view.apply(facts.map((fact) => ({ type: "put", fact })));
    const names = ["9.0.1.2", "9.0.2.2", "9.0.2.3"].flatMap((address) => nameServer(address));
    expect(names).to.deep.equal(["web.shop:80", "web.shop:80", "web.blog:80"]);
  });

  it("follows an address from one task to the next, and remembers an ended task for a while", () => {
    const { time, start, nameServer } = setUp();
    start("a", "first")();
    expect(nameServer("9.0.1.6")).to.deep.equal(["first.marathon:80"]);
    const stop = start("a", "second");
    expect(nameServer("9.0.1.6")).to.deep.equal(["second.marathon:80"]);
    time.now += 600_000;
    stop();
    expect(nameServer("9.0.1.6")).to.deep.equal(["second.marathon:80"]);
    time.now += 600_000;
    expect(nameServer("9.0.1.6")).to.deep.equal(["unknown 9.0.1.6:80"]);
  });

  it("names each address of an unlabeled container, also after it has left a network", () => {
    const { view, nameServer } = setUp();
    const networks = ["9.0.2.2", "9.1.2.2"].map((address, index) => ({ overlay: `o${index}`, addresses: [address] }));
    for (const attached of [networks, networks.slice(1)]) {
      view.apply([{ type: "put", fact: endpointFact("b", "db", ...attached) }]);
      expect([...nameServer("9.0.2.2"), ...nameServer("9.1.2.2")]).to.deep.equal(["db.docker:80", "db.docker:80"]);
    }
  });

  it("finds tasks by host port, and ignores the local bridges of other nodes", () => {
    const { start, nameServer } = setUp();
    const ports = [{ protocol: "tcp", host: 31_000, container: 80, vips: [] }] as const;
    start("b", "mapped", { mode: "bridge", addresses: [{ address: "172.17.0.2" }], ports });
    start("a", "plain", { mode: "host", addresses: [], ports: [{ protocol: "tcp", container: 5432, vips: [] }] });
    expect([31_000, 5432, 22].flatMap((port) => nameServer("10.0.0.1", port))).to.deep.equal([
      "mapped.marathon:80",
      "plain.marathon:5432",
      "node a:22",
    ]);
    expect(nameServer("172.17.0.2")).to.deep.equal(["external 172.17.0.2:80"]);
    expect(nameServer("198.51.100.1", 53)).to.deep.equal(["DNS:53"]);
  });

  it("finds an unlabeled container by a published port of its node", () => {
    const { view, nameServer } = setUp();
    const node = nodeFact("b");
    const ranges = [{ protocol: "tcp", host: 8080, container: 80, count: 2 }] as const;
    const container = sampleContainer("db", { overlay: "dcos", addresses: ["9.0.2.2"] });
    const facts = [
      { ...node, version: 2, body: { ...node.body, addresses: ["10.0.0.2"] } },
      workloadFact("b", { container, leases: { db: addedLease({ hostPorts: [{ addresses: ["9.0.2.2"], ranges }] }) } }),
    ];
    view.apply(facts.map((fact) => ({ type: "put", fact })));
    expect([8081, 8082].flatMap((port) => nameServer("10.0.0.2", port))).to.deep.equal([
      "db.docker:81",
      "external 10.0.0.2:8082",
    ]);
    expect(nameServer("10.0.0.1", 8081)).to.deep.equal(["node a:8081"]);
  });

  it("lists a limited number of addresses separately", () => {
    const { time, nameServer } = setUp();
    for (let host = 1; host <= MAX_NAMED_ADDRESSES; host++) nameServer(`203.0.113.${host}`);
    expect(nameServer("192.0.2.1")).to.deep.equal(["external other addresses:80"]);
    expect(nameServer("203.0.113.1")).to.deep.equal(["external 203.0.113.1:80"]);
    time.now += 7_200_000;
    expect(nameServer("192.0.2.1")).to.deep.equal(["external 192.0.2.1:80"]);
  });
});
