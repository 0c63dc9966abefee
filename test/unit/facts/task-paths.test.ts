import { expect } from "chai";
import { generateRecords } from "../../../dns/naming.ts";
import { factName } from "../../../facts/fact.ts";
import { FactView } from "../../../facts/view.ts";
import { type Route, selectBackend, selectReach } from "../../../inventory/reach.ts";
import type { Task, TaskPort } from "../../../inventory/task.ts";
import { parseTaskVips } from "../../../l4lb/declare.ts";
import { assignmentFact, nodeFact, registeredTask, sampleTask, taskFact } from "../../support/cluster/facts.ts";

const OVERLAY = { address: "9.0.1.6", network: "dcos" };
const BACK = { address: "9.1.1.6", network: "back" };
const BRIDGE = { address: "10.88.8.2", network: "web" };
const ROUTED = { address: "172.30.0.2", network: "routed" };
const LAN = { address: "10.0.0.77", network: "lan" };
const ports = [{ protocol: "tcp", container: 80, host: 31_000, vips: ["/app:80"] }] as const;
const discovery = {
  visibility: "cluster",
  ports: [{ protocol: "tcp", number: 80, scope: "container", name: "http", network: "back" }],
} as const;
const REMOTE = { isOwn: false };
const MARATHON = { isOwn: false, followsMode: true };

function putNode(
  view: FactView,
  number: number,
  { bridges = ["10.88.8.1/24"], localSubnets = [] as string[] } = {},
): void {
  const fact = nodeFact(`n${number}`);
  const reserved = { interfaces: [`10.0.0.${number}/24`, ...bridges], localSubnets, dns: [], upstreams: [] };
  const body = { ...fact.body, addresses: [`10.0.0.${number}`], reserved };
  view.apply([{ type: "put", fact: { ...fact, body } }]);
}

/** Returns a node's view of a task on node 1. */
function setUp(overrides: Partial<Task>, self = "n2") {
  const view = new FactView(self);
  const fact = taskFact("n1", sampleTask(overrides));
  view.apply([{ type: "put", fact }]);
  for (const number of [2, 1]) putNode(view, number);
  view.apply([{ type: "put", fact: assignmentFact("n1", self, 1) }]);
  const task = () => view.snapshot().inventory.registrations.get(fact.key)?.body as Task;
  const reach = (route: Route): string => {
    const { addresses, port } = selectReach(task(), task().ports[0], route);
    return addresses.map((address) => `${address}:${port}`).join(" ");
  };
  return { view, fact, task, reach };
}

