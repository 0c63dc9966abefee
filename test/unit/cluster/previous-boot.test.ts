import { expect } from "chai";
import { LocalFacts } from "../../../cluster/local-facts.ts";
import { discardPreviousBootTasks } from "../../../cluster/previous-boot.ts";
import { TaskSources } from "../../../cluster/task-sources.ts";
import type { Source, SourceSink } from "../../../facts/sources/source.ts";
import type { Task } from "../../../facts/task.ts";
import { SILENT_LOG as log } from "../../support/definition.ts";
import { nodeFact, sampleTask, taskFact, vipFact } from "../../support/facts.ts";
import { fakeClock } from "../../support/fake-clock.ts";

const HERE = { id: "S0", addresses: ["10.0.0.1"] };
const ELSEWHERE = { id: "S1", addresses: ["10.0.0.2"] };
const CONTAINER = sampleTask({ id: "container", agent: HERE, runtime: "docker", observer: "node" });
const MESOS_TASK = sampleTask({ id: "mesos", agent: HERE, observer: "node", at: 1 });
const fromMaster = (id: string, agent = HERE): Task => sampleTask({ id, agent, observer: "master", at: 1 });

/** Saves `tasks` in the boot `savedBootId`, and starts again in the boot "second" with a source that is still silent. */
function restart(savedBootId: string | undefined, tasks: readonly Task[], reportsOfPeer: readonly Task[] = []) {
  const clock = fakeClock();
  const before = new LocalFacts({ id: "n1", clock, log });
  const body = { ...nodeFact("n1").body, addresses: HERE.addresses, ...(savedBootId && { bootId: savedBootId }) };
  before.publisher.publish("node", body);
  before.publisher.put(vipFact("n1", "web.shop", "11.0.0.1"));
  for (const task of tasks) before.publisher.publish("task", task);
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
  new TaskSources({ sources: [source], member, previousBoot, clock, log, claim() {} }).start();
  return {
    view: member.view,
    visible: () => [...member.view.snapshot().tasks.values()].map((fact) => fact.body.id).sort(),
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

  it("stay if an older release saved them without a boot ID", () => {
    expect(restart(undefined, [CONTAINER]).visible()).to.deep.equal(["container"]);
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
