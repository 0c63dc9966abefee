import { expect } from "chai";
import type { Api } from "../../../../agent/http/server.ts";
import { sampleState } from "../../../support/agent/api-state.ts";
import { runCommand } from "../../../support/agent/command-line.ts";
import { sampleApi } from "../../../support/agent/sample-api.ts";
import { API_ID, useSampleWorkloads } from "../../../support/agent/sample-workloads.ts";
import { sampleTask, taskFact } from "../../../support/cluster/facts.ts";

describe("dcos-net task show", () => {
  const { run } = useSampleWorkloads();

  it("accepts the names from ps", async () => {
    expect((await run("task", "show", "api.shop")).output).to.match(/^shop-api-1 \(c0ffee111111\)\n/);
    expect(JSON.parse((await run("task", "show", "9.0.1.9", "--json")).output)[0].id).to.equal(API_ID);
    expect((await run("task", "show", "db")).notes).to.include("use one of db.blog, db.shop");
  });

  it("shows a container that has no task, except as JSON", async () => {
    expect((await run("task", "show", "db.shop")).output).to.match(/^db\.shop \(shop-db-1@n2\.example\)\n/);
    expect((await run("task", "show", "db.shop", "--json")).status).to.equal(1);
  });
});

describe("dcos-net task ls --name", () => {
  const { run } = useSampleWorkloads();

  it("points to ps for another name of a workload, and keeps its JSON", async () => {
    for (const word of ["db", "db.shop", API_ID.slice(0, 12)]) {
      const { output, notes } = await run("task", "ls", "--name", word);
      expect(output).to.equal("0 tasks");
      expect(notes).to.include(`run \`dcos-net ps ${word}\``);
      expect(await run("task", "ls", "--name", word, "--json")).to.deep.equal({ status: 0, output: "[]", notes: "" });
    }
    expect((await run("task", "ls", "--name", "nothing")).notes).to.include("`dcos-net ps` lists every container");
  });
});

describe("dcos-net task", () => {
  let api: Api;
  const request = (...args: string[]) => runCommand(["task", ...args, "--api", `127.0.0.1:${api.port}`]);
  const run = (...args: string[]) => request("ls", ...args);

  before(async () => {
    const { state, learn } = sampleState();
    const ports = [{ protocol: "udp", host: 31_000, container: 53, vips: [] }] as const;
    const host = { mode: "host", ports, health: "healthy", framework: { id: "F-1", name: "dns" } } as const;
    learn(taskFact("m1", sampleTask()), taskFact("m1", sampleTask({ id: "dns.1", name: "dns", ...host })));
    api = await sampleApi(state);
  });

  after(() => api.stop());

  it("lists the tasks with addresses and ports", async () => {
    const { status, output } = await run();
    expect(status).to.equal(0);
    expect(output.split("\n")).to.deep.equal([
      "NAME  FRAMEWORK  ID     STATE             NODE        ADDRESSES    PORTS         SERVICE",
      "app   marathon   app.1  running           m1.example  9.0.1.6      80/tcp(http)  app.marathon",
      "dns   dns        dns.1  running, healthy  m1.example  (host mode)  31000→53/udp  dns.dns",
      "2 tasks",
    ]);
  });

  it("shows a task by ID or name, and suggests a correction for an unknown task", async () => {
    const { status, output } = await request("show", "dns");
    expect(status).to.equal(0);
    expect(output.split("\n").slice(0, 8)).to.deep.equal([
      "dns (dns.1)",
      "  service    dns.dns",
      "  framework  dns",
      "  state      running, healthy",
      "  node       S0 10.0.0.1",
      "  addresses  9.0.1.6 on dcos",
      "  network    host",
      "  runtime    mesos",
    ]);
    expect((await request("show", "app.1")).output).to.include("80/tcp(http) /app:80");
    expect(await request("show")).to.deep.equal(await run());
    const unknown = await request("show", "app.2");
    expect([unknown.status, unknown.notes]).to.deep.equal([
      1,
      'dcos-net: cannot find "app.2": no workload has this name, ID or address; did you mean app.1?',
    ]);
  });

  it("applies filters and prints the number of matches", async () => {
    const tasks = JSON.parse((await run("--framework", "dns", "--json")).output) as { id: string }[];
    expect(tasks.map(({ id }) => id)).to.deep.equal(["dns.1"]);
    expect((await run("--name", "nobody's")).output).to.equal("0 tasks");
  });
});
