import { expect } from "chai";
import { LocalFacts } from "../../../../cluster/view/local-facts.ts";
import { decodeFact, encodeFact } from "../../../../facts/codec.ts";
import { factName } from "../../../../facts/fact.ts";
import type { GossipedValue } from "../../../../facts/gossiped.ts";
import { Publisher } from "../../../../facts/publisher.ts";
import type { Source, SourceSink } from "../../../../inventory/adapters/source.ts";
import type { ContainerReport } from "../../../../inventory/container.ts";
import { createPublishingSink } from "../../../../inventory/local/sink.ts";
import { TaskSources } from "../../../../inventory/local/sources.ts";
import { isReachable } from "../../../../inventory/reachable.ts";
import { keyOfTask, type Task, taskRef } from "../../../../inventory/task.ts";
import { SILENT_LOG as log } from "../../../support/cluster/definition.ts";
import { sampleContainer } from "../../../support/cluster/endpoints.ts";
import { publishContainer, publishTask, sampleTask, taskFact, workloadFact } from "../../../support/cluster/facts.ts";
import { addedLease, unreportedLease, viewWith } from "../../../support/cluster/inventory.ts";
import { fakeClock } from "../../../support/fake-clock.ts";

const ID = "ab".repeat(32);
const SHORT_ID = ID.slice(0, 12);
const PODMAN_ID = `cni.${SHORT_ID}`;
const [ADDRESS, EXTRA] = ["9.0.1.6", "9.0.1.7"];
const HOST_PORTS = [
  { addresses: [ADDRESS], ranges: [{ protocol: "tcp", host: 8080, container: 80, count: 1 }] },
] as const;
const LEASE = addedLease({ addresses: [EXTRA], hostPorts: HOST_PORTS });

const report = (id: string, fields: Partial<ContainerReport> = {}): ContainerReport => ({
  ...sampleContainer("web", { overlay: "dcos", addresses: [ADDRESS] }),
  id,
  ...fields,
});
const DOCKER_TASK = sampleTask({ id: ID, name: "web", framework: { id: "docker.n1.docker", name: "docker" } });
const MESOS_TASK = sampleTask({ at: 1 });
const MESOS_KEY = keyOfTask(MESOS_TASK);
const MESOS_CONTAINER = report(SHORT_ID, { runtime: "mesos" });
const aliasTask = (number: number, name = `alias-${number}`): Task =>
  sampleTask({ id: `${SHORT_ID}.${number}`, name, framework: { id: "file.n1.podman", name: "podman" } });

/** Starts node n1, with the facts of `previous` if it is given. */
function start(previous?: { readonly facts: LocalFacts }) {
  const clock = fakeClock();
  const facts = new LocalFacts({ id: "n1", clock, log, previousState: previous?.facts.state() });
  const { publisher, view } = facts;
  const problems: string[] = [];
  const sink = createPublishingSink(publisher, ({ message }) => void problems.push(message));
  const setLeases = (leases: Readonly<Record<string, typeof LEASE>>) => {
    const errors = publisher.workloads.setLeases(new Map(Object.entries(leases)));
    publisher.flush();
    return [...errors.keys()];
  };
  /** Lists the parts of each published record. */
  const listParts = (): string[] =>
    view.ownedBy("n1", "workload").map(({ body: { tasks, container, leased, hostPorts } }) => {
      const parts = Object.entries({ task: tasks[0], container, leased, hostPorts });
      return parts.flatMap(([name, part]) => (part === undefined ? [] : name)).join(" ");
    });
  return { clock, facts, publisher, view, sink, problems, setLeases, listParts };
}

/** Starts sources that stay silent until the test uses their sinks. */
function startSources({ facts, clock }: ReturnType<typeof start>) {
  const sinks = new Map<string, SourceSink>();
  const create = (name: string): Source => ({ name, start: (sink) => void sinks.set(name, sink), async stop() {} });
  const sources = [create("docker"), { ...create("cni"), containerPrefix: "cni." }];
  new TaskSources({ sources, member: facts, clock, log, claim() {} }).start();
  return (name: "docker" | "cni"): SourceSink => sinks.get(name) ?? expect.fail();
}

