import { expect } from "chai";
import { keyOfTask } from "../../../../inventory/task.ts";
import { runCommand } from "../../../support/agent/command-line.ts";
import { API_ID, API_TASK, useSampleWorkloads } from "../../../support/agent/sample-workloads.ts";
import { nodeFact, sampleTask, taskFact } from "../../../support/cluster/facts.ts";

describe("dcos-net drain task", () => {
  const { sample, port, run } = useSampleWorkloads();
  const listDrained = () => [...sample().state.facts().drains.values()].map(({ body }) => body.id);

  for (const name of ["api.shop", "shop-api-1", "c0ffee111111", "9.0.1.9", API_ID])
    it(`accepts ${name}, and the key that it prints`, async () => {
      expect((await run("drain", "task", name)).output).to.equal("task docker.n2.docker/c0ffee111111 is drained");
      expect(listDrained()).to.deep.equal([keyOfTask(API_TASK)]);
      await run("drain", "task", "docker.n2.docker/c0ffee111111", "--off");
      expect(listDrained()).to.deep.equal([]);
    });

  it("warns once the last replica of a service is drained", async () => {
    sample().learn(taskFact("m1", sampleTask({ id: "app.2" })));
    expect((await run("drain", "task", "app.1")).notes).to.not.include("every replica");
    expect((await run("drain", "task", "app.2")).notes).to.include("warning: every replica of app.marathon is drained");
  });

  it("succeeds if only the query for that warning fails", async () => {
    const proxy = Bun.serve({
      hostname: "127.0.0.1",
      port: 0,
      async fetch(request) {
        const { pathname, search } = new URL(request.url);
        if (pathname === "/v1/workloads") return new Response("overloaded", { status: 503 });
        const body = request.method === "GET" ? null : await request.text();
        const headers = { "content-type": "application/json" };
        return fetch(`http://127.0.0.1:${port()}${pathname}${search}`, { method: request.method, headers, body });
      },
    });
    const outcome = await runCommand(["drain", "node", "n2", "--api", `127.0.0.1:${proxy.port}`]);
    await proxy.stop(true);
    expect(outcome).to.deep.equal({ status: 0, output: "node n2 is drained", notes: "stored on 1 of 1 node" });
  });

  it("cancels the drain of a task that has ended, and shows a drain in `ps`", async () => {
    const ending = taskFact("n2", { ...API_TASK, id: "ab".repeat(32) });
    sample().learn(ending);
    expect((await run("drain", "task", ending.key)).status).to.equal(0);
    sample().withdraw(ending);
    expect((await run("drain", "task", "docker.n2.docker/abababababab", "--off")).status).to.equal(0);
    expect(listDrained()).to.deep.equal([]);
    await run("drain", "task", "api.shop");
    expect((await run("ps", "api.shop")).output).to.match(/shop-api-1 .* drained /);
  });

  it("cancels the drain of a forgotten node by its name or ID", async () => {
    const node = nodeFact("old-host-0123456789ab");
    for (const selector of ["old-host", node.key]) {
      sample().learn(node);
      await sample().state.drains().add({ target: "node", id: node.key }, { tried: "drain", force: false });
      sample().withdraw(node);
      expect((await run("drain", "node", selector, "--off")).output).to.include("is no longer drained");
      expect(listDrained()).to.deep.equal([]);
    }
  });

  it("drains a Podman container under all of its aliases", async () => {
    const framework = { id: "file.m1.podman", name: "podman" };
    const tasks = ["cache", "redis"].map((name, index) => sampleTask({ id: `0123456789ab.${index}`, name, framework }));
    sample().learn(...tasks.map((task) => taskFact("m1", task)));
    await run("drain", "task", "cache");
    expect(listDrained()).to.have.members(tasks.map(keyOfTask));
    await run("drain", "task", "0123456789ab.0", "--off");
    expect((await run("drain", "task", "cache", "--off")).status).to.equal(0);
    expect(listDrained()).to.deep.equal([]);
  });

  it("refuses several replicas, and a container that is no backend", async () => {
    expect((await run("drain", "task", "web")).notes).to.include("shop-web-1@m1.example, shop-web-2@n2.example");
    expect((await run("drain", "task", "db.shop")).notes).to.include("the container has no task");
    expect(listDrained()).to.deep.equal([]);
  });
});
