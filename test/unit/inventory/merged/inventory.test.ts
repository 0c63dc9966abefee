import { expect } from "chai";
import * as fc from "fast-check";
import { type Fact, factName } from "../../../../facts/fact.ts";
import type { FactChange } from "../../../../facts/view.ts";
import type { ContainerReport } from "../../../../inventory/container.ts";
import { matchWorkloads } from "../../../../inventory/find.ts";
import type { Lease } from "../../../../inventory/local/workloads.ts";
import { formatInstance, formatService, type Inventory } from "../../../../inventory/workload.ts";
import { withContainer } from "../../../support/cluster/endpoints.ts";
import {
  assignmentFact,
  joinFacts,
  nodeFact,
  sampleTask,
  taskFact,
  taskOf,
  workloadFact,
} from "../../../support/cluster/facts.ts";
import {
  addedLease,
  attachmentFact,
  composeFact,
  containerFact,
  localContainerFact,
  localTaskFact,
  viewWith,
} from "../../../support/cluster/inventory.ts";

const ID = "ab".repeat(32);
const SHORT_ID = ID.slice(0, 12);
const [FIRST, SECOND] = ["9.0.1.6", "9.0.1.7"];

const inventoryOf = (...facts: Fact[]): Inventory => viewWith(...facts).snapshot().inventory;
const summarize = (inventory: Inventory): string[] =>
  [...inventory.values()]
    .map((each) => [each.runtime, formatService(each), formatInstance(each), ...each.addresses.map((a) => a.address)])
    .map((words) => words.join(" "))
    .sort();
const removal = (fact: Fact): FactChange => ({ type: "remove", owner: fact.owner, name: factName(fact) });

/** Applies a change to the expected facts, and returns it. */
function record(current: Map<string, Fact>, fact: Fact, isPut: boolean): FactChange {
  const key = `${fact.owner} ${factName(fact)}`;
  if (isPut) current.set(key, fact);
  else current.delete(key);
  return isPut ? { type: "put", fact } : removal(fact);
}

const MESOS = taskFact("n1", sampleTask());
const COMPOSE = composeFact("n1", "hello", "db", FIRST, SHORT_ID);
const labeled = (name: string) =>
  localTaskFact("n1", "docker", "docker", { id: ID, name, identity: COMPOSE.body.container?.identity ?? {} });
const LABELED = labeled("hello-db-1");
const MESOS_CONTAINER = containerFact("n1", "mesos-1", FIRST, {
  runtime: "mesos",
  networks: [{ overlay: "dcos", network: "dcos", addresses: [FIRST, SECOND], aliases: [] }],
});
/** Returns the record of `MESOS` with further parts. */
const extendMesos = (lease: Partial<Lease>, container?: ContainerReport) =>
  workloadFact("n1", {
    tasks: MESOS.body.tasks,
    container,
    leases: { [MESOS.key]: addedLease({ dockerId: container?.id, ...lease }) },
  });
const PODMAN = [
  containerFact("n1", "shop_db", FIRST, { id: `cni.${SHORT_ID}`, runtime: "podman" }),
  ...["shop_db", "db"].map((name, index) =>
    localTaskFact("n1", "file", "podman", { id: `${SHORT_ID}.${index}`, name }),
  ),
];
const RANGES = [{ protocol: "tcp", host: 8080, container: 80, count: 2 }] as const;
const WITH_HOST_PORTS = extendMesos({ hostPorts: [{ addresses: [FIRST], ranges: RANGES }] });
const TWO_NETWORKS = [
  { network: "back", addresses: ["10.91.0.2"], aliases: [] },
  { overlay: "dcos", network: "dcos", addresses: [FIRST], aliases: [] },
];