describe("the record of a local workload", () => {
  it("takes one write when a Docker container starts, and one when it stops", () => {
    const batches: (readonly GossipedValue[])[] = [];
    const publisher = new Publisher({ owner: "n1", now: () => 1, write: (values) => void batches.push(values) });
    const sink = createPublishingSink(publisher, ({ message }) => expect.fail(message));
    sink.changeContainers?.({ put: [report(SHORT_ID)], removed: [] }, true);
    sink.change({ put: [DOCKER_TASK], removed: [] });
    sink.changeContainers?.({ put: [], removed: [SHORT_ID] }, true);
    sink.change({ put: [], removed: [taskRef(DOCKER_TASK)] });
    const name = `workload/n1~${SHORT_ID}`;
    expect(batches.map((values) => values.map(({ key }) => key))).to.deep.equal([[name], [name]]);
    const [started, stopped] = batches.flat().map(({ value }) => value && decodeFact(value).body);
    expect(started).to.deep.include({ tasks: [DOCKER_TASK], container: report(SHORT_ID) });
    expect(stopped).to.equal(undefined);
  });

  it("is the same in every order of its parts", () => {
    type Node = ReturnType<typeof start>;
    const steps = [
      ({ publisher }: Node) => publishTask(publisher, MESOS_TASK),
      ({ publisher }: Node) => publishContainer(publisher, MESOS_CONTAINER),
      ({ setLeases }: Node) => setLeases({ [MESOS_KEY]: { ...LEASE, dockerId: SHORT_ID } }),
    ];
    const results = ["012", "021", "102", "120", "201", "210"].map((order) => {
      const node = start();
      for (const index of order) steps[Number(index)]?.(node);
      expect(node.listParts(), order).to.deep.equal(["task container leased hostPorts"]);
      return node.view.ownedBy("n1", "workload")[0]?.body;
    });
    for (const result of results) expect(result).to.deep.equal(results[0]);
  });

  it("gives the Docker container of a Mesos task its own record again when the lease ends", () => {
    const { publisher, setLeases, listParts } = start();
    publishTask(publisher, MESOS_TASK);
    publishContainer(publisher, MESOS_CONTAINER);
    setLeases({ [MESOS_KEY]: addedLease({ dockerId: SHORT_ID }) });
    expect(listParts()).to.deep.equal(["task container"]);
    setLeases({});
    expect(listParts()).to.have.members(["task", "container"]);
  });

  it("takes the names of the runtime once it reports a container that only a lease has shown", () => {
    const { publisher, view, setLeases } = start();
    const summarize = () => [...view.snapshot().inventory.values()].map(({ kind, service }) => `${kind} ${service}`);
    setLeases({ [PODMAN_ID]: unreportedLease("job", ADDRESS) });
    expect(summarize()).to.deep.equal(["attachment job"]);
    publishContainer(publisher, report(PODMAN_ID, { runtime: "podman" }));
    expect(summarize()).to.deep.equal(["container web"]);
  });

  it("holds a container with 500 aliases and their tasks", () => {
    const { view, sink, problems } = start();
    const tasks = Array.from({ length: 500 }, (_, number) => aliasTask(number));
    const aliases = tasks.map(({ name }) => name).sort();
    const networks = [{ overlay: "dcos", network: "dcos", addresses: [ADDRESS], aliases }];
    sink.changeContainers?.({ put: [report(PODMAN_ID, { runtime: "podman", networks })], removed: [] });
    sink.replace(tasks);
    const facts = view.ownedBy("n1", "workload");
    expect([problems, facts.length, facts[0]?.body.container?.networks]).to.deep.equal([[], 1, networks]);
    const received = facts.map((fact) => decodeFact(encodeFact(fact)));
    expect(received).to.deep.equal(facts);
    const { inventory } = viewWith(...received).snapshot();
    expect([inventory.registrations.size, inventory.at(ADDRESS)?.service]).to.deep.equal([500, "alias-0"]);
  });

  it("restores a task that lacks a field of the first one", () => {
    const fact = workloadFact("n1", { tasks: [{ ...aliasTask(0), identity: { groups: ["prod"] } }, aliasTask(1)] });
    expect(decodeFact(encodeFact(fact))).to.deep.equal(fact);
  });
});

