import { expect } from "chai";
import { LocalFacts } from "../../../../cluster/view/local-facts.ts";
import { MAX_WAIT_MS } from "../../../../cluster/view/readiness.ts";
import { factName } from "../../../../facts/fact.ts";
import type { NodeState } from "../../../../gossip/state.ts";
import { splitRecord } from "../../../../history/previous-release/facts.ts";
import type { RuntimeNames } from "../../../../inventory/adapters/cni/containerd.ts";
import { reportContainer } from "../../../../inventory/adapters/docker/report.ts";
import type { MesosContainer } from "../../../../inventory/adapters/mesos/containers.ts";
import { GRACE_MS, LeaseReporter, type LocalContainer, RUNTIME_GRACE_MS } from "../../../../inventory/local/leases.ts";
import type { HostPortRange } from "../../../../inventory/record.ts";
import { keyOfTask } from "../../../../inventory/task.ts";
import { createJsonLog } from "../../../../lib/log.ts";
import { SubjectIndex } from "../../../../policy/subject-index.ts";
import {
  nodeFact,
  overlaysFact,
  publishContainer,
  publishTask,
  sampleTask,
  taskFact,
  withdrawTask,
} from "../../../support/cluster/facts.ts";
import { fakeClock } from "../../../support/fake-clock.ts";

const log = createJsonLog("test", "warn", () => new Date(), expect.fail);
const ADDRESS = "9.0.1.6";
const PLAIN: LocalContainer = { id: "job-7", runtime: "cni", addresses: [ADDRESS] };
const MESOS: LocalContainer = { ...PLAIN, id: "7fa15b5f-6066-4fcd-9600-8fdd2a434f71" };

interface Setup {
  readonly hasPolicy?: boolean;
  readonly isViewComplete?: () => boolean;
  readonly containers?: LocalContainer[];
  readonly previousState?: NodeState;
  readonly hostPorts?: ReadonlyMap<string, readonly HostPortRange[]>;
  readonly identifyRuntime?: () => RuntimeNames;
  readonly listMesosContainers?: () => Promise<MesosContainer[]>;
}

async function start(setup: Setup = {}) {
  const { containers = [], previousState, listMesosContainers, isViewComplete = () => true, hasPolicy = true } = setup;
  const clock = fakeClock();
  const facts = new LocalFacts({ id: "a", clock, log, previousState });
  facts.view.apply([{ type: "put", fact: overlaysFact("a") }]);
  const index = new SubjectIndex({ view: facts.view, clock });
  const attachments = new LeaseReporter({
    facts,
    isViewComplete,
    listContainers: () => containers,
    listMesosContainers,
    identifyRuntime: setup.identifyRuntime ?? (() => undefined),
    hasDockerSource: true,
    clock,
    random: () => 0.5,
    log,
    maxWaitMs: MAX_WAIT_MS,
    listHostPorts: () => setup.hostPorts ?? new Map(),
  });
  if (hasPolicy) attachments.require(() => index.markViewComplete());
  await clock.advance(1);
  const attach = (container: LocalContainer, waitMs: number): Promise<void> => {
    containers.push(container);
    attachments.request();
    return clock.advance(waitMs);
  };
  const list = () => [...facts.view.snapshot().inventory.values()];
  return { clock, facts, index, attachments, containers, attach, list };
}

function createMesosEndpoint(fields = {}) {
  const inspection = {
    Id: "cd".repeat(32),
    Name: `/mesos-${MESOS.id}`,
    Config: {},
    ...fields,
    State: { Status: "running" },
    NetworkSettings: { Networks: { dcos: { IPAddress: ADDRESS } } },
  };
  const overlays = { find: () => ({ name: "dcos", closed: false }) };
  return reportContainer(inspection as never, overlays, true) ?? expect.fail();
}