describe("the inventory", () => {
  const cases: [string, Fact[], string][] = [
    ["a Mesos task", [MESOS], `mesos app.marathon app.1@host1 ${FIRST}`],
    [
      "a task that a Mesos master reports",
      [taskFact("n1", sampleTask({ observer: "master", agent: { id: "S2", addresses: ["10.0.0.2"] } }))],
      `mesos app.marathon app.1@host2 ${FIRST}`,
    ],
    [
      "a task of mesos-compose",
      [
        taskFact(
          "n1",
          sampleTask({ name: "mc:shop:web", discovery: { name: "mc.shop.web", visibility: "cluster", ports: [] } }),
        ),
      ],
      `mesos web.shop app.1@host1 ${FIRST}`,
    ],
    ["a task in host mode", [taskFact("n1", sampleTask({ mode: "host" }))], "mesos app.marathon app.1@host1"],
    ["a task file", [localTaskFact("n2", "file", "shop", { id: "a" })], `file app.shop a@host2 ${FIRST}`],
    ["a Docker container without labels", [containerFact("n1", "web", FIRST)], `docker web.docker web@host1 ${FIRST}`],
    ["a Compose container", [COMPOSE], `docker db.hello hello-db-1@host1 ${FIRST}`],
    ["a Compose container with a task", [COMPOSE, LABELED], `docker db.hello hello-db-1@host1 ${FIRST}`],
    ["a container that a label names", [COMPOSE, labeled("my api")], `docker my api.hello hello-db-1@host1 ${FIRST}`],
    ["a Podman container with an alias", PODMAN, `podman shop_db.podman shop_db@host1 ${FIRST}`],
    [
      "a nerdctl container",
      [containerFact("n1", "web", FIRST, { id: "cni.1", runtime: "nerdctl", group: "ci" })],
      `containerd web.ci web@host1 ${FIRST}`,
    ],
    [
      "a container on an overlay and a local network",
      [containerFact("n2", "web", FIRST, { networks: TWO_NETWORKS })],
      `docker web.docker web@host2 ${FIRST} 10.91.0.2`,
    ],
    ["a container of an unknown runtime", [attachmentFact("n1", "job", FIRST)], `cni job.cni job@host1 ${FIRST}`],
    [
      "a Mesos task with an address that only its lease shows",
      [extendMesos({ addresses: [FIRST, SECOND] })],
      `mesos app.marathon app.1@host1 ${FIRST} ${SECOND}`,
    ],
    [
      "a Mesos task with an address that only Docker reports",
      [extendMesos({}, MESOS_CONTAINER.body.container)],
      `mesos app.marathon app.1@host1 ${FIRST} ${SECOND}`,
    ],
  ];
  for (const [title, facts, expected] of cases) {
    it(`has one workload for ${title}`, () => {
      const inventory = inventoryOf(...facts);
      expect(summarize(inventory)).to.deep.equal([expected]);
      for (const workload of inventory.values()) {
        expect(inventory.get(workload.id)).to.deep.equal(workload);
        for (const names of inventory.names()) expect(workload).to.deep.include(names);
        expect([...inventory.containers()]).to.deep.equal(
          workload.container || workload.tasks.length === 0 ? [workload] : [],
        );
        for (const task of workload.tasks) expect(inventory.ofTask(task)).to.deep.equal(workload);
        for (const { address } of workload.addresses) expect(inventory.claimants(address)).to.deep.equal([workload]);
      }
    });
  }

  it("keeps the names of released selectors", () => {
    const selector = { framework: "docker", name: "hello-db-1" };
    expect(inventoryOf(COMPOSE).at(FIRST)).to.deep.include({ selector, kind: "container" });
    expect(inventoryOf(COMPOSE, LABELED).at(FIRST)).to.deep.include({ selector, kind: "task" });
  });

  it("gives a Mesos task's container no identity before Mesos reports the task", () => {
    const inventory = inventoryOf(MESOS_CONTAINER);
    expect(inventory.at(FIRST)).to.equal(undefined);
    expect(inventory.claimants(FIRST)).to.have.lengthOf(1);
  });

  it("does not merge the reports of different nodes, and lets the later one hold the address", () => {
    const inventory = inventoryOf(MESOS, { ...attachmentFact("n2", "job", FIRST, SECOND), observedAt: 2000 });
    expect(summarize(inventory)).to.have.lengthOf(2);
    expect([FIRST, SECOND].map((address) => inventory.at(address)?.service)).to.deep.equal(["job", "job"]);
  });

  it("finds the holder of a local address only on its own node", () => {
    const [own, other] = [localContainerFact("n1", "a", "10.91.0.2"), localContainerFact("n2", "b", "10.91.0.2")];
    expect(inventoryOf(own, { ...other, observedAt: 2000 }).at("10.91.0.2")?.service).to.equal("a");
    expect(inventoryOf(other).at("10.91.0.2")).to.equal(undefined);
  });

  it("represents a pod by its first task", () => {
    const tasks = ["a", "b"].map((id, index) => taskFact("n1", sampleTask({ id, executor: "pod", at: 1000 + index })));
    expect(inventoryOf(...tasks).at(FIRST)?.instance).to.equal("a");
  });

  it("adds published ports to the declared ones", () => {
    expect(inventoryOf(WITH_HOST_PORTS).at(FIRST)?.ports).to.deep.equal([
      { protocol: "tcp", host: 8080, container: 80, name: "http", vips: ["/app:80"] },
      { protocol: "tcp", host: 8081, container: 81, vips: [] },
    ]);
  });

  it("finds a Mesos task by the name and the ID of its Docker container", () => {
    const inventory = inventoryOf(extendMesos({}, withContainer(MESOS_CONTAINER, { id: SHORT_ID }).body.container));
    for (const word of ["mesos-1", SHORT_ID, SHORT_ID.slice(0, 6), ID])
      expect(
        matchWorkloads(inventory, word).map(({ id }) => id),
        word,
      ).to.deep.equal([MESOS.key]);
  });

  it("takes the instance of a renamed Docker task from a report without networks", () => {
    const task = localTaskFact("n1", "docker", "docker", { id: ID, name: "api", mode: "host" });
    const fact = localContainerFact("n1", "api-blue", FIRST, SHORT_ID);
    const inventory = inventoryOf(task, withContainer(fact, { networks: [] }));
    expect(summarize(inventory)).to.deep.equal(["docker api.docker api-blue@host1"]);
  });

  it("lists the exposed ports of a container without a task", () => {
    const fact = containerFact("n1", "db", FIRST, { ports: [{ protocol: "tcp", container: 5432 }] });
    expect(inventoryOf(fact).at(FIRST)?.ports).to.deep.equal([{ protocol: "tcp", container: 5432, vips: [] }]);
  });

  it("keeps the overlays while the node has no assignment", () => {
    const view = viewWith();
    view.apply([removal(assignmentFact("n1", "n1", 1))]);
    expect(view.snapshot().inventory.overlayOf(FIRST)).to.equal("dcos");
  });

  it("reports only the changed workload", () => {
    const view = viewWith(MESOS, containerFact("n2", "web", "9.0.2.2"));
    const before = view.snapshot().inventory;
    view.apply([{ type: "put", fact: taskFact("n1", sampleTask({ health: "healthy" })) }]);
    expect([...view.snapshot().inventory.since(before)]).to.deep.equal([MESOS.key]);
  });

  it("reports only the workloads in the range of a new or removed overlay", () => {
    const inside = taskFact("n2", sampleTask({ id: "inside", addresses: [{ address: "10.64.2.2" }] }));
    const view = viewWith(MESOS, inside);
    const assignment = assignmentFact("n1", "n1", 1);
    const added = assignment.body.overlays.map((each) => ({
      ...each,
      name: "shop",
      range: { subnet: "10.64.0.0/16", prefix: 24 },
      subnet: "10.64.1.0/24",
    }));
    const extended = { ...assignment, body: { ...assignment.body, overlays: [...assignment.body.overlays, ...added] } };
    const inventories = [assignment, extended, assignment, extended].map((fact) => {
      view.apply([{ type: "put", fact }]);
      return view.snapshot().inventory;
    });
    const [first, second, third, fourth] = inventories as [Inventory, Inventory, Inventory, Inventory];
    expect([second.since(first), third.since(second), fourth.since(first)].map((ids) => [...ids])).to.deep.equal([
      [inside.key],
      [inside.key],
      [inside.key],
    ]);
    expect(inventories.map((each) => each.get(inside.key)?.addresses[0]?.scope)).to.deep.equal([
      "routed",
      "overlay",
      "routed",
      "overlay",
    ]);
  });

  it("reports the workloads of a new node without reading the other tasks", () => {
    const agent = { id: "S3", addresses: ["10.0.0.3"] };
    const reported = taskFact("n1", sampleTask({ id: "early", observer: "master", agent }));
    const other = taskFact("n2", sampleTask({ id: "other", observer: "node" }));
    let reads = 0;
    const watched = Object.defineProperty({ ...other }, "body", { get: () => ++reads && other.body });
    const view = viewWith(reported, watched);
    const [before, node] = [view.snapshot().inventory, nodeFact("n3")];
    reads = 0;
    view.apply([{ type: "put", fact: { ...node, body: { ...node.body, addresses: agent.addresses } } }]);
    expect([[...view.snapshot().inventory.since(before)], reads]).to.deep.equal([[reported.key], 0]);
  });

  it("places a master's task on the latest node with its address, without reading the other nodes", () => {
    const agent = { id: "S3", addresses: ["10.0.0.3"] };
    const reported = taskFact("n1", sampleTask({ observer: "master", agent }));
    const claim = (id: string, observedAt: number): Fact => {
      const node = nodeFact(id);
      return { ...node, observedAt, body: { ...node.body, addresses: agent.addresses } };
    };
    const other = nodeFact("n9");
    let reads = 0;
    const view = viewWith(reported, Object.defineProperty({ ...other }, "body", { get: () => ++reads && other.body }));
    const first = view.snapshot().inventory;
    const place = (change: FactChange) => {
      view.apply([change]);
      return view.snapshot().inventory.get(reported.key)?.node;
    };
    const [earlier, later] = [claim("n3", 1), claim("n4", 2)];
    expect(place({ type: "put", fact: later })).to.equal("n4");
    reads = 0;
    expect([place({ type: "put", fact: earlier }), place(removal(later))]).to.deep.equal(["n4", "n3"]);
    expect([first.get(reported.key)?.node, reads]).to.deep.equal(["S3", 0]);
  });

  it("equals a new inventory after any changes, and reports every workload that differs", async () => {
    const moved = nodeFact("n2");
    const facts = [
      ...cases.flatMap(([, each]) => [...each, ...joinFacts(...each)]),
      MESOS_CONTAINER,
      WITH_HOST_PORTS,
      extendMesos({ addresses: [SECOND], hostPorts: [{ addresses: [SECOND], ranges: RANGES }] }),
      taskFact("n2", sampleTask({ observer: "master", at: 2_000_000 })),
      workloadFact("n1", { leases: { [MESOS.key]: addedLease({ addresses: [SECOND] }) } }),
      { ...taskFact("n2", taskOf(LABELED)), observedAt: 2000 },
      attachmentFact("n1", "uuid", SECOND),
      { ...moved, body: { ...moved.body, addresses: ["10.0.0.9"] } },
    ];
    const index = (inventory: Inventory) => new Map(inventory.values().map((each) => [each.id, each]));
    const batches = fc.array(fc.array(fc.tuple(fc.constantFrom(...facts), fc.boolean()), { maxLength: 4 }));
    await fc.assert(
      fc.property(batches, (steps) => {
        const view = viewWith();
        const current = new Map<string, Fact>();
        for (const batch of steps) {
          const before = view.snapshot().inventory;
          view.apply(batch.map(([fact, isPut]) => record(current, fact, isPut || fact.kind === "node")));
          const { inventory } = view.snapshot();
          const [old, now, fresh] = [index(before), index(inventory), inventoryOf(...current.values())];
          expect(now).to.deep.equal(index(fresh));
          for (const address of [FIRST, SECOND]) expect(inventory.at(address)).to.deep.equal(fresh.at(address));
          const differing = [...old.keys(), ...now.keys()].filter((id) => !Bun.deepEquals(old.get(id), now.get(id)));
          expect([...inventory.since(before)]).to.include.members(differing);
          const named = differing.filter((id) => (old.get(id)?.container ?? now.get(id)?.container) !== undefined);
          expect(inventory.containersSince(before)).to.include.members(named);
        }
      }),
    );
  });

  it("is not kept alive by a workload with host ports", async () => {
    const kept = Array.from({ length: 40 }, () => {
      const { inventory } = viewWith(WITH_HOST_PORTS).snapshot();
      return { workload: inventory.at(FIRST), inventory: new WeakRef(inventory) };
    });
    // A weak reference holds its target until the current task ends.
    await Bun.sleep(0);
    Bun.gc(true);
    // The collector scans the stack conservatively, so a few inventories can survive.
    expect(kept.filter(({ inventory }) => inventory.deref() !== undefined).length).to.be.below(20);
    expect(kept[0]?.workload?.ports.map(({ host }) => host)).to.include(8081);
  });
});