describe("the addresses of a port on another node", () => {
  for (const [name, task, route, expected] of [
    ["omit a single-host network", { addresses: [BRIDGE, OVERLAY] }, REMOTE, "9.0.1.6:80"],
    ["omit it from autoip", { addresses: [BRIDGE, OVERLAY] }, "task", "9.0.1.6:80"],
    ["omit it from containerip", { addresses: [BRIDGE, OVERLAY] }, "container", "9.0.1.6:80"],
    ["never lead to a local container", { addresses: [BRIDGE] }, REMOTE, ""],
    ["include a routed network", { addresses: [ROUTED] }, REMOTE, "172.30.0.2:80"],
    ["include the LAN", { addresses: [BRIDGE, LAN] }, REMOTE, "10.0.0.77:80"],
    ["include all overlays", { addresses: [OVERLAY, BACK] }, REMOTE, "9.0.1.6:80 9.1.1.6:80"],
    ["stay on the port's network", { addresses: [OVERLAY, BACK], discovery }, REMOTE, "9.1.1.6:80"],
    ["use the host port at layer 4", { addresses: [ROUTED], ports }, REMOTE, "10.0.0.1:31000"],
    ["skip it for marathon-lb", { addresses: [ROUTED], ports }, MARATHON, "172.30.0.2:80"],
    ["need it on a single-host network", { addresses: [BRIDGE], ports }, MARATHON, "10.0.0.1:31000"],
    ["need it in bridge mode", { addresses: [ROUTED], ports, mode: "bridge" }, MARATHON, "10.0.0.1:31000"],
  ] as const)
    it(name, () => expect(setUp(task).reach(route)).to.equal(expected));

  it("include the single-host network on the task's own node", () => {
    expect(setUp({ addresses: [BRIDGE] }, "n1").reach({ isOwn: true })).to.equal("10.88.8.2:80");
  });

  it("include a network with a shared gateway address if it is declared as routed, but prefer an overlay", () => {
    for (const [addresses, expected] of [
      [[BRIDGE], "10.88.8.2:80"],
      [[BRIDGE, OVERLAY], "9.0.1.6:80"],
    ] as const) {
      const { view, reach } = setUp({ addresses });
      view.setReach({ assumesRouted: true, prefersOverlays: false });
      expect([reach(REMOTE), reach("task")]).to.deep.equal([expected, expected]);
    }
  });

  it("skip the host port of a task on an overlay if overlays are preferred", () => {
    for (const [addresses, expected] of [
      [[OVERLAY], "9.0.1.6:80"],
      [[BRIDGE], "10.0.0.1:31000"],
    ] as const) {
      const { view, reach } = setUp({ addresses, ports });
      view.setReach({ assumesRouted: false, prefersOverlays: true });
      expect([reach(REMOTE), reach("task")]).to.deep.equal([expected, "10.0.0.1:31000"]);
    }
  });

  it("cause a warning if a virtual IP relies on that declaration", () => {
    const listProblems = (overrides: Partial<Task>) => {
      const { view, task } = setUp({ ports: [{ protocol: "tcp", container: 80, vips: ["/app:80"] }], ...overrides });
      view.setReach({ assumesRouted: true, prefersOverlays: false });
      return parseTaskVips(registeredTask(task()), false, new Set([4])).problems.join();
    };
    expect(listProblems({ addresses: [BRIDGE] })).to.include("may lead to a local container");
    for (const safe of [{ addresses: [BRIDGE, OVERLAY] }, { addresses: [BRIDGE], ports }, { addresses: [ROUTED] }])
      expect(listProblems(safe)).to.equal("");
  });

  it("follow the interfaces of both nodes, without changing the published fact", () => {
    const { view, fact, reach } = setUp({ addresses: [BRIDGE] });
    for (const number of [1, 2]) {
      putNode(view, number, { bridges: [] });
      expect(reach(REMOTE)).to.equal("10.88.8.2:80");
      putNode(view, number);
      expect(reach(REMOTE)).to.equal("");
    }
    expect(view.getFact("n1", factName(fact))).to.equal(fact);
    view.apply([{ type: "remove", owner: "n1", name: factName(fact) }]);
    expect(view.ownedBy("n1", "workload")).to.deep.equal([]);
  });

  it("give an SRV record a target on the port's network", () => {
    const records = generateRecords({ kind: "task", task: setUp({ addresses: [OVERLAY, BACK], discovery }).task() });
    const lookUp = (wanted: string) => records.filter(({ name }) => name === wanted).map(({ data }) => data);
    const [service] = lookUp("_http._app._tcp.marathon.autoip.dcos.thisdcos.directory");
    expect(lookUp(service?.type === "SRV" ? service.target : "")).to.deep.equal([{ type: "A", address: "9.1.1.6" }]);
  });
});

describe("a backend on another node while encryption is required", () => {
  const unmapped = [{ protocol: "tcp", container: 80, vips: ["/app:80"] }] as const;
  const at = (address: string) => ({ agent: { id: "S1", addresses: [address] } });

  function setUpRequired(overrides: Partial<Task>, self?: string) {
    const { view, task } = setUp(overrides, self);
    view.apply([{ type: "put", fact: assignmentFact("n1", "n1", 1) }]);
    view.setReach({ requiresEncryption: true });
    const backends = (route: Route): string => {
      const { addresses, port } = selectBackend(task(), task().ports[0] as TaskPort, route);
      return addresses.map((address) => `${address}:${port}`).join(" ");
    };
    return { view, task, backends };
  }

  for (const [name, task, route, expected] of [
    ["is at its overlay address", { addresses: [OVERLAY], ports: unmapped }, REMOTE, "9.0.1.6:80"],
    ["is at its host port", { addresses: [BRIDGE], ports, mode: "bridge" }, REMOTE, "10.0.0.1:31000"],
    ["is at its node's address", { addresses: [], ports: unmapped, mode: "host" }, REMOTE, "10.0.0.1:80"],
    ["is at its host port instead of a routed address", { addresses: [ROUTED], ports }, MARATHON, "10.0.0.1:31000"],
    ["is refused at a routed address", { addresses: [ROUTED], ports: unmapped }, MARATHON, ""],
    ["is refused on the LAN", { addresses: [LAN], ports: unmapped }, REMOTE, ""],
    ["is refused if a pool asks for its routed address", { addresses: [ROUTED], ports }, "container", ""],
    ["is used on a host that is not a node", { addresses: [], ports, ...at("10.0.0.9") }, REMOTE, "10.0.0.9:31000"],
  ] as const)
    it(name, () => expect(setUpRequired(task).backends(route)).to.equal(expected));

  it("is used at the address of an outside machine in a task file", () => {
    const framework = { id: "file.S1.lab", name: "lab" };
    const { backends } = setUpRequired({ addresses: [LAN], ports: unmapped, framework, ...at("10.0.0.1") });
    expect(backends(REMOTE)).to.equal("10.0.0.77:80");
  });

  it("is reported if it is refused, and returns with another mode", () => {
    const { view, task, backends } = setUpRequired({ addresses: [LAN], ports: unmapped });
    const { problems } = parseTaskVips(registeredTask(task()), false, new Set([4]));
    expect(problems.join()).to.include("encryption is required").and.include("10.0.0.77");
    view.setReach({ requiresEncryption: false });
    expect(backends(REMOTE)).to.equal("10.0.0.77:80");
  });

  it("is not refused on its own node", () => {
    expect(setUpRequired({ addresses: [LAN], ports: unmapped }, "n1").backends({ isOwn: true })).to.equal(
      "10.0.0.77:80",
    );
  });

  it("waits for its node's assignment", () => {
    const { view, backends } = setUpRequired({ addresses: [BRIDGE], ports, mode: "bridge" });
    const fact = assignmentFact("n1", "n1", 1);
    view.apply([{ type: "remove", owner: "n1", name: factName(fact) }]);
    expect(backends(REMOTE)).to.equal("");
    view.apply([{ type: "put", fact }]);
    expect(backends(REMOTE)).to.equal("10.0.0.1:31000");
  });
});

