import { expect } from "chai";
import { FactView } from "../../../../facts/view.ts";
import { keyOfTask } from "../../../../inventory/task.ts";
import { History } from "../../../../web/agent/history.ts";
import { endpointFact, withContainer } from "../../../support/cluster/endpoints.ts";
import { drainChange, joinFacts, nodeFact, sampleTask, taskFact, taskOf } from "../../../support/cluster/facts.ts";

const MINUTE = 60_000;
const START = 1_800_000_000_000;

describe("the change history", () => {
  let now: number;
  let view: FactView;
  let history: History;

  beforeEach(() => {
    now = START;
    view = new FactView();
    history = new History(() => now);
    view.apply([
      { type: "put", fact: nodeFact("n1", { agents: ["n1"] }) },
      { type: "put", fact: nodeFact("n2", { agents: ["n2"] }) },
    ]);
    let previous = view.snapshot().inventory;
    view.subscribe((delta, snapshot) => {
      history.recordDelta(delta, snapshot, previous);
      previous = snapshot.inventory;
    });
  });

  const reported = (until?: number) =>
    history
      .view(until, 100, () => true)
      .entries.map(({ object, text, where }) => [object, text, where].join(" ").trim());

  it("lists task changes, newest first", () => {
    const task = sampleTask({ agent: { id: "n1", addresses: ["10.0.0.1"] } });
    view.apply([{ type: "put", fact: taskFact("n1", task) }]);
    view.apply([{ type: "put", fact: taskFact("n1", { ...task, health: "unhealthy" }, 2) }]);
    view.apply([{ type: "put", fact: taskFact("n1", { ...task, health: "healthy" }, 3) }]);
    view.apply([{ type: "remove", owner: "n1", name: "workload/F-0000/app.1" }]);
    const changes = ["ended", "healthy again", "unhealthy", "started"];
    expect(reported()).to.deep.equal(changes.map((change) => `app.marathon ${change} n1.example`));
  });

  it("records a container once, whether or not it has a task", () => {
    const id = "ab".repeat(32);
    const short = id.slice(0, 12);
    const task = taskFact("n1", sampleTask({ id, name: "web", framework: { id: "docker.n1.docker", name: "docker" } }));
    const [web, db] = [withContainer(endpointFact("n1", short), { name: "web" }), endpointFact("n1", "db")];
    for (const fact of [web, ...joinFacts(web, task), db]) view.apply([{ type: "put", fact }]);
    for (const { kind, key } of [web, db]) view.apply([{ type: "remove", owner: "n1", name: `${kind}/${key}` }]);
    const changes = ["db.docker ended", "web.docker ended", "db.docker started", "web.docker started"];
    expect(reported()).to.deep.equal(changes.map((change) => `${change} n1.example`));
    expect(history.endedWorkloads().map(({ key }) => key)).to.deep.equal([db.key, keyOfTask(taskOf(task))]);
  });

  it("distinguishes ended tasks from unreachable ones", () => {
    const task = sampleTask({ agent: { id: "n2", addresses: ["10.0.0.2"] } });
    view.apply([{ type: "put", fact: taskFact("n2", task) }]);
    view.apply([{ type: "owner", owner: "n2", liveness: "unreachable" }]);
    view.apply([{ type: "owner", owner: "n2", liveness: "alive" }]);
    expect(reported()).to.deep.equal([
      "app.marathon reachable again n2.example",
      "n2.example reachable again",
      "app.marathon unreachable n2.example",
      "n2.example unreachable",
      "app.marathon started n2.example",
    ]);
  });

  it("records the start and end of drains and findings", () => {
    view.apply([drainChange("n1", "node", "n2")]);
    const finding = {
      kind: "disk",
      severity: "failing",
      area: "network",
      subjects: [],
      object: "/var",
      cause: "it is full",
      remedy: "",
      since: "",
    } as const;
    history.recordFindings([finding]);
    history.recordFindings([finding]);
    history.recordFindings([]);
    expect(reported()).to.deep.equal(["/var it is full", "/var it is full", "n2.example drained"]);
    const [resolved, raised] = history.view(undefined, 2, () => true).entries;
    expect(resolved).to.include({ condition: "ok" });
    expect(raised).to.include({ condition: "failing", link: "now?finding=disk+%2Fvar" });
  });

  it("returns the changes up to a given time", () => {
    view.apply([{ type: "put", fact: taskFact("n1", sampleTask()) }]);
    now += 5 * MINUTE;
    view.apply([{ type: "owner", owner: "n2", liveness: "unreachable" }]);
    expect(reported(START)).to.deep.equal(["app.marathon started n1.example"]);
    const { minutes } = history.view(undefined, 10, () => true);
    expect(minutes.map(({ changes, bad }) => [changes, bad])).to.deep.equal([
      [1, 0],
      [1, 1],
    ]);
  });

  it("keeps a change for 24 hours, and moves the chart to the selected time", () => {
    view.apply([{ type: "put", fact: taskFact("n1", sampleTask()) }]);
    now += 23 * 60 * MINUTE;
    expect(history.view(START, 10, () => true)).to.deep.include({ last: START + 30 * MINUTE, total: 1 });
    expect(history.view(undefined, 10, () => true)).to.deep.include({ last: now, minutes: [] });
    now += 2 * 60 * MINUTE;
    expect(reported()).to.deep.equal([]);
  });

  it("files a change that is detected late under the time at which it occurred", () => {
    now += MINUTE;
    view.apply([{ type: "put", fact: taskFact("n1", sampleTask()) }]);
    history.add({ kind: "repair", object: "Overlay", text: "repaired", condition: "degraded", at: now - 1000 });
    expect(reported(START)).to.deep.equal(["Overlay repaired"]);
    expect(reported()).to.deep.equal(["app.marathon started n1.example", "Overlay repaired"]);
  });

  it("retains a bounded number of entries and ended tasks", () => {
    for (let minute = 0; minute < 150; minute++) {
      for (let index = 0; index < 20; index++) {
        view.apply([{ type: "put", fact: taskFact("n1", sampleTask({ id: `${minute}.${index}` })) }]);
        view.apply([{ type: "remove", owner: "n1", name: `workload/F-0000/${minute}.${index}` }]);
      }
      if (minute === 140) view.apply([{ type: "owner", owner: "n2", liveness: "unreachable" }]);
      now += MINUTE;
    }
    const { minutes, total, omitted, entries } = history.view(undefined, 5000, () => true);
    expect(minutes).to.have.lengthOf(60);
    expect(total).to.be.at.most(4000 + 60);
    expect(total + omitted).to.equal(150 * 40 + 1);
    expect(history.endedWorkloads()).to.have.lengthOf(2000);
    expect(history.endedWorkloads()[0]).to.include({ id: "149.19", where: "n1.example" });
    // Routine changes must not displace notable ones.
    expect(entries.filter(({ kind }) => kind === "node").map(({ text }) => text)).to.deep.equal(["unreachable"]);
  });
});
