import { expect } from "chai";
import type { Fact } from "../../../../../facts/fact.ts";
import { keyOfTask } from "../../../../../inventory/task.ts";
import { API_ID, API_TASK, composeReplica, useSampleWorkloads } from "../../../../support/agent/sample-workloads.ts";
import {
  drainChange,
  nodeFact,
  sampleTask,
  taskFact,
  taskOf,
  workloadFact,
} from "../../../../support/cluster/facts.ts";

const taskKeyOf = (fact: Fact): string => keyOfTask(taskOf(fact));

describe("dcos-net drain task", () => {
  const { sample, run } = useSampleWorkloads();
  const listDrained = () => [...sample().state.facts().drains.values()].map(({ body }) => body.id);

  for (const name of ["api.shop", "shop-api-1", "c0ffee111111", "9.0.1.9", API_ID])
    it(`accepts ${name}, and the key that it prints`, async () => {
      expect((await run("drain", "task", name, "--force")).output).to.equal(
        "task docker.n2.docker/c0ffee111111 is drained",
      );
      expect(listDrained()).to.deep.equal([keyOfTask(API_TASK)]);
      await run("drain", "task", "docker.n2.docker/c0ffee111111", "--off");
      expect(listDrained()).to.deep.equal([]);
    });

  it("refuses the last replica of a service, unless forced", async () => {
    sample().learn(taskFact("m1", sampleTask({ id: "app.2" })));
    expect((await run("drain", "task", "app.1")).status).to.equal(0);
    const refusal = await run("drain", "task", "app.2", "--json");
    expect(refusal.status).to.equal(1);
    expect(refusal.notes).to.include("no backend for app.marathon");
    expect(listDrained()).to.have.length(1);
    expect((await run("drain", "task", "app.2", "--force")).status).to.equal(0);
  });

  it("cancels the drain of a task that has ended, and shows a drain in `ps`", async () => {
    const ending = taskFact("n2", { ...API_TASK, id: "ab".repeat(32) });
    sample().learn(ending);
    expect((await run("drain", "task", taskKeyOf(ending), "--force")).status).to.equal(0);
    sample().withdraw(ending);
    expect((await run("drain", "task", "docker.n2.docker/abababababab", "--off")).status).to.equal(0);
    expect(listDrained()).to.deep.equal([]);
    await run("drain", "task", "api.shop", "--force");
    expect((await run("ps", "api.shop")).output).to.match(/shop-api-1 .* drained /);
  });

  it("cancels the drain of a forgotten node by its name or ID", async () => {
    const node = nodeFact("old-host-0123456789ab");
    for (const selector of ["old-host", node.key]) {
      sample().learn(node);
      await sample()
        .state.drains()
        .add({ target: "node", ids: [node.key] }, { tried: "drain", force: true });
      sample().withdraw(node);
      expect((await run("drain", "node", selector, "--off")).output).to.include("is no longer drained");
      expect(listDrained()).to.deep.equal([]);
    }
  });

  it("drains a Podman container under all of its aliases", async () => {
    const framework = { id: "file.m1.podman", name: "podman" };
    const tasks = ["cache", "redis"].map((name, index) => sampleTask({ id: `0123456789ab.${index}`, name, framework }));
    sample().learn(workloadFact("m1", { tasks }));
    await run("drain", "task", "cache", "--force");
    expect(listDrained()).to.have.members(tasks.map(keyOfTask));
    await run("drain", "task", "0123456789ab.0", "--off");
    expect((await run("drain", "task", "cache", "--off")).status).to.equal(0);
    expect(listDrained()).to.deep.equal([]);
  });

  it("refuses a service whose containers are no backends", async () => {
    for (const word of ["web", "db.shop"])
      expect((await run("drain", "task", word, "--force")).notes).to.include("the container has no task");
    expect(listDrained()).to.deep.equal([]);
  });

  describe("with two replicas and another project that all have one container name", () => {
    const [FIRST, SECOND, OTHER] = [
      composeReplica("m1", "site", "web.shop", "9.0.0.20"),
      composeReplica("n2", "site", "web.shop", "9.0.1.20"),
      composeReplica("n2", "site", "web.blog", "9.0.1.21"),
    ];
    beforeEach(() => sample().learn(FIRST, SECOND, OTHER));

    it("drains and resumes all replicas, and skips the containers without a task", async () => {
      const { output, notes } = await run("drain", "task", "web.shop", "--wait", "--force");
      expect(output).to.equal(
        "service web.shop (site@m1.example, site@n2.example) is drained, and no connections remain",
      );
      expect(notes).to.match(/skipped.*shop-web-1@m1.example, shop-web-2@n2.example/);
      expect(listDrained()).to.have.members([taskKeyOf(FIRST), taskKeyOf(SECOND)]);
      expect((await run("drain", "ls")).output).to.match(/web\.shop +site@m1\.example\n.*web\.shop +site@n2\.example/);
      const { target, id, drains, remaining } = JSON.parse(
        (await run("drain", "task", "web.shop", "--off", "--json")).output,
      );
      expect([target, id, drains.length, remaining, listDrained()]).to.deep.equal([
        "task",
        taskKeyOf(FIRST),
        2,
        [],
        [],
      ]);
    });

    it("selects one replica by its instance, and refuses a name that several have", async () => {
      expect((await run("drain", "task", "site", "--force")).notes).to.include("use one of web.blog, web.shop");
      sample().withdraw(OTHER);
      expect((await run("drain", "task", "site", "--force")).notes).to.include(
        "use one of site@m1.example, site@n2.example",
      );
      expect(listDrained()).to.deep.equal([]);
      await run("drain", "task", "site@n2.example", "--force");
      expect(listDrained()).to.deep.equal([taskKeyOf(SECOND)]);
    });

    for (const stopped of [[SECOND], [FIRST, SECOND]])
      it(`resumes a service of which ${stopped.length} replicas are stopped`, async () => {
        await run("drain", "task", "web.blog", "--force");
        await run("drain", "task", "web.shop", "--force");
        for (const fact of stopped) sample().withdraw(fact);
        expect((await run("drain", "task", "web.shop", "--off")).status).to.equal(0);
        expect(listDrained()).to.deep.equal([taskKeyOf(OTHER)]);
      });

    it("fails if another node keeps a replica drained", async () => {
      sample().learn(drainChange("n2", "task", taskKeyOf(SECOND)));
      await run("drain", "task", "site@m1.example", "--force");
      const { status, output } = await run("drain", "task", "web.shop", "--off");
      expect([status, listDrained()]).to.deep.equal([1, [taskKeyOf(SECOND)]]);
      expect(output).to.include("site@n2.example stays drained until you also cancel the drain on n2");
    });
  });
});
