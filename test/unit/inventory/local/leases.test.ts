import { expect } from "chai";
import { LocalFacts } from "../../../../cluster/view/local-facts.ts";
import type { LocalContainer } from "../../../../containers/attachments/local-containers.ts";
import type { NodeState } from "../../../../gossip/state.ts";
import type { RuntimeNames } from "../../../../inventory/adapters/cni/containerd.ts";
import { reportContainer } from "../../../../inventory/adapters/docker/report.ts";
import type { MesosContainer } from "../../../../inventory/adapters/mesos/containers.ts";
import { AttachmentPublisher, GRACE_MS, RUNTIME_GRACE_MS } from "../../../../inventory/local/leases.ts";
import { keyOfTask } from "../../../../inventory/task.ts";
import { createJsonLog } from "../../../../lib/log.ts";
import { SubjectIndex } from "../../../../policy/subject-index.ts";
import { overlaysFact, sampleTask } from "../../../support/cluster/facts.ts";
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
  readonly identifyRuntime?: () => RuntimeNames;
  readonly listMesosContainers?: () => Promise<MesosContainer[]>;
}

async function start(setup: Setup = {}) {
  const { containers = [], previousState, listMesosContainers, isViewComplete = () => true, hasPolicy = true } = setup;
  const clock = fakeClock();
  const facts = new LocalFacts({ id: "a", clock, log, previousState });
  facts.view.apply([{ type: "put", fact: overlaysFact("a") }]);
  const index = new SubjectIndex({ view: facts.view, clock });
  const attachments = new AttachmentPublisher({
    facts,
    isViewComplete,
    listContainers: () => containers,
    listMesosContainers,
    identifyRuntime: setup.identifyRuntime ?? (() => undefined),
    hasDockerSource: true,
    clock,
    random: () => 0.5,
    log,
    publishHostPorts: () => {},
  });
  if (hasPolicy) attachments.require(() => index.markViewComplete());
  await clock.advance(1);
  const attach = (container: LocalContainer, waitMs: number): Promise<void> => {
    containers.push(container);
    attachments.request();
    return clock.advance(waitMs);
  };
  return { clock, facts, index, attachments, containers, attach };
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
    const { index, clock, facts } = await start({ containers: [PLAIN] });
    facts.publisher.publish("task", sampleTask());
    expect(index.at(ADDRESS)?.kind).to.equal("task");
    await clock.advance(200);
    expect(facts.view.snapshot().attachments.size).to.equal(0);
  });

  it("gives a Docker container the identity of its Mesos task, and no other, until the address is released", async () => {
    const { index, clock, facts, attach, containers, attachments } = await start();
    facts.publisher.publish("endpoint", createMesosEndpoint() as never);
    await attach({ id: "ab".repeat(32), runtime: "docker", addresses: [ADDRESS] }, 5000);
    expect(index.at(ADDRESS)).to.equal(undefined);
    const task = sampleTask({ at: 1, identity: { groups: ["prod"] } });
    facts.publisher.publish("task", task);
    await clock.advance(200);
    facts.publisher.remove({ kind: "task", key: keyOfTask(task) });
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
    facts.publisher.publish("endpoint", createMesosEndpoint({ isMesosExecutor: true }) as never);
    expect(index.at(ADDRESS)).to.include({ framework: "docker", name: `mesos-${MESOS.id}` });
  });

  it("does not pass the identity of a Mesos task to the next container at its address", async () => {
    const { index, clock, facts, attach, containers } = await start();
    const task = sampleTask({ at: 1 });
    facts.publisher.publish("task", task);
    await attach(MESOS, 200);
    containers.pop();
    await attach(PLAIN, 200);
    facts.publisher.remove({ kind: "task", key: keyOfTask(task) });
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
    restored.withdrawStale(["task", "endpoint"]);
    expect(restored.view.snapshot().attachments.size).to.equal(2);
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
    facts.publisher.publish("task", task);
    const addresses = ["10.255.0.6", ADDRESS, "fd01::6"];
    await attach({ ...PLAIN, addresses }, 200);
    const { inventory, attachments } = facts.view.snapshot();
    expect([...inventory.values()].map((each) => each.addresses.length)).to.deep.equal([3]);
    for (const address of addresses)
      expect(index.at(address)).to.deep.include({ kind: "task", labels: { role: "db" } });
    // Older releases do not join the two facts.
    expect([...attachments.values()][0]?.body).to.deep.include({ name: "app", identity: task.identity });
    facts.publisher.withdraw("task", keyOfTask(task));
    await clock.advance(2 * GRACE_MS);
    for (const address of addresses) expect(index.at(address)).to.deep.include({ name: "job-7", labels: {} });
  });

  it("keeps two tasks that describe one namespace apart", async () => {
    const { index, facts, attach } = await start();
    facts.publisher.publish("task", sampleTask());
    facts.publisher.publish("task", sampleTask({ id: "b", name: "other", addresses: [{ address: "9.0.1.7" }] }));
    const addresses = [ADDRESS, "9.0.1.7", "9.0.1.8"];
    await attach({ ...PLAIN, addresses }, 200);
    expect(addresses.map((address) => index.at(address)?.name)).to.deep.equal(["app", "other", "app"]);
  });

  it("lists a container on a single-host network until another report describes it", async () => {
    const local = [{ network: "web", address: "10.88.0.2" }];
    const { index, clock, facts } = await start({ containers: [{ ...PLAIN, addresses: [], local }] });
    const list = () => [...facts.view.snapshot().inventory.values()];
    expect(list()[0]).to.deep.include({
      runtime: "cni",
      instance: "job-7",
      addresses: [{ ...local[0], scope: "node" }],
    });
    expect([facts.view.snapshot().attachments.size, ...index.all()]).to.deep.equal([0]);
    facts.publisher.publish("task", sampleTask({ mode: "bridge", addresses: local }));
    await clock.advance(200);
    expect(list().map(({ service }) => service)).to.deep.equal(["app"]);
  });
});
