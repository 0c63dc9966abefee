import { writeFileSync } from "node:fs";
import { isIP } from "node:net";
import { expect } from "chai";
import { OUTSIDE, startOutside } from "../support/diagnosis/canary-clients.ts";
import { CLUSTER_CHECKS, expectSkipped, expectVerified, readCheck } from "../support/diagnosis/canary-lab.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { PROBE_SECONDS, retry, TEST_LIMIT_MS } from "../support/wait.ts";

/** Omits the traffic counters, whose elements expire. */
const LIST_OBJECTS = "ip link; ip route show table all; nft list ruleset | sed '/^table .* dcos_traffic /,/^}/d'";
const CANARY_OBJECT = /dcos-net-canary|62510|198\.51\.100\.8\b/;

describeLab("the canary", () => {
  const lab = useClusterLab();
  const alarms = new Set<string>();
  let watched = [1, 2];
  let watcher: Timer | undefined;
  const listObjects = (host: number) => lab.shell(host, LIST_OBJECTS);

  before(async function () {
    this.timeout(TEST_LIMIT_MS);
    await lab.up("--nodes", "2");
    watcher = setInterval(() => {
      for (const { kind, cause } of watched.flatMap((host) => lab.findings(host)))
        if (kind === "traffic-fails" || kind === "canary-detached") alarms.add(cause);
    }, 500);
  });
  afterEach(() => {
    const raised = [...alarms];
    alarms.clear();
    expect(raised, "false alarms").to.deep.equal([]);
  });
  lab.onClose(() => clearInterval(watcher));

  it("verifies the paths without a lease, a task or a listed virtual IP", async () => {
    await Promise.all([1, 2].map((host) => expectVerified(lab, host, CLUSTER_CHECKS)));
    const status = await lab.command(1, "status", "--verbose");
    expect(status).to.match(/^verified +DNS, peers, virtual IP, host port, masquerading, by traffic in the last \d/m);
    expect(status).to.match(/^not checked +backends: the cluster has no virtual IP$/m);
    const [subnet = ""] = await lab.subnetsOf(1);
    expect(lab.agentStatus(1).canary?.attachment?.addresses[0]).to.equal(subnet.split("/")[0]);
    for (const listing of ["task ls", "vip ls", "dns names"])
      expect(await lab.command(1, ...listing.split(" "))).not.to.match(/canary|62510/);
    const metrics = await lab.shell(1, "curl -fsS 127.0.0.1:62080/metrics");
    expect(metrics).to.include('dcos_net_canary_up{check="peer"} 1').and.not.include("198.51.100.8");
    // A container's leases prove that this is the directory in which a lease of the canary would appear.
    await lab.labs.ok("lab", "run", "--node", "1", "--name", "leased", "--", "sleep", "1d");
    const files = await lab.shell(1, `find ${lab.config(1)["data_dir"]} -type f -printf '%f\\n'`);
    const addresses = (await lab.status()).containers.flatMap((container) => container.addresses);
    expect(files.split("\n").filter((name) => isIP(name) !== 0))
      .to.have.members(addresses)
      .and.have.length(2);
    await lab.labs.ok("lab", "stop", "--name", "leased");
  });

  it("removes all of its objects when it is turned off", async () => {
    expect(await listObjects(2)).to.match(CANARY_OBJECT);
    await lab.reload(2, { canary: "off" });
    await expectSkipped(lab, 2, "dns", /^canary is off$/);
    // Like every removed virtual IP, the address itself refuses connections for another minute.
    expect(await listObjects(2)).not.to.match(/canary|198\.51\.100\.8 \. |dcos_masquerade|dcos_host_ports/);
  });

  restAtFullLevel();

  it("keeps its last probes out of the service map after it is turned off", async () => {
    await lab.reload(2, { canary: "off", traffic_host_clients: "all" });
    // The counters have been read since the canary stopped once they show this later connection.
    await retry(async () => {
      await lab.shell(2, `curl --silent --max-time ${PROBE_SECONDS} http://9.0.0.77:4321 http://9.0.1.77:4321 || true`);
      expect(await lab.run(2, "traffic --node n2")).to.include("4321");
    });
    expect(await lab.run(2, "traffic --node n2")).not.to.include("62510");
  });

  it("follows the DNS upstream of a node without clients", async () => {
    const expectGauge = (value: number) =>
      retry(async () =>
        expect(await lab.shell(1, "curl -fsS 127.0.0.1:62080/metrics")).to.include(
          `dcos_net_canary_up{check="upstream"} ${value}`,
        ),
      );
    const upstream = await startOutside(lab);
    await lab.reload(1, { dns_upstreams: OUTSIDE.v4 });
    await expectGauge(1);
    upstream.kill("SIGSTOP");
    await expectGauge(0);
    await retry(() => expect(readCheck(lab, 1, "upstream")).to.include({ state: "failing" }));
    upstream.kill("SIGCONT");
    await expectGauge(1);
    await expectVerified(lab, 1, ["upstream"]);
  });

  it("does not report a peer whose canary is off", async () => {
    await expectSkipped(lab, 1, "peer", /no other live node has a canary/);
    await lab.reload(2, { canary: "on" });
    await expectVerified(lab, 1, CLUSTER_CHECKS);
  });

  it("loses its link with a killed agent, and the next agent removes the rest", async () => {
    await lab.signal(2, "SIGKILL");
    await retry(async () => expect(await lab.shell(2, "ip link")).not.to.include("canary"));
    lab.configure(2, { ...lab.config(2), canary: "off" });
    await lab.start(2);
    await retry(async () => expect(await listObjects(2)).not.to.match(CANARY_OBJECT));
    await lab.restart(2, { canary: "on" });
    await expectVerified(lab, 2, CLUSTER_CHECKS);
  });

  it("discounts stalls of its own agent and of a peer", async () => {
    await expectVerified(lab, 1, CLUSTER_CHECKS);
    // The agent runs for a twentieth of the time, in stalls that are longer than a probe waits.
    const pid = lab.agentStatus(2).process.pid;
    await lab.shell(2, `for i in $(seq 14); do kill -STOP ${pid}; sleep 1.5; kill -CONT ${pid}; sleep 0.08; done`);
    await Promise.all([1, 2].map((host) => expectVerified(lab, host, CLUSTER_CHECKS)));
  });

  it("replaces its link if another program deletes it", async () => {
    await lab.shell(1, "ip link delete dcos-net-canary");
    await expectVerified(lab, 1, CLUSTER_CHECKS);
  });

  it("gives its host port to a container", async () => {
    await lab.labs.ok("lab", "run", "--node", "1", "--name", "holder", "--publish", "62510:80", "--", "sleep", "1d");
    await expectSkipped(lab, 1, "host-port", /a container has port 62510/);
    await lab.labs.ok("lab", "stop", "--name", "holder");
    await expectVerified(lab, 1, CLUSTER_CHECKS);
  });

  it("works under a deny-all policy, and contacts no task", async () => {
    await lab.labs.ok(
      "lab",
      "run",
      "--node",
      "2",
      "--name",
      "web",
      "--vip",
      "/web:80",
      "--",
      "dcos-net",
      "lab",
      "serve",
    );
    await expectVerified(lab, 1, ["backend"]);
    const path = lab.path(1, "deny.json");
    writeFileSync(path, JSON.stringify({ name: "deny", tasks: {}, ingress: [], egress: [] }));
    await lab.command(1, "policy", "apply", path);
    await expectSkipped(lab, 1, "backend", /network policy/);
    await Promise.all([1, 2].map((host) => expectVerified(lab, host, ["dns", "peer", "vip", "host-port"])));
    expect(JSON.parse(await lab.command(1, "policy", "denied", "--json"))).to.include({ total: 0 });
    // The canary's result must also hold for a restricted container.
    for (const transport of ["+notcp", "+tcp"])
      expect(await lab.inContainer("web", "dig", "+short", transport, "@198.51.100.1", "ready.spartan")).to.include(
        "127.0.0.1",
      );
    const canary = lab.agentStatus(2).canary?.attachment?.addresses[0];
    // Packets for an address without a workload are dropped, so `timeout` ends the attempt.
    const connect = ["timeout", "5", "bash", "-c", `: </dev/tcp/${canary}/62510`];
    expect((await lab.labs.exec({ name: "web" }, ...connect)).status).to.equal(124);
    await lab.command(1, "policy", "rm", "deny");
  });

  it("works on an isolated network", async () => {
    await lab.command(1, "network", "update", "dcos", "--isolated");
    await expectSkipped(lab, 1, "masquerade", /not open/);
    await expectSkipped(lab, 1, "upstream", /no access to the outside/);
    await Promise.all([1, 2].map((host) => expectVerified(lab, host, ["dns", "peer", "vip", "host-port", "backend"])));
    expect(lab.findings(1)).to.deep.equal([]);
    await lab.labs.ok("lab", "stop", "--name", "web");
  });

  it("moves to the least restricted network, and does not keep it in use", async () => {
    await lab.command(1, "network", "create", "second");
    await retry(() => expect(lab.agentStatus(1).canary?.attachment).to.include({ network: "second" }));
    await expectVerified(lab, 1, ["dns", "peer", "vip", "host-port"]);
    await lab.command(1, "network", "rm", "second");
    await retry(async () => expect(await listObjects(1)).not.to.include("second"));
    await lab.command(1, "network", "update", "dcos", "--no-isolated");
    await expectVerified(lab, 1, CLUSTER_CHECKS);
  });

  it("states which services are off, and verifies the socket data plane", async () => {
    await lab.restart(2, { dns: "off", l4lb: "off" });
    await expectVerified(lab, 2, ["peer", "host-port", "masquerade"]);
    expect([readCheck(lab, 2, "dns")?.detail, readCheck(lab, 2, "vip")?.detail]).to.deep.equal([
      "dns is off",
      "l4lb is off",
    ]);
    await lab.restart(2, { dns: "on", l4lb: "socket" });
    await expectVerified(lab, 2, CLUSTER_CHECKS);
  });

  it("works through the encrypted tunnel", async () => {
    await lab.command(1, "encryption", "set", "required");
    await Promise.all([1, 2].map((host) => expectVerified(lab, host, CLUSTER_CHECKS)));
  });

  it("does not keep `cleanup` from removing anything after a crash", async () => {
    await lab.signal(1, "SIGKILL");
    // The command also removes the status file.
    watched = [2];
    await lab.command(1, "cleanup");
    expect(await listObjects(1)).not.to.match(/dcos|62510/);
  });
});
