import { join } from "node:path";
import { expect } from "chai";
import { PROBE_MS, PROBE_SECONDS, REPLY_SECONDS, retry } from "../support/wait.ts";
import { directTarget, listIds } from "./client.ts";
import { quoteGuide } from "./guide.ts";
import {
  afterTest,
  cluster,
  describeMesos,
  enterTask,
  expectFinding,
  launchClient,
  launchEachKind,
  protectWeb,
  scheduler,
} from "./suite.ts";
import { CONTAINERIZERS, KINDS } from "./task-info.ts";

const BLOCKED = ["refused", "unreachable", "timeout"];
const CREDENTIAL = { principal: "dcos-net", secret: "test-secret" };
const AUTHENTICATION = ["--authenticate_http_readonly", "--authenticate_http_readwrite"];
const ANY = { type: "ANY" };
const DENIED = [{ principals: ANY, users: { type: "NONE" } }];
const HIDE_ALL = { permissive: true, view_frameworks: DENIED, view_tasks: DENIED, view_executors: DENIED };
/** The text that marked-traffic.pl looks for. */
const MARKER = "plaintext-payload-marker";

describeMesos("security", () => {
  before(async () => {
    await cluster.first.must("for kind in isolated internal; do dcos-net network create $kind --$kind; done");
    for (const host of cluster.agents) {
      await retry(() =>
        host.must("ls /etc/cni/mesos.d/*{isolated,internal}.conf; docker network inspect isolated internal"),
      );
    }
  });

  it("names both remedies for a refused executor, and starts tasks once the port is open", async () => {
    const id = await scheduler.submit(cluster.b, { name: "refused", kind: "mesos", networks: ["isolated"] });
    await expectFinding(cluster.b, ["--http_executor_domain_sockets", "mesos_agent_access"]);
    expect(scheduler.getState(id)).to.not.equal("TASK_RUNNING");
    for (const host of cluster.agents) {
      await host.configure({ mesos_agent_access: "open" });
      afterTest(() => host.configure({ mesos_agent_access: undefined }));
    }
    await expectRestrictedNetworks("open");
  });

  it("starts tasks on restricted networks with domain sockets", async () => {
    const flags = quoteGuide(/`(--http_executor_domain_sockets[^`]*)`/g);
    for (const host of cluster.agents) {
      await cluster.restartAgent(host, flags);
      afterTest(() => cluster.restartAgent(host));
    }
    await expectRestrictedNetworks("closed");
  });

  it("gives a Docker task one overlay address, to which its policy applies", async () => {
    await protectWeb();
    const tasks = [];
    // `status` reports a plugin after three failed calls in a row.
    for (const _ of [1, 2, 3]) tasks.push(await scheduler.launch(cluster.b, { name: "web", kind: "docker" }));
    await retry(() => cluster.b.must("dcos-net status"));
    await (await launchClient(cluster.a)).expectService("web", tasks);
    const stranger = await launchClient(cluster.a, { name: "stranger" });
    for (const task of tasks) {
      const links = await (await enterTask(task)).run(["ip", "-4", "-brief", "address", "show", "scope", "global"]);
      expect(links.match(/\S+(?=\/\d)/g)).to.deep.equal(task.addresses.slice(0, 1));
      await stranger.expectAnswers(directTarget(task), ["refused"]);
    }
  });

  it("keeps and reports the tasks that an agent's ACL hides", async () => {
    const client = await launchClient(cluster.a);
    const tasks = await launchEachKind(cluster.b, "web");
    const vip = await client.expectService("web", tasks);
    const stopLoad = client.startLoad(() => [vip]);
    await cluster.restartAgent(cluster.b, [formatAcls(HIDE_ALL)]);
    afterTest(() => cluster.restartAgent(cluster.b));
    await expectFinding(cluster.b, ["view_tasks"]);
    await client.expectService("later", await launchEachKind(cluster.b, "later"));
    await client.expectService("web", tasks);
    expect(await stopLoad()).to.have.all.keys(listIds(tasks));
  });

  it("keeps and reports the tasks that a master's ACL hides", async () => {
    const client = await launchClient(cluster.a);
    const tasks = await launchEachKind(cluster.b, "web");
    const vip = await client.expectService("web", tasks);
    const stopLoad = client.startLoad(() => [vip]);
    await cluster.restartMasters([formatAcls(HIDE_ALL)]);
    afterTest(() => cluster.restartMasters());
    await expectFinding(cluster.first, ["the Mesos master has running tasks, but lists none"]);
    await client.expectService("web", tasks);
    expect(await stopLoad()).to.have.all.keys(listIds(tasks));
  });

  it("authenticates to masters and agents that grant only the guide's permissions", async () => {
    const { masters, a, b } = cluster;
    const principals = { values: [CREDENTIAL.principal] };
    const views = Object.fromEntries(
      quoteGuide(/`(view_\w+)`/g).map((view) => [
        view,
        [{ principals, [view === "view_flags" ? "flags" : "users"]: ANY }],
      ]),
    );
    const scheduling = {
      register_agents: [{ principals: ANY, agents: ANY }],
      register_frameworks: [{ principals: ANY, roles: ANY }],
    };
    for (const host of [...masters, b]) {
      await host.machine.write("/run/credentials", JSON.stringify({ credentials: [CREDENTIAL] }));
      await host.must(`umask 077; echo '${JSON.stringify(CREDENTIAL)}' >/run/token`);
    }
    // The tasks on `a` then depend on the master's view, and those on `b` on the agent's.
    await a.configure({ mesos_agent: undefined });
    afterTest(() => a.configure({ mesos_agent: `http://${a.address}:5051` }));
    await cluster.restartMasters([
      ...AUTHENTICATION,
      "--credentials=/run/credentials",
      formatAcls({ ...views, ...scheduling }),
    ]);
    afterTest(() => cluster.restartMasters());
    await cluster.restartAgent(b, [...AUTHENTICATION, "--http_credentials=/run/credentials", formatAcls(views)]);
    afterTest(() => cluster.restartAgent(b));
    const client = await launchClient(a);
    for (const [readers, agent] of [
      [[b], b],
      [masters, a],
    ] as const) {
      for (const reader of readers) {
        await expectFinding(reader, ["mesos_token_file"]);
        await reader.configure({ mesos_token_file: "/run/token" });
        afterTest(() => reader.configure({ mesos_token_file: undefined }));
      }
      // A pod's executor uses the operator API, and can authenticate only if Mesos was built with TLS.
      const tasks = await Promise.all(
        CONTAINERIZERS.map((kind) => scheduler.launch(agent, { name: agent.name, kind })),
      );
      await client.expectService(agent.name, tasks);
      for (const reader of readers) await retry(() => reader.must("dcos-net status"));
    }
  });

  it("encrypts the traffic between tasks, also if they have host ports", async () => {
    const { gateway, first } = cluster;
    const client = await launchClient(cluster.a);
    const tasks = await launchEachKind(cluster.b, "web");
    for (const [index, kind] of KINDS.entries()) {
      tasks.push(await scheduler.launch(cluster.b, { name: "web", kind, hostPort: 31_000 + index }));
    }
    const capturePlaintext = async (log: string): Promise<string> => {
      const vip = await client.expectService("web", tasks);
      await gateway.startDaemon("capture", [
        "perl",
        join(import.meta.dir, "../support/traffic/marked-traffic.pl"),
        "capture",
        log,
      ]);
      await retry(() => gateway.must(`grep ready ${log}`));
      for (const task of tasks) {
        for (const target of [vip, directTarget(task)]) {
          const connection = await client.hold(target, task);
          expect(await connection.exchange(MARKER)).to.equal(MARKER);
          await connection.close();
        }
      }
      await gateway.stopDaemon("capture");
      return gateway.must(`cat ${log}`);
    };
    expect(await capturePlaintext("/run/default")).to.not.include("plaintext");
    // This control shows that the capture sees the traffic.
    await first.must("dcos-net encryption set off");
    afterTest(() => first.must("dcos-net encryption set required"));
    await retry(async () => expect(await capturePlaintext("/run/control")).to.include("plaintext"));
  });
});

/** Returns the flag for ACLs that by default allow only `rules` and the start of tasks. */
function formatAcls(rules: object): string {
  return `--acls='${JSON.stringify({ permissive: false, run_tasks: [{ principals: ANY, users: ANY }], ...rules })}'`;
}

/** Checks that tasks start on both networks and serve only their own network. */
async function expectRestrictedNetworks(agentPort: "open" | "closed"): Promise<void> {
  const outsider = await launchClient(cluster.a);
  for (const network of ["isolated", "internal"]) {
    const tasks = await launchEachKind(cluster.b, network, { networks: [network] });
    const client = await launchClient(cluster.a, { networks: [network] });
    await client.expectService(network, tasks);
    for (const task of tasks) {
      expect(await outsider.peer.greeting({ ...directTarget(task), timeoutMs: PROBE_MS })).to.be.oneOf(BLOCKED);
    }
    const seconds = agentPort === "open" ? REPLY_SECONDS : PROBE_SECONDS;
    const version = await client.run(["curl", "-s", "--max-time", `${seconds}`, `${cluster.a.address}:5051/version`]);
    expect(version === "" ? "closed" : "open", `the agent's port from ${network}`).to.equal(agentPort);
  }
}