describe("identities of containers that no task source reports", () => {
  it("identifies the containers that already run in the first pass", async () => {
    const { index } = await start({ containers: [PLAIN] });
    expect(index.at(ADDRESS)).to.include({ kind: "attachment", framework: "cni", name: "job-7", network: "dcos" });
  });

  it("identifies a new container after the grace period, and withdraws the identity with the lease", async () => {
    const { index, clock, attach, containers, attachments } = await start();
    await attach(PLAIN, GRACE_MS - 1);
    expect(index.at(ADDRESS)).to.equal(undefined);
    await clock.advance(1500);
    expect(index.at(ADDRESS)?.name).to.equal("job-7");
    containers.pop();
    attachments.request();
    await clock.advance(200);
    expect(index.at(ADDRESS)).to.equal(undefined);
  });

  it("gives way to a task that arrives later", async () => {
    const { index, clock, facts, list } = await start({ containers: [PLAIN] });
    publishTask(facts.publisher, sampleTask());
    expect(index.at(ADDRESS)?.kind).to.equal("task");
    await clock.advance(200);
    expect(list().map(({ kind }) => kind)).to.deep.equal(["task"]);
  });

  it("gives a Docker container the identity of its Mesos task, and no other, until the address is released", async () => {
    const { index, clock, facts, attach, containers, attachments } = await start();
    publishContainer(facts.publisher, createMesosEndpoint());
    await attach({ id: "ab".repeat(32), runtime: "docker", addresses: [ADDRESS] }, 5000);
    expect(index.at(ADDRESS)).to.equal(undefined);
    const task = sampleTask({ at: 1, identity: { groups: ["prod"] } });
    publishTask(facts.publisher, task);
    await clock.advance(200);
    facts.publisher.workloads.removeTask(keyOfTask(task));
    facts.publisher.flush();
    for (const waitMs of [200, 2 * RUNTIME_GRACE_MS]) {
      await clock.advance(waitMs);
      expect(index.at(ADDRESS)).to.deep.include({ framework: "marathon", name: "app", groups: ["prod"] });
    }
    containers.pop();
    attachments.request();
    await clock.advance(200);
    expect(index.at(ADDRESS)).to.equal(undefined);
  });

  it("identifies the Docker container of a custom executor at once", async () => {
    const { index, facts } = await start();
    publishContainer(facts.publisher, createMesosEndpoint({ isMesosExecutor: true }));
    expect(index.at(ADDRESS)).to.include({ framework: "docker", name: `mesos-${MESOS.id}` });
  });

  it("does not pass the identity of a Mesos task to the next container at its address", async () => {
    const { index, clock, facts, attach, containers } = await start();
    const task = sampleTask({ at: 1 });
    publishTask(facts.publisher, task);
    await attach(MESOS, 200);
    containers.pop();
    await attach(PLAIN, 200);
    facts.publisher.workloads.removeTask(keyOfTask(task));
    facts.publisher.flush();
    await clock.advance(2 * GRACE_MS);
    expect(index.at(ADDRESS)).to.include({ framework: "cni", name: "job-7" });
  });

  it("waits longer for a container that Docker should report", async () => {
    const { index, clock, attach } = await start();
    await attach({ id: "ab".repeat(32), runtime: "docker", addresses: [ADDRESS] }, RUNTIME_GRACE_MS - 1);
    expect(index.at(ADDRESS)).to.equal(undefined);
    await clock.advance(1500);
    expect(index.at(ADDRESS)).to.include({ framework: "docker", name: "abababababab" });
  });

  it("takes a starting task's identity from the Mesos agent, with one query", async () => {
    let queries = 0;
    const known = { id: MESOS.id, framework: "marathon", name: "db", identity: { groups: ["prod"] } };
    const listMesosContainers = async () => {
      queries++;
      return [known];
    };
    const { index, clock, attach } = await start({ listMesosContainers });
    await attach(MESOS, 200);
    expect(index.at(ADDRESS)).to.deep.include({ framework: "marathon", name: "db", groups: ["prod"] });
    await clock.advance(2 * RUNTIME_GRACE_MS);
    expect([queries, index.at(ADDRESS)?.name]).to.deep.equal([1, "db"]);
  });

  it("uses the default identity while the Mesos agent is down, and corrects it afterwards", async () => {
    let isUp = false;
    const listMesosContainers = async () => {
      if (!isUp) throw new Error("connection refused");
      return [{ id: MESOS.id, framework: "marathon", name: "db" }];
    };
    const { index, clock, attach } = await start({ listMesosContainers });
    await attach(MESOS, RUNTIME_GRACE_MS - 1);
    expect(index.at(ADDRESS)).to.equal(undefined);
    await clock.advance(1500);
    expect(index.at(ADDRESS)?.framework).to.equal("cni");
    isUp = true;
    await clock.advance(2 * RUNTIME_GRACE_MS);
    expect(index.at(ADDRESS)?.framework).to.equal("marathon");
  });

  it("keeps identities across a restart, except for containers that ended in between", async () => {
    const ended = { ...PLAIN, id: "ended", addresses: ["9.0.1.7"] };
    const first = await start({ containers: [PLAIN, ended] });
    first.attachments.stop();
    const restored = new LocalFacts({
      id: "a",
      clock: first.clock,
      log,
      previousState: first.facts.state(),
    });
    restored.publisher.workloads.dropInheritedTasks();
    restored.publisher.workloads.dropInheritedContainers();
    restored.publisher.flush();
    expect(restored.view.snapshot().workloads.size).to.equal(2);
    const { index } = await start({ containers: [PLAIN], previousState: restored.state() });
    expect([...index.all()].map(({ name }) => name)).to.deep.equal(["job-7"]);
  });

  it("adds the runtime's names to an attachment that an older release has published", async () => {
    const containers = [{ ...PLAIN, id: "default-web" }];
    const previousState = (await start({ containers })).facts.state();
    const identifyRuntime = () => ({ runtime: "containerd", group: "containerd", service: "web" });
    const { index } = await start({ containers, previousState, identifyRuntime });
    expect(index.at(ADDRESS)).to.include({ name: "default-web", service: "web", serviceGroup: "containerd" });
  });

  it("completes the index only after the view, and lists containers anyway if there is no policy", async () => {
    let isComplete = false;
    const { index, clock } = await start({ containers: [PLAIN], isViewComplete: () => isComplete });
    await clock.advance(2 * RUNTIME_GRACE_MS);
    expect([index.isComplete, index.at(ADDRESS)]).to.deep.equal([false, undefined]);
    isComplete = true;
    await clock.advance(200);
    expect([index.isComplete, index.at(ADDRESS)?.name]).to.deep.equal([true, "job-7"]);
    const open = await start({ containers: [PLAIN], isViewComplete: () => false, hasPolicy: false });
    await open.clock.advance(2 * RUNTIME_GRACE_MS);
    expect(open.index.at(ADDRESS)?.name).to.equal("job-7");
  });

  it("queries Mesos for a starting container only once a policy exists", async () => {
    let queries = 0;
    const listMesosContainers = async () => [{ id: MESOS.id, framework: "marathon", name: `db${++queries}` }];
    const { index, clock, attach, attachments } = await start({ listMesosContainers, hasPolicy: false });
    await attach(MESOS, 5000);
    expect(queries).to.equal(0);
    const names: unknown[] = [];
    attachments.require(() => names.push(index.at(ADDRESS)?.name));
    await clock.advance(RUNTIME_GRACE_MS);
    expect(names).to.deep.equal(["db1"]);
  });

  it("gives every address of a container to its task, and nothing of the task outlives it", async () => {
    const { index, clock, facts, attach } = await start();
    const task = sampleTask({ identity: { labels: { role: "db" } } });
    publishTask(facts.publisher, task);
    const addresses = ["10.255.0.6", ADDRESS, "fd01::6"];
    await attach({ ...PLAIN, addresses }, 200);
    const { inventory, workloads } = facts.view.snapshot();
    expect([...inventory.values()].map((each) => each.addresses.length)).to.deep.equal([3]);
    for (const address of addresses)
      expect(index.at(address)).to.deep.include({ kind: "task", labels: { role: "db" } });
    // The previous release's policies read the identity of the further addresses from their own fact.
    const parts = [...workloads.values()].flatMap(splitRecord);
    expect(parts.find(({ kind }) => kind === "attachment")?.body).to.deep.include({
      name: "app",
      identity: task.identity,
    });
    withdrawTask(facts.publisher, task);
    await clock.advance(2 * GRACE_MS);
    for (const address of addresses) expect(index.at(address)).to.deep.include({ name: "job-7", labels: {} });
  });

  it("keeps two tasks that describe one namespace apart", async () => {
    const { index, facts, attach } = await start();
    publishTask(facts.publisher, sampleTask());
    publishTask(facts.publisher, sampleTask({ id: "b", name: "other", addresses: [{ address: "9.0.1.7" }] }));
    const addresses = [ADDRESS, "9.0.1.7", "9.0.1.8"];
    await attach({ ...PLAIN, addresses }, 200);
    expect(addresses.map((address) => index.at(address)?.name)).to.deep.equal(["app", "other", "app"]);
  });

  it("lists a container on a single-host network until another report describes it", async () => {
    const local = [{ network: "web", address: "10.88.0.2" }];
    const { index, clock, facts, list } = await start({ containers: [{ ...PLAIN, addresses: [], local }] });
    expect(list()[0]).to.deep.include({
      runtime: "cni",
      instance: "job-7",
      addresses: [{ ...local[0], scope: "node" }],
    });
    expect([...list().map(({ kind }) => kind), ...index.all()]).to.deep.equal(["container"]);
    publishTask(facts.publisher, sampleTask({ mode: "bridge", addresses: local }));
    await clock.advance(200);
    expect(list().map(({ service }) => service)).to.deep.equal(["app"]);
  });
});

