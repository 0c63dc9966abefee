import { readdirSync, readFileSync, readlinkSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { expect } from "chai";
import { FakeAgent } from "../fake-mesos/agent.ts";
import { containerStatus, type Json } from "../fake-mesos/json.ts";
import { FakeMaster } from "../fake-mesos/master.ts";
import { MasterState } from "../fake-mesos/state.ts";
import { Remedies } from "../support/diagnosis/remedies.ts";
import { withdrawTask } from "../support/l4lb/vip-lab.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { enforcePolicies } from "../support/policy/lab.ts";
import { expectConnection, startWebTask } from "../support/policy/policy-command-lab.ts";
import { REPLY_SECONDS, retry, TEST_LIMIT_MS } from "../support/wait.ts";

const MASTERS = [1, 2, 3];
const WORKER = 4;
const hostAddress = (host: number): string => `10.77.0.${host}`;
const masterUrl = (host: number): string => `http://${hostAddress(host)}:5050`;
const AGENT = { id: "S4", hostname: hostAddress(WORKER) };
const FRAMEWORK = { id: "F1", name: "shop" };

describeLab("a Mesos cluster with three masters", function () {
  this.timeout(TEST_LIMIT_MS);
  const lab = useClusterLab();
  const masters = new Map<number, FakeMaster>();
  let state = new MasterState();
  let leader = 1;
  let agent: FakeAgent;
  let webAddress = "";

  const resolve = async (host: number, name: string, type = "A"): Promise<string> =>
    (
      await lab.onHost(host, "dig", "+short", "+tries=1", `+timeout=${REPLY_SECONDS}`, "@198.51.100.1", name, type)
    ).trim();
  const awaitAnswer = (host: number, name: string, expected: string) =>
    retry(async () => expect(await resolve(host, name), `${name} on host ${host}`).to.equal(expected));

  function startMasters(): void {
    for (const host of MASTERS) {
      const listen = { hostname: hostAddress(host), port: 5050 };
      masters.set(
        host,
        lab.host(host).enter(() => new FakeMaster({ listen, state })),
      );
    }
    elect(leader);
  }

  const stopMasters = () => Promise.all(masters.values().map((master) => master.stop()));

  /** The previous leader keeps its streams open, as a host that is cut off does. */
  function elect(winner: number): void {
    leader = winner;
    for (const [host, master] of masters) master.role = host === winner ? "leading" : { follows: masterUrl(winner) };
  }

  function launch(name: string, address: string, network: string | undefined, container: Json, port: number): void {
    const ports = [{ number: port, protocol: "tcp", labels: { labels: [{ key: "VIP_0", value: `/${name}:80` }] } }];
    const more = { container, discovery: { visibility: "CLUSTER", name, ports: { ports } } };
    const status = { container_status: containerStatus([address], network) };
    masters
      .get(leader)
      ?.emit([
        ...state.launch({ id: name, framework: FRAMEWORK.id, agent: AGENT.id, more }),
        ...state.update({ task: name, framework: FRAMEWORK.id, state: "TASK_RUNNING", more: status }),
      ]);
    agent.launched = state.tasksOf(AGENT.id);
  }

  async function startContainer(name: string): Promise<string> {
    await startWebTask(lab, WORKER, name);
    withdrawTask(lab, { name, node: WORKER });
    return lab.addressOf(name);
  }

  async function launchOnOverlay(name: string): Promise<string> {
    const address = await startContainer(name);
    launch(name, address, "dcos", { type: "MESOS", network_infos: [{ name: "dcos" }] }, 80);
    return address;
  }

  /** Stops a container, and starts another one that gets the same address. */
  async function replaceContainer(name: string, successor: string): Promise<void> {
    const address = await lab.addressOf(name);
    await lab.labs.ok("lab", "stop", "--name", name);
    const previous = address.replace(/\d+$/, (last) => String(Number(last) - 1));
    writeFileSync(`${lab.config(WORKER)["data_dir"]}/dcos/last_reserved_ip.0`, previous);
    expect(await startContainer(successor)).to.equal(address);
  }

  before(async () => {
    await lab.up("--nodes", "4");
    state.addAgent(AGENT);
    state.addFramework(FRAMEWORK);
    startMasters();
    agent = lab.host(WORKER).enter(() => new FakeAgent(AGENT, { hostname: AGENT.hostname }));
    agent.frameworks = [FRAMEWORK];
    lab.onClose(() => Promise.all([stopMasters(), agent.stop()]));
    await lab.restart(1, { mesos_dns: "on", mesos_master: MASTERS.map(masterUrl).join(",") });
    await lab.restart(WORKER, { mesos_agent: agent.url });
    webAddress = await launchOnOverlay("web");
  });

  it("reports that only one master serves the names, until the others do", async () => {
    const remedies = Remedies.inLab(lab, 1);
    await remedies.follow("mesos-dns-single", /on one that has joined/, async () => {
      const command = await remedies.command("mesos-dns-single", "dcos-net config set");
      await Promise.all([2, 3].map((host) => lab.shell(host, command.replace("URLS", masterUrl(host)))));
    });
    for (const host of lab.hosts) await awaitAnswer(host, "web.shop.mesos", webAddress);
  });

  it("gives each task an address and a port that reach it", async () => {
    const docker = { network: "BRIDGE", port_mappings: [{ host_port: 31_000, container_port: 8080, protocol: "tcp" }] };
    launch("bridged", "172.17.0.2", undefined, { type: "DOCKER", docker }, 8080);
    launch("plain", AGENT.hostname, undefined, { type: "MESOS" }, 31_001);
    const expected = { web: `${webAddress}:80`, bridged: `${AGENT.hostname}:31000`, plain: `${AGENT.hostname}:31001` };
    for (const [name, endpoint] of Object.entries(expected)) {
      await awaitAnswer(2, `${name}.shop.mesos`, endpoint.replace(/:.*/, ""));
      const [, , port, target = ""] = (await resolve(2, `_${name}._tcp.shop.mesos`, "SRV")).split(" ");
      expect(`${await resolve(2, target)}:${port}`).to.equal(endpoint);
    }
  });

  it("follows an election while the first host is cut off", async () => {
    await lab.plug(1, false);
    lab.defer(() => lab.plug(1, true));
    elect(2);
    for (const host of [2, 3, WORKER]) {
      await awaitAnswer(host, "leader.mesos", hostAddress(2));
      await awaitAnswer(host, "leader.dcos.thisdcos.directory", hostAddress(2));
      expect(await resolve(host, "web.shop.mesos")).to.equal(webAddress);
    }
  });

  it("follows an election and new tasks on a host whose own master has ended", async () => {
    await masters.get(2)?.stop();
    elect(3);
    launch("later", AGENT.hostname, undefined, { type: "MESOS" }, 31_002);
    await awaitAnswer(2, "leader.mesos", hostAddress(3));
    await awaitAnswer(2, "later.shop.mesos", AGENT.hostname);
  });

  it("keeps the names of running tasks through a restart without masters, and until the agents return", async () => {
    const tasks = state.tasksOf(AGENT.id);
    await stopMasters();
    await lab.restart(2);
    await retry(() =>
      expect(
        lab
          .findings(2)
          .map(({ cause }) => cause)
          .join(),
      ).to.include("Mesos masters"),
    );
    await retry(async () => expect(JSON.stringify(await lab.api(2, "/v1/records"))).to.include('"web.shop.mesos'));
    expect(await resolve(2, "web.shop.mesos")).to.equal(webAddress);

    state = state.successor();
    leader = 1;
    startMasters();
    for (const host of lab.hosts) {
      await awaitAnswer(host, "leader.mesos", hostAddress(1));
      expect(await resolve(host, "web.shop.mesos")).to.equal(webAddress);
      expect(await resolve(host, "_bridged._tcp.shop.mesos", "SRV")).to.match(/^0 1 31000 /);
    }
    masters.get(leader)?.emit(state.reregister(AGENT, tasks));
  });

  it("gives the next container at a dead task's address none of its rights while the Mesos agent is down", async () => {
    const address = await launchOnOverlay("api");
    await startWebTask(lab, 2, "db");
    lab.defer(() => enforcePolicies(lab, []));
    await enforcePolicies(lab, [{ name: "db", tasks: { name: "db" }, ingress: [{ from: [{ name: "api" }] }] }]);
    await expectConnection(lab, "api", "db", "allowed");
    await awaitAnswer(2, "api.shop.mesos", address);

    agent.failure = { status: 503, body: "" };
    lab.defer(() => void Object.assign(agent, { failure: undefined }));
    await replaceContainer("api", "stranger");
    const expectEnded = async (): Promise<void> => {
      for (const host of lab.hosts) await awaitAnswer(host, "api.shop.containerip.dcos.thisdcos.directory", "");
      await retry(async () => expect(await lab.run(2, "vip ls")).not.to.include(address));
      await expectConnection(lab, "stranger", "db", "refused");
    };
    await expectEnded();
    await awaitAnswer(2, "api.shop.mesos", "");
    await lab.restart(WORKER);
    await lab.agree();
    await expectEnded();
    expect(await resolve(2, "web.shop.containerip.dcos.thisdcos.directory")).to.equal(webAddress);
  });

  restAtFullLevel();

  it("suspends a task file's task when its container ends, until the task is added again", async () => {
    const address = await startContainer("billing");
    const declare = () => lab.setTask(WORKER, "invoices", { addresses: [address] });
    const name = "invoices.lab.containerip.dcos.thisdcos.directory";
    declare();
    await awaitAnswer(1, name, address);
    await retry(() =>
      expect(readFileSync(`${lab.config(WORKER)["state_dir"]}/task-links.json`, "utf8")).to.include("invoices"),
    );
    await replaceContainer("billing", "other");
    await Remedies.inLab(lab, WORKER).follow("task-detached", /remove the task from its file/, async () => {
      await awaitAnswer(1, name, "");
      lab.setTask(WORKER, "invoices");
    });
    declare();
    await awaitAnswer(1, name, address);
  });

  it("links the CNI file of a later network, and reports a Mesos agent that reads another directory", async () => {
    const cniDir = lab.config(WORKER)["cni_dir"] ?? "";
    const links = `${dirname(cniDir)}/mesos.d`;
    await lab.run(1, "network create team");
    await retry(() => expect(readdirSync(links)).to.have.members(["dcos.conf", "team.conf"]));
    expect(readlinkSync(`${links}/team.conf`)).to.equal(`${cniDir}/team.conf`);
    await lab.run(1, "network rm team");
    await retry(() => expect(readdirSync(links)).to.deep.equal(["dcos.conf"]));

    const flags = { containerizers: "mesos,docker", network_cni_plugins_dir: "/inside/a/container" };
    Object.assign(agent, { canViewFlags: true, flags: { ...flags, network_cni_config_dir: cniDir } });
    const remedies = Remedies.inLab(lab, WORKER);
    await remedies.follow("mesos-agent-flags", new RegExp(`set --network_cni_config_dir=${links},`), () => {
      agent.flags = { ...flags, network_cni_config_dir: links };
    });
  });
});
