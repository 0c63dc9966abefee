import { expect } from "chai";
import { discardPreviousBootTasks } from "../../../../cluster/saved/previous-boot.ts";
import { LocalFacts } from "../../../../cluster/view/local-facts.ts";
import type { Source, SourceSink } from "../../../../inventory/adapters/source.ts";
import type { ContainerReport } from "../../../../inventory/container.ts";
import { TaskSources } from "../../../../inventory/local/sources.ts";
import type { Task } from "../../../../inventory/task.ts";
import { SILENT_LOG as log } from "../../../support/cluster/definition.ts";
import { sampleContainer } from "../../../support/cluster/endpoints.ts";
import {
  nodeFact,
  publishContainer,
  publishTask,
  sampleTask,
  taskFact,
  vipFact,
} from "../../../support/cluster/facts.ts";
import { fakeClock } from "../../../support/fake-clock.ts";

const HERE = { id: "S0", addresses: ["10.0.0.1"] };
const ELSEWHERE = { id: "S1", addresses: ["10.0.0.2"] };
const CONTAINER = sampleTask({ id: "container", agent: HERE, runtime: "docker", observer: "node" });
const MESOS_TASK = sampleTask({ id: "mesos", agent: HERE, observer: "node", at: 1 });
const endpoint = (name: string) => sampleContainer(name, { overlay: "dcos", addresses: ["9.0.1.2"] });
const fromMaster = (id: string, agent = HERE): Task => sampleTask({ id, agent, observer: "master", at: 1 });

/** Saves `tasks` in the boot `savedBootId`, and starts again in the boot "second" with a source that is still silent. */
function restart(savedBootId: string | undefined, tasks: readonly Task[], reportsOfPeer: readonly Task[] = []) {
  const clock = fakeClock();
  const before = new LocalFacts({ id: "n1", clock, log });
  const body = { ...nodeFact("n1").body, addresses: HERE.addresses, ...(savedBootId && { bootId: savedBootId }) };
  before.publisher.publish("node", body);
  before.publisher.put(vipFact("n1", "web.shop", "11.0.0.1"));
  for (const task of tasks) publishTask(before.publisher, task);
  for (const name of ["db", "web"]) publishContainer(before.publisher, endpoint(name));
  before.publisher.flush();

  const saved = { ...before.state(), savedAt: 5000 };
  const { state, previousBoot } = discardPreviousBootTasks(saved, { id: "n1", bootId: "second" }, log);
  const member = new LocalFacts({ id: "n1", previousState: state, clock, log });
  member.view.apply(reportsOfPeer.map((task) => ({ type: "put", fact: taskFact("master", task) })));
  let sink: SourceSink | undefined;
  const source: Source = {
    name: "late",
    start(given) {
      sink = given;
    },
    async stop() {},
  };
  const createSources = () => new TaskSources({ sources: [source], member, previousBoot, clock, log, claim() {} });
  let sources = createSources();
  sources.start();
  return {
    names: () =>
      [...member.view.snapshot().workloads.values()].flatMap(({ body }) => body.container?.name ?? []).sort(),
    report: (put: readonly ContainerReport[], removed: readonly string[] = []) =>
      sink?.changeContainers?.({ put, removed }),
    problem: () => sources.reports()[0]?.problem,
    async replaceSources() {
      await sources.stop();
      sources = createSources();
      sources.start();
    },
    view: member.view,
    previousBoot,
    visible: () => [...member.view.snapshot().inventory.registrations.values()].map((fact) => fact.body.id).sort(),
    respond: (found: readonly Task[]) => sink?.replace(found),
  };
}

describe("saved tasks", () => {
  it("stay after an agent restart until their source responds", () => {
    const { visible, respond } = restart("second", [CONTAINER, MESOS_TASK]);
    expect(visible()).to.deep.equal(["container", "mesos"]);
    respond([CONTAINER]);
    expect(visible()).to.deep.equal(["container"]);
  });

  it("stay if they were saved without a boot ID", () => {
    expect(restart(undefined, [CONTAINER]).visible()).to.deep.equal(["container"]);
  });

  it("remain available after a reboot, to identify the labels of deleted images", () => {
    const reports = { tasks: [CONTAINER], containers: ["db", "web"].map(endpoint) };
    expect(restart("first", [CONTAINER]).previousBoot?.reports).to.deep.equal(reports);
  });

  it("are discarded after a reboot, and return when their source reports them", () => {
    const { view, visible, respond } = restart("first", [CONTAINER, MESOS_TASK]);
    expect(visible()).to.deep.equal([]);
    expect(view.ownedBy("n1", "vip")).to.have.length(1);
    respond([CONTAINER]);
    expect(visible()).to.deep.equal(["container"]);
  });

  it("outlive a reboot if a Mesos master reported them on another host", () => {
    const { visible } = restart("first", [fromMaster("local"), fromMaster("remote", ELSEWHERE)]);
    expect(visible()).to.deep.equal(["remote"]);
  });

  it("are not revived after a reboot by a Mesos master that still reports them", () => {
    const reports = [fromMaster("mesos"), fromMaster("unsaved"), fromMaster("remote", ELSEWHERE)];
    const { view, visible } = restart("first", [MESOS_TASK], reports);
    expect(visible()).to.deep.equal(["remote"]);
    view.apply([{ type: "put", fact: taskFact("master", { ...fromMaster("mesos"), at: 6_000_000 }, 2) }]);
    expect(visible(), "after the task is started again").to.deep.equal(["mesos", "remote"]);
  });
});

describe("saved containers", () => {
  it("stay after an agent restart until their source responds", () => {
    const { names, report, respond } = restart("second", []);
    report([endpoint("db")]);
    expect(names()).to.deep.equal(["db", "web"]);
    respond([]);
    expect(names()).to.deep.equal(["db"]);
    report([], ["db"]);
    expect(names()).to.deep.equal([]);
  });

  it("are discarded after a reboot", () => {
    expect(restart("first", []).names()).to.deep.equal([]);
  });

  it("are withdrawn if a replacement source does not report them", async () => {
    const { names, report, respond, replaceSources } = restart("first", []);
    report([endpoint("db"), endpoint("web")]);
    respond([]);
    await replaceSources();
    report([endpoint("web")]);
    expect(names()).to.deep.equal(["db", "web"]);
    respond([]);
    expect(names()).to.deep.equal(["web"]);
  });

  it("are replaced by a problem while the container's names are invalid", () => {
    const { names, report, problem } = restart("first", []);
    const invalid = sampleContainer("db", { overlay: "dcos", addresses: ["9.0.1.2"], aliases: ["a\nb"] });
    report([invalid, endpoint("web")]);
    expect(names()).to.deep.equal(["web"]);
    expect(problem()).to.match(/^cannot publish the names of container db: .*aliases.*control character/);
    report([], ["db"]);
    expect(problem()).to.equal(undefined);
  });
});