describe("the parts that a node inherits from its previous run", () => {
  it("stay until their own source responds, and then go", async () => {
    const first = start();
    publishTask(first.publisher, DOCKER_TASK);
    for (const id of [SHORT_ID, "cni.1"]) publishContainer(first.publisher, report(id));
    first.setLeases({ [SHORT_ID]: LEASE });
    const node = start(first);
    const sinkOf = startSources(node);
    await node.clock.advance(10_000);
    expect(node.listParts()).to.have.members(["task container leased hostPorts", "container"]);
    sinkOf("cni").replace([]);
    expect(node.listParts()).to.deep.equal(["task container leased hostPorts"]);
    sinkOf("docker").changeContainers?.({ put: [report(SHORT_ID, { health: "healthy" })], removed: [] });
    expect(node.listParts()).to.deep.equal(["task container leased hostPorts"]);
    sinkOf("docker").replace([]);
    expect(node.listParts()).to.deep.equal(["container leased hostPorts"]);
    node.setLeases({});
    expect(node.listParts()).to.deep.equal(["container"]);
  });

  it("lose their leases after two minutes if nothing reads the leases again", async () => {
    const first = start();
    first.setLeases({ "cni.job": unreportedLease("job", ADDRESS) });
    const node = start(first);
    const sinkOf = startSources(node);
    for (const name of ["docker", "cni"] as const) sinkOf(name).replace([]);
    await node.clock.advance(110_000);
    expect(node.listParts()).to.deep.equal(["leased"]);
    await node.clock.advance(30_000);
    expect(node.listParts()).to.deep.equal([]);
  });

  it("keep the address of a lease when Docker's report of the container goes", () => {
    const first = start();
    publishContainer(first.publisher, MESOS_CONTAINER);
    first.setLeases({ endpoint: { ...unreportedLease("endpoint", ADDRESS), dockerId: SHORT_ID } });
    const { publisher, view } = start(first);
    publisher.workloads.dropInheritedContainers();
    publisher.flush();
    expect(view.snapshot().inventory.at(ADDRESS)).to.include({ service: "endpoint", container: undefined });
  });

  it("go if their source reports an invalid successor", () => {
    const first = start();
    publishTask(first.publisher, MESOS_TASK);
    const { sink, problems, listParts } = start(first);
    sink.replace([{ ...MESOS_TASK, name: "a\nb" }]);
    expect([problems.length, listParts()]).to.deep.equal([1, []]);
  });
});

describe("a part that cannot be published", () => {
  function startComplete() {
    const node = start();
    node.sink.changeContainers?.({ put: [report(SHORT_ID)], removed: [] });
    node.sink.replace([DOCKER_TASK]);
    node.setLeases({ [SHORT_ID]: LEASE });
    return node;
  }

  it("leaves the others in place if it is a task", () => {
    const { sink, problems, listParts } = startComplete();
    sink.replace([{ ...DOCKER_TASK, name: "a\nb" }]);
    expect([problems.length, listParts()]).to.deep.equal([1, ["container leased hostPorts"]]);
  });

  it("leaves the others in place if it is a container", () => {
    const { sink, problems, listParts } = startComplete();
    sink.changeContainers?.({ put: [report(SHORT_ID, { name: "a\nb" })], removed: [] });
    expect([problems.length, listParts()]).to.deep.equal([1, ["task leased hostPorts"]]);
  });

  it("leaves the others in place if it is a lease", () => {
    const { setLeases, listParts } = startComplete();
    const failed = setLeases({ [SHORT_ID]: addedLease({ addresses: ["ten"] }) });
    expect([failed, listParts()]).to.deep.equal([[SHORT_ID], ["task container"]]);
  });

  it("leaves the earlier tasks in place if it is one task too many", () => {
    const { view, sink, problems } = start();
    sink.replace(Array.from({ length: 60 }, (_, number) => aliasTask(number, `${number}`.padEnd(1000, "x"))));
    const { size } = view.snapshot().inventory.registrations;
    expect(size).to.be.within(50, 59);
    expect(problems[0]).to.include("more than 59000");
  });
});

