import { expect } from "chai";
import { createDockerEngine } from "../../inventory/adapters/docker/engine.ts";
import type { PreviousReports } from "../../inventory/adapters/docker/labels.ts";
import { DockerSource } from "../../inventory/adapters/docker/source.ts";
import type { Source } from "../../inventory/adapters/source.ts";
import type { Task } from "../../inventory/task.ts";
import { linuxFiles } from "../../kernel/system/file.ts";
import { systemClock } from "../../lib/clock.ts";
import { FakeOverlays } from "../support/cluster/endpoints.ts";
import { RecordingSink } from "../support/cluster/facts-sink.ts";
import { restAtFullLevel } from "../support/level.ts";
import { describeDocker } from "../support/machine/docker-engines.ts";
import { DockerMachine } from "../support/machine/docker-machine.ts";
import { ROOTFS_TAR } from "../support/machine/image.ts";
import { seededRandom } from "../support/random.ts";
import { SEED } from "../support/seed.ts";
import { REPLY_MS, retry } from "../support/wait.ts";

const random = seededRandom(SEED);

const AGENT = { id: "node-a", addresses: ["198.51.100.1", "2001:db8:51::1"] };

describeDocker("the Docker task source with a real engine", [], () => {
  let machine: DockerMachine;
  let source: Source | undefined;
  let sink = new RecordingSink();

  before(async () => {
    machine = await DockerMachine.start();
  });

  after(() => machine?.stop());

  beforeEach(() => {
    sink = new RecordingSink();
  });

  afterEach(async () => {
    await source?.stop();
    await machine.clear();
  });

  function start(previous?: PreviousReports): void {
    const engine = createDockerEngine(machine.socket, REPLY_MS, previous);
    // The poll interval is so long that only events can reveal changes.
    const options = { engine, agent: AGENT, files: linuxFiles, clock: systemClock, random, listEveryMs: 3_600_000 };
    source = new DockerSource({ ...options, overlays: new FakeOverlays({ "10.78.": "red" }), maxRetryMs: 500 });
    source.start(sink);
  }

  const names = (...expected: readonly string[]): Promise<unknown> =>
    retry(() => expect(sink.names()).to.deep.equal(expected));
  const eventuallyTask = (name: string, check: (task: Task | undefined) => void): Promise<void> =>
    retry(() => check(sink.named(name)));
  const addressOf = (name: string, network = "bridge"): Promise<string> =>
    machine.docker("inspect", "--format", `{{(index .NetworkSettings.Networks "${network}").IPAddress}}`, name);

  it("initially reports only containers with dcos-net labels", async () => {
    const id = await machine.run(
      "web-1",
      "--label",
      "dcos.task=web",
      "--label",
      "dcos.framework=shop",
      "-p",
      "31000:80",
    );
    await machine.run("plain");
    await machine.run("of-mesos", "--label", "dcos.task=x", "--label", "MESOS_TASK_ID=x.1");
    start();
    await names("web");
    expect(sink.calls).to.deep.equal(["replace"]);
    expect(sink.named("web")).to.deep.equal({
      id,
      framework: { id: "docker.node-a.shop", name: "shop" },
      name: "web",
      discovery: { visibility: "cluster", ports: [{ protocol: "tcp", number: 31_000, scope: "host" }] },
      agent: AGENT,
      addresses: [{ address: await addressOf("web-1"), network: "bridge" }],
      mode: "bridge",
      runtime: "docker",
      ports: [{ protocol: "tcp", host: 31_000, container: 80, vips: [] }],
      agentPorts: [31_000],
      identity: { labels: { "dcos.framework": "shop", "dcos.task": "web" } },
      state: "running",
      health: "unknown",
      observer: "node",
    });
  });

  it("recognizes a Mesos executor without keeping its environment", async () => {
    const engine = createDockerEngine(machine.socket, REPLY_MS);
    const executor = await engine.inspect(await machine.run("executor", "--env", "MESOS_SLAVE_PID=slave(1)@agent"));
    const task = await engine.inspect(await machine.run("task", "--env", "MESOS_SANDBOX=/mnt/mesos/sandbox"));
    expect([executor?.isMesosExecutor, task?.isMesosExecutor]).to.deep.equal([true, undefined]);
    expect(JSON.stringify(executor)).not.to.include("slave(1)");
  });

  it("ignores the labels of an image, also after its removal and a restart", async () => {
    const label = "LABEL dcos.task=taken VIP_0=/taken:80 com.docker.compose.project=shop";
    await machine.docker("import", "--change", label, ROOTFS_TAR, "labeled");
    const run = (name: string, ...options: string[]) =>
      machine.docker("run", "--detach", "--name", name, ...options, "labeled", "sleep", "1000");
    await run("plain");
    await run("listed", "--label", "dcos.labels=VIP_0");
    await run("one-off", "--label", "dcos.task=job", "--label", "com.docker.compose.oneoff=True");
    const expectReports = async (): Promise<void> => {
      await names("listed");
      const plain = [...sink.endpoints.values()].find(({ name }) => name === "plain");
      const labels = { "com.docker.compose.project": "shop", "dcos.task": "taken" };
      expect(plain?.identity).to.deep.equal({ ignored: { labels, names: ["VIP_0"] } });
    };
    start();
    await expectReports();
    await source?.stop();
    const previous = { tasks: [...sink.tasks.values()], containers: [...sink.endpoints.values()] };
    // Docker removes an image by force only while its containers are stopped.
    await machine.docker("kill", "plain", "listed", "one-off");
    await machine.docker("rmi", "--force", "labeled");
    expect(await machine.docker("images", "--all", "--quiet")).not.to.contain("\n");
    await machine.docker("start", "plain", "listed", "one-off");
    sink = new RecordingSink();
    start(previous);
    await expectReports();
  });

  it("detects containers that start and stop", async () => {
    start();
    await retry(() => expect(sink.calls).to.deep.equal(["replace"]));
    await machine.run("one", "--label", "dcos.task=one");
    await machine.run("two", "--label", "VIP_0=/two:80");
    await names("one", "two");
    expect(sink.named("two")?.ports).to.deep.equal([{ protocol: "tcp", container: 80, vips: ["/two:80"] }]);
    await machine.docker("rm", "--force", "one");
    await names("two");
    await machine.docker("rename", "two", "other");
    await names("other");
  });

  it("reports a stopping task as killing until it exits", async () => {
    start();
    await machine.run("slow", "--label", "dcos.task=slow");
    await names("slow");
    const stopped = machine.docker("stop", "--time", "2", "slow");
    await eventuallyTask("slow", (task) => expect(task?.state).to.equal("killing"));
    await stopped;
    await names();
    await machine.docker("start", "slow");
    await eventuallyTask("slow", (task) => expect(task?.state).to.equal("running"));
  });

  it("follows the names, links and stop signal of a container on an overlay", async () => {
    await machine.docker("network", "create", "--subnet", "10.78.0.0/24", "shop_back");
    const published = (expected: readonly object[]) =>
      retry(() => expect([...sink.endpoints.values()]).to.deep.equal(expected));
    try {
      start();
      const options = ["--label", "dcos.framework=shop", "--hostname", "pg", "--stop-signal", "SIGWINCH"];
      const id = (await machine.run("db_1", ...options)).slice(0, 12);
      const connect = ["connect", "--ip", "10.78.0.9", "--alias", "sql", "--link", "cache:redis", "shop_back"];
      await machine.docker("network", ...connect, "db_1");
      const links = [{ alias: "redis", target: "cache" }];
      const address = { address: "10.78.0.9", network: "shop_back" };
      const aliases = [id, "pg", "sql"];
      const networks = [{ overlay: "red", network: "shop_back", addresses: ["10.78.0.9"], aliases, links }];
      const identity = { labels: { "dcos.framework": "shop" } };
      const otherNetworks = [{ network: "bridge", hasGateway: true }];
      await published([{ id, name: "db_1", networks, identity, otherNetworks }]);
      expect(sink.named("db_1")?.addresses).to.deep.equal([address]);

      await machine.docker("kill", "--signal", "SIGURG", "db_1");
      await machine.docker("rename", "db_1", "db_2");
      await published([{ id, name: "db_2", networks, identity, otherNetworks }]);
      expect(sink.named("db_2")?.state).to.equal("running");
      await machine.docker("kill", "--signal", "SIGWINCH", "db_2");
      await eventuallyTask("db_2", (task) => expect(task?.state).to.equal("killing"));

      await machine.docker("network", "disconnect", "shop_back", "db_2");
      await published([]);
      await machine.docker("network", ...connect, "db_2");
      await published([{ id, name: "db_2", networks, identity, otherNetworks }]);
      await machine.docker("kill", "db_2");
      await published([]);
    } finally {
      await machine.clear();
      await machine.docker("network", "rm", "shop_back");
    }
  });

  restAtFullLevel();

  it("reports a paused container as unhealthy", async () => {
    start();
    await machine.run("one", "--label", "dcos.task=one");
    await machine.docker("pause", "one");
    await eventuallyTask("one", (task) => expect(task?.health).to.equal("unhealthy"));
    await machine.docker("unpause", "one");
    await eventuallyTask("one", (task) => expect(task?.health).to.equal("unknown"));
  });

  it("follows the container's health check and reports unhealthy until the first result", async () => {
    start();
    const check = ["--health-cmd", "cat /tmp/good", "--health-interval", "1s", "--health-retries", "1"];
    await machine.run("checked", "--label", "dcos.task=checked", ...check);
    await eventuallyTask("checked", (task) => expect(task?.health).to.equal("unhealthy"));
    await machine.docker("exec", "checked", "sh", "-c", ": >/tmp/good");
    await eventuallyTask("checked", (task) => expect(task?.health).to.equal("healthy"));
  });

  it("tracks a running container's IPv4 and IPv6 addresses across networks", async () => {
    const range = ["--subnet", "10.77.0.0/24", "--ipv6", "--subnet", "fd77::/64"];
    await machine.docker("network", "create", ...range, "second");
    try {
      start();
      await machine.run("one", "--label", "dcos.task=one");
      await names("one");
      const first = { address: await addressOf("one"), network: "bridge" };
      await machine.docker("network", "connect", "--ip", "10.77.0.9", "--ip6", "fd77::9", "second", "one");
      const second = ["10.77.0.9", "fd77::9"].map((address) => ({ address, network: "second" }));
      await eventuallyTask("one", (task) => expect(task?.addresses).to.deep.equal([first, ...second]));
      await machine.docker("network", "disconnect", "bridge", "one");
      await eventuallyTask("one", (task) => expect(task?.addresses).to.deep.equal(second));
    } finally {
      await machine.clear();
      await machine.docker("network", "rm", "second");
    }
  });

  it("uses the node's addresses in host mode and the other container's addresses in container mode", async () => {
    await machine.run("hosted", "--label", "dcos.task=hosted", "--network", "host", "--label", "VIP_0=/hosted:80");
    await machine.run("owner");
    await machine.run("guest", "--label", "dcos.task=guest", "--network", "container:owner");
    start();
    await names("guest", "hosted");
    expect(sink.named("hosted")).to.deep.include({
      mode: "host",
      addresses: AGENT.addresses.map((address) => ({ address })),
      ports: [{ protocol: "tcp", container: 80, vips: ["/hosted:80"] }],
    });
    const address = await addressOf("owner");
    expect(sink.named("guest")?.addresses).to.deep.equal([{ address, network: "bridge" }]);
  });

  it("does not advertise a loopback-bound port to other nodes", async () => {
    await machine.run("local", "--label", "dcos.task=local", "-p", "127.0.0.1:31001:80", "-p", "31002:81");
    start();
    await names("local");
    expect(sink.named("local")?.ports).to.deep.equal([
      { protocol: "tcp", container: 80, vips: [] },
      { protocol: "tcp", host: 31_002, container: 81, vips: [] },
    ]);
  });

  it("reports an invalid label with its container and still processes other containers", async () => {
    start();
    await machine.run("bad", "--label", "VIP_0=/bad");
    await machine.run("good", "--label", "dcos.task=good");
    await names("good");
    expect(sink.problems).to.deep.equal([
      'cannot use the labels of container bad: VIP_0: "/bad" is not <name or address>:<port>, such as /shop:80; ' +
        "recreate the container with valid labels to register it",
    ]);
  });

  it("keeps its tasks while the engine is down and catches up afterward", async () => {
    await machine.run("stays", "--label", "dcos.task=stays");
    await machine.run("dies", "--label", "dcos.task=dies");
    const pid = await machine.docker("inspect", "--format", "{{.State.Pid}}", "dies");
    start();
    await names("dies", "stays");
    await machine.killEngine();
    await retry(() => expect(sink.problems).to.not.deep.equal([]));
    await machine.kill(pid);
    await Bun.sleep(700);
    expect(sink.names()).to.deep.equal(["dies", "stays"]);
    await machine.startEngine();
    await machine.run("late", "--label", "dcos.task=late");
    await names("late", "stays");
    expect(sink.calls.filter((call) => call === "replace")).to.have.length(1);
    await machine.run("later", "--label", "dcos.task=later");
    await names("late", "later", "stays");
  });

  it("reports an engine that has not started yet and waits for it", async () => {
    await machine.killEngine();
    try {
      start();
      await retry(() => expect(sink.problems.join("\n")).to.match(/cannot listen to events of the Docker engine/));
      expect(sink.calls).to.deep.equal([]);
    } finally {
      await machine.startEngine();
    }
    await retry(() => expect(sink.calls).to.deep.equal(["replace"]));
  });

  it("matches the engine after many concurrent starts and stops", async () => {
    start();
    const all = Array.from({ length: 9 }, (_, index) => `many-${index}`);
    await Promise.all(all.map((name) => machine.run(name, "--label", `dcos.task=${name}`)));
    await Promise.all(all.filter((_, index) => index % 3 === 0).map((name) => machine.docker("rm", "--force", name)));
    await names(...all.filter((_, index) => index % 3 !== 0));
  });

  it("sends no updates after it is stopped", async () => {
    start();
    await retry(() => expect(sink.calls).to.deep.equal(["replace"]));
    await source?.stop();
    await machine.run("one", "--label", "dcos.task=one");
    await Bun.sleep(300);
    expect(sink.calls).to.deep.equal(["replace"]);
  });
});