describe("the parts that only an address ties to a workload", () => {
  const EXTRA = "fd01::6";
  const RANGES = [{ protocol: "tcp", host: 8090, container: 80, count: 1 }] as const;

  for (const [title, containers] of [
    ["with a lease", [{ id: "ab".repeat(32), runtime: "docker", addresses: [ADDRESS] }]],
    ["whose address Docker has assigned", []],
  ] as const)
    it(`include the Docker container of a Mesos task ${title}`, async () => {
      const { clock, facts, list } = await start({ containers: [...containers], hasPolicy: false });
      const container = createMesosEndpoint();
      publishContainer(facts.publisher, container);
      publishTask(facts.publisher, sampleTask({ at: 1 }));
      await clock.advance(200);
      expect(list().map((each) => [each.id, each.container])).to.deep.equal([[keyOfTask(sampleTask()), container]]);
      withdrawTask(facts.publisher, sampleTask());
      await clock.advance(100);
      expect(list().map((each) => each.container)).to.deep.equal([container]);
    });

  it("reach a task that only a master reports, and end with it", async () => {
    const { clock, facts, list, attach, containers } = await start({ hostPorts: new Map([[ADDRESS, RANGES]]) });
    const reported = taskFact("master", sampleTask({ observer: "master", at: 1 }));
    facts.view.apply([nodeFact("a"), reported].map((fact) => ({ type: "put", fact })));
    publishContainer(facts.publisher, createMesosEndpoint());
    await attach({ ...MESOS, addresses: [ADDRESS, EXTRA] }, 200);
    const summaries = list().map((each) => [each.id, each.addresses.length, each.ports[0]?.host, each.container?.id]);
    expect(summaries).to.deep.equal([[reported.key, 2, 8090, "cd".repeat(6)]]);
    containers.pop();
    facts.publisher.workloads.removeContainer("cd".repeat(6));
    facts.view.apply([{ type: "remove", owner: "master", name: factName(reported) }]);
    await clock.advance(200);
    expect(facts.view.ownedBy("a", "workload")).to.deep.equal([]);
  });

  it("reach every task of a pod", async () => {
    const { facts, list, attach, index } = await start({ hostPorts: new Map([[EXTRA, RANGES]]) });
    for (const id of ["a", "b"]) publishTask(facts.publisher, sampleTask({ id, executor: "pod", at: 1, ports: [] }));
    await attach({ ...MESOS, addresses: [ADDRESS, EXTRA] }, 200);
    expect(list().flatMap(({ addresses, ports }) => [addresses.length, ports[0]?.host])).to.deep.equal([
      2, 8090, 2, 8090,
    ]);
    const published = [...facts.view.snapshot().inventory.atHostPorts(new Set([8090]))];
    expect(published.map(({ workload }) => workload.instance)).to.deep.equal(["a"]);
    expect(index.at(EXTRA)?.ports.map(({ host }) => host)).to.deep.equal([8090]);
  });
});