describe("the records of several nodes", () => {
  const own = (tasks: readonly Task[]) =>
    workloadFact("n1", {
      tasks,
      container: MESOS_CONTAINER,
      leases: { [MESOS_KEY]: { ...LEASE, dockerId: SHORT_ID } },
    });
  const newer = taskFact("n2", { ...MESOS_TASK, observer: "master", at: 2, health: "healthy" });

  for (const [title, tasks] of [
    ["an older task", [MESOS_TASK]],
    ["no task", []],
  ] as const)
    it(`keep the host's container, leases and host ports under a master's report, if the host has ${title}`, () => {
      const view = viewWith(own(tasks), newer);
      const { inventory } = view.snapshot();
      const workload = inventory.at(EXTRA);
      expect([...inventory.values()].map(({ id }) => id)).to.deep.equal([MESOS_KEY]);
      expect(workload).to.deep.include({ id: MESOS_KEY, node: "n1", health: "healthy", container: MESOS_CONTAINER });
      expect(workload?.ports.map(({ host }) => host)).to.deep.equal([8080]);
      view.apply([{ type: "owner", owner: "n1", liveness: "left" }]);
      expect(view.snapshot().inventory.at(EXTRA)).to.equal(undefined);
    });

  it("do not give a task that has moved the parts from its former host", () => {
    const agent = { id: "S2", addresses: ["10.0.0.2"] };
    const moved = taskFact("n2", { ...MESOS_TASK, observer: "master", at: 2, agent });
    const { inventory } = viewWith(own([MESOS_TASK]), moved).snapshot();
    expect([inventory.get(MESOS_KEY)?.container, inventory.at(EXTRA)]).to.deep.equal([undefined, undefined]);
  });

  it("register a task once if two node IDs report its container", () => {
    const parts = { tasks: [DOCKER_TASK], container: report(SHORT_ID) };
    const [earlier, later] = [workloadFact("n1", parts, 1, 1000), workloadFact("n2", parts, 1, 2000)];
    const view = viewWith(earlier, later);
    const listOwners = () =>
      [...view.snapshot().inventory.registrations.values()].map((task) => `${task.owner} ${isReachable(task)}`);
    expect([listOwners(), view.snapshot().inventory.at(ADDRESS)?.node]).to.deep.equal([["n2 true"], "n2"]);
    view.apply([{ type: "owner", owner: "n2", liveness: "unreachable" }]);
    expect(listOwners()).to.deep.equal(["n1 true"]);
    view.apply([{ type: "remove", owner: "n1", name: factName(earlier) }]);
    expect(listOwners()).to.deep.equal(["n2 false"]);
    view.apply([{ type: "owner", owner: "n2", liveness: "forgotten" }]);
    expect(listOwners()).to.deep.equal([]);
  });

  it("keep a task on a host port reachable without the tunnel, although its container is on an overlay too", () => {
    const task = { ...DOCKER_TASK, mode: "bridge", addresses: [{ address: "172.17.0.2" }] } as const;
    const view = viewWith(workloadFact("n2", { tasks: [task], container: report(SHORT_ID) }));
    view.apply([{ type: "host", owner: "n2", state: "host-only" }]);
    expect([...view.snapshot().inventory.registrations.values()].map(isReachable)).to.deep.equal([true]);
  });
});
