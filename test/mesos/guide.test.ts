import { expect } from "chai";
import { namedProgram } from "../support/machine/needs.ts";
import { WORK_DIR } from "../support/manual/hosts.ts";
import { skipBecause } from "../support/needs-root.ts";
import { PROBE_SECONDS, retry } from "../support/wait.ts";
import { directTarget } from "./client.ts";
import { quoteGuide, readAgentFlags } from "./guide.ts";
import { expectResolved } from "./lookups.ts";
import { FRAMEWORK } from "./scheduler.ts";
import {
  afterTest,
  cluster,
  describeMesos,
  enterTask,
  expectFinding,
  expectHealthy,
  launchClient,
  launchEachKind,
  scheduler,
} from "./suite.ts";
import { CONTAINERIZERS, IMAGE, KINDS, PORT } from "./task-info.ts";

const COMPOSE = namedProgram("MESOS_COMPOSE");

describeMesos("the guide", () => {
  it("runs the mesos-execute example", async () => {
    const { host } = new URL((await cluster.waitForLeader()).masterUrl);
    const [server = "", client = ""] = quoteGuide(/^ *(mesos-execute (?:.*\\\n)*.*)/gm).map((command) =>
      command.replace("10.0.0.1:5050", host).replace("$PWD", WORK_DIR),
    );
    await cluster.a.startDaemon("example", [server]);
    afterTest(() => cluster.a.stopDaemon("example"));
    await scheduler.withoutOffers(() =>
      retry(async () => void expect(await cluster.b.must(client)).to.include("TASK_FINISHED")),
    );
  });

  for (const kind of KINDS) {
    it(`resolves names and reaches tasks from inside a ${kind} task`, async () => {
      const tasks = await launchEachKind(cluster.b, "web");
      for (const host of cluster.agents) {
        const client = await launchClient(host, { kind });
        await client.expectService("web", tasks);
        for (const task of tasks) await client.expectAnswers(directTarget(task), [task.id]);
      }
      await expectHealthy();
    });

    it(`publishes the host port of a ${kind} task`, async () => {
      const task = await scheduler.launch(cluster.b, { name: "web", kind, hostPort: 31_000 });
      for (const client of [await launchClient(cluster.a), await launchClient(cluster.b), await enterTask(task)]) {
        await client.expectAnswers({ address: cluster.b.address, port: 31_000 }, [task.id]);
        await client.expectService("web", [task]);
      }
    });

    it(`reaches a ${kind} task on the host's network`, async () => {
      const task = await scheduler.launch(cluster.b, { name: "web", kind, networks: [] });
      await (await launchClient(cluster.a)).expectService("web", [task]);
    });

    it(`resolves virtual IPs and .mesos names in a ${kind} task on the host's network`, async () => {
      const task = await scheduler.launch(cluster.b, { name: "web", kind });
      const client = await launchClient(cluster.a, { kind, networks: [] });
      await client.expectService("web", [task]);
      await expectResolved([client], "leader.mesos", [(await cluster.waitForLeader()).address]);
    });
  }

  it("runs tasks on a network that is created later", async () => {
    await cluster.first.must("dcos-net network create team");
    for (const host of cluster.agents) await retry(() => host.must("docker network inspect team"));
    const tasks = await launchEachKind(cluster.b, "web", { networks: ["team"] });
    await (await launchClient(cluster.a, { networks: ["team"] })).expectService("web", tasks);
    await expectHealthy();
  });

  it("reports a Mesos agent that reads another CNI directory", async () => {
    const [wanted = ""] = readAgentFlags().filter((flag) => flag.startsWith("--network_cni_config_dir="));
    await cluster.b.must("mkdir -p /run/empty");
    await cluster.restartAgent(cluster.b, ["--network_cni_config_dir=/run/empty"]);
    try {
      await expectFinding(cluster.b, ["mesos-agent-flags", wanted]);
    } finally {
      await cluster.restartAgent(cluster.b);
    }
    await expectHealthy();
  });

  it("links networks and checks flags for a Mesos agent that was stopped when its master's host joined", async () => {
    const { masterUrl } = await cluster.waitForLeader();
    const agentUrl = await cluster.b.must("dcos-net config get mesos_agent");
    await cluster.b.must("rm -r /etc/cni/mesos.d");
    await cluster.b.configure({ mesos_agent: "", mesos_master: masterUrl });
    try {
      await retry(() => cluster.b.must("test -L /etc/cni/mesos.d/dcos.conf"));
      await cluster.restartAgent(cluster.b, ["--network_cni_config_dir=/etc/cni/net.d"]);
      await expectFinding(cluster.b, ["mesos-agent-flags", "--network_cni_config_dir=/etc/cni/mesos.d"]);
    } finally {
      await cluster.b.configure({ mesos_agent: agentUrl, mesos_master: undefined });
      await cluster.restartAgent(cluster.b);
    }
    await expectHealthy();
  });

  it("keeps the names of two frameworks apart", async () => {
    const own = await scheduler.launch(cluster.b, { name: "web", kind: "mesos" });
    const client = await launchClient(cluster.a);
    const { host } = new URL((await cluster.waitForLeader()).masterUrl);
    await cluster.a.startDaemon("example", [`mesos-execute --master=${host} --task=file://${WORK_DIR}/web.json`]);
    afterTest(() => cluster.a.stopDaemon("example"));
    await scheduler.withoutOffers(async () => {
      for (const target of ["mesos:8080", "l4lb.thisdcos.directory"]) {
        const curl = ["curl", "-s", "-m", `${PROBE_SECONDS}`, `http://web.mesos-executeinstance.${target}/`];
        await retry(async () => expect(await client.run(curl), target).to.equal("hello\n"));
      }
      const srv = () => cluster.a.must("dig +short @198.51.100.1 SRV _web._tcp.mesos-executeinstance.mesos");
      await retry(async () => expect(await srv()).to.include(" 8080 "));
    });
    await client.expectService("web", [own]);
    await expectResolved([client], `web.${FRAMEWORK}.mesos`, own.addresses);
  });

  it("runs the mesos-compose example", async function () {
    if (COMPOSE.unavailable !== undefined) skipBecause(this, COMPOSE.unavailable);
    const { a, agents } = cluster;
    const { host } = new URL((await cluster.waitForLeader()).masterUrl);
    const [submit = "", connect = ""] = quoteGuide(/^ *(curl .*(?:compose|\.mc\.).*)/gm).map((command) =>
      command.replace("10.0.0.1", a.address),
    );
    for (const each of agents) {
      await each.must(`docker tag ${IMAGE} busybox`);
      await each.configure({ l7: "on" });
      afterTest(() => each.configure({ l7: undefined }));
    }
    await a.startDaemon("redis", ["redis-server --bind 127.0.0.1 --dir /run --save ''"]);
    afterTest(() => a.stopDaemon("redis"));
    await retry(() => a.must("redis-cli ping"));
    await a.startDaemon("mesos-compose", [
      `env MESOS_MASTER=${host} HEARTBEAT_INTERVAL=1s DEFAULT_DISK=1`,
      COMPOSE.path,
    ]);
    afterTest(async () => {
      await a.stopDaemon("mesos-compose");
      const id = await a.must(`curl -sS http://${host}/state | jq -j '.frameworks[] | select(.name == "mc").id'`);
      await cluster.operate("TEARDOWN", { framework_id: { value: id } });
    });
    await scheduler.withoutOffers(async () => {
      await retry(() => a.must(`cd ${WORK_DIR}; ${submit}`));
      for (const each of agents) {
        for (const request of [connect, "curl --fail --header 'Host: shop.example.com' http://127.0.0.1/"])
          await retry(async () => expect(await each.must(`${request} -sS -m ${PROBE_SECONDS}`)).to.include("hello"));
        await retry(() => each.must("dcos-net status"));
      }
    });
  });

  it("prefers the operator's --default_container_dns", async () => {
    const dns = { mesos: [{ network_mode: "CNI", dns: { nameservers: [cluster.gateway.address] } }] };
    await cluster.restartAgent(cluster.b, [`--default_container_dns='${JSON.stringify(dns)}'`]);
    afterTest(() => cluster.restartAgent(cluster.b));
    // dcos-net polls the flag, so the first tasks may start before it is known.
    await retry(async () => {
      const text = await (await launchClient(cluster.b)).run(["cat", "/etc/resolv.conf"]);
      expect(text.match(/(?<=^nameserver ).*/gm)).to.deep.equal([cluster.gateway.address]);
    });
  });

  it("gives the tasks of a pod one address and separate virtual IPs", async () => {
    const pod = await scheduler.launch(cluster.b, { name: "web", kind: "pod", sidecar: "cache" });
    const client = await launchClient(cluster.a);
    await client.expectService("web", [pod]);
    await client.expectService("cache", [{ ...pod, id: `${pod.id}-cache` }]);
  });

  it("keeps a task's host-local bridge address from other hosts", async () => {
    const [bridge = ""] = quoteGuide(/cni config mesos --name (\S+)/g);
    const task = await scheduler.launch(cluster.b, { name: "web", kind: "mesos", networks: ["dcos", bridge] });
    const other = await scheduler.launch(cluster.a, { name: "other", kind: "mesos", networks: [bridge] });
    expect(task.addresses, "both hosts allocate the same address").to.include.members(other.addresses);
    const addresses = task.addresses.filter((address) => !other.addresses.includes(address));
    for (const network of ["dcos", bridge]) {
      const client = await launchClient(cluster.a, { networks: [network] });
      await client.expectService("web", [{ ...task, addresses }]);
    }
  });

  // These tests come last, because the previous test needs both hosts to have used the bridge equally often.
  for (const kind of CONTAINERIZERS) {
    it(`leads .mesos names to a ${kind} task in overlay, bridge and host mode`, async () => {
      const bridge = kind === "docker" ? ["bridge"] : quoteGuide(/cni config mesos --name (\S+)/g);
      const client = await launchClient(cluster.a);
      const specs = [
        { name: "overlay" },
        { name: "mapped", hostPort: 31_000 },
        { name: "bridged", networks: bridge, hostPort: 31_001 },
        { name: "host", networks: [] },
      ];
      const tasks = await Promise.all(specs.map((spec) => scheduler.launch(cluster.b, { ...spec, kind })));
      for (const { id, name, networks, hostPort, addresses: own } of tasks) {
        const [address = ""] = networks === undefined ? own : [cluster.b.address];
        const port = networks === bridge ? (hostPort ?? 0) : PORT;
        await expectResolved([...cluster.hosts, client], `${name}.${FRAMEWORK}.mesos`, [address]);
        await retry(async () => {
          const answer = await client.run(["dig", "+short", `_${name}._tcp.${FRAMEWORK}.mesos`, "SRV"]);
          const [, , announced, target = ""] = answer.trim().split(" ");
          expect([await client.resolve(target), Number(announced)], answer).to.deep.equal([[address], port]);
        });
        await client.expectAnswers({ address, port }, [id]);
      }
    });
  }
});