describe("an address on a network that its node reports as local", () => {
  const LOCAL = { localSubnets: ["10.88.8.0/24"] };
  const listAddresses = (task: Task): string[] =>
    generateRecords({ kind: "task", task }).flatMap(({ data }) => ("address" in data ? data.address : []));
  const isNamed = (task: Task): boolean => listAddresses(task).includes(BRIDGE.address);

  for (const [name, bridges] of [
    ["has the same subnet", ["10.88.8.1/24"]],
    ["has no such subnet", []],
  ] as const) {
    it(`is in no name and no backend on a node that ${name}`, () => {
      const { view, task, reach } = setUp({ addresses: [BRIDGE] });
      putNode(view, 2, { bridges: [...bridges] });
      putNode(view, 1, LOCAL);
      expect([REMOTE, MARATHON, "task"].map((route) => reach(route as Route)).join("")).to.equal("");
      expect(new Set(listAddresses(task()))).to.deep.equal(new Set(["10.0.0.1"]));
      expect(generateRecords({ kind: "task", task: task() }).filter(({ data }) => data.type === "PTR")).to.be.empty;
      expect(
        parseTaskVips(
          registeredTask({ ...task(), ports: [{ protocol: "tcp", container: 80, vips: ["/app:80"] }] }),
          false,
          new Set([4]),
        ).problems.join(),
      ).to.include("exists only on its own host");
    });
  }

  for (const mode of ["bridge", "container"] as const) {
    it(`is replaced by the host port in ${mode} mode`, () => {
      const { view, task, reach } = setUp({ addresses: [BRIDGE], ports, mode });
      expect(isNamed(task()), "on an ordinary bridge").to.equal(true);
      putNode(view, 1, LOCAL);
      for (const route of [REMOTE, MARATHON, "task"] as const) expect(reach(route)).to.equal("10.0.0.1:31000");
      expect(isNamed(task())).to.equal(false);
    });
  }

  it("stays in use on its own node", () => {
    const { view, task, reach } = setUp({ addresses: [BRIDGE] }, "n1");
    putNode(view, 1, LOCAL);
    expect([reach({ isOwn: true }), reach("task"), isNamed(task())]).to.deep.equal([
      "10.88.8.2:80",
      "10.88.8.2:80",
      true,
    ]);
  });

  it("counts as routed if that is declared, unless it would lead to a local container", () => {
    const { view, task, reach } = setUp({ addresses: [BRIDGE] });
    view.setReach({ assumesRouted: true, prefersOverlays: false });
    putNode(view, 1, LOCAL);
    expect([reach(REMOTE), isNamed(task())]).to.deep.equal(["", false]);
    putNode(view, 2, { bridges: [] });
    expect([reach(REMOTE), isNamed(task())]).to.deep.equal(["10.88.8.2:80", true]);
  });

  it("is recognized for Mesos-DNS only on that node", () => {
    const { view } = setUp({});
    putNode(view, 1, LOCAL);
    expect(["10.0.0.1", "10.0.0.2"].map((host) => view.isHostLocal(BRIDGE.address, [host]))).to.deep.equal([
      true,
      false,
    ]);
  });
});

describe("the tasks of a node that has not listed its interfaces, in the view of a joining node", () => {
  it("do not change when the node learns the overlays", () => {
    const view = new FactView("n2");
    const fact = taskFact("n1", sampleTask({ addresses: [OVERLAY], agent: { id: "S1", addresses: ["10.0.0.1"] } }));
    const older = nodeFact("n1");
    putNode(view, 2);
    view.apply([
      { type: "put", fact: { ...older, body: { ...older.body, addresses: ["10.0.0.1"] } } },
      { type: "put", fact },
    ]);
    const before = view.snapshot().workloads;
    view.apply([{ type: "put", fact: assignmentFact("n1", "n2", 1) }]);
    expect(view.snapshot().workloads === before).to.equal(true);
  });
});
