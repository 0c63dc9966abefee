import { fileURLToPath } from "node:url";
import { expect } from "chai";
import { isAlive } from "../../agent/host/process.ts";
import { NOTRACK_TABLE } from "../../dns/notrack.ts";
import { waitForDnsProcess } from "../support/dns/lab-dns-process.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab, eventually, eventuallyEquals } from "../support/lab/lab.ts";
import { itAtFullLevel, restAtFullLevel } from "../support/level.ts";
import { HANG_MS, PROBE_SECONDS, REPLY_SECONDS, TEST_LIMIT_MS, until } from "../support/wait.ts";

const DIRECTORY = "thisdcos.directory";
const LOAD = fileURLToPath(new URL("../support/dns/dns-load.ts", import.meta.url));
const TCP_LOAD = fileURLToPath(new URL("../support/dns/dns-load-tcp.ts", import.meta.url));

describeLab("DNS names in a three-host cluster", function () {
  this.timeout(TEST_LIMIT_MS);
  const cluster = useClusterLab();
  const { labs } = cluster;

  before(async () => {
    const overlays = ["dcos=9.0.0.0/8,fd01:b::/64", "shop=10.91.0.0/16,fd00:91::/64,isolated"];
    await cluster.up("--nodes", "3", ...overlays.flatMap((overlay) => ["--overlay", overlay]));
    await labs.ok("lab", "run", "--node", "1", "--name", "web", "--", "sleep", "1h");
    await labs.ok("lab", "run", "--node", "2", "--name", "client", "--", "sleep", "1h");
  });

  const digIn = (container: string, server: string, ...query: string[]) =>
    cluster.inContainer(container, "dig", "+short", "+tries=1", `+timeout=${REPLY_SECONDS}`, `@${server}`, ...query);
  const lookUp = (container: string, name: string, type = "A") =>
    digIn(container, "198.51.100.1", name, type).catch(String);
  /** For polling while queries may be dropped. */
  const probe = (name: string, server = "198.51.100.1") =>
    digIn("client", server, `+timeout=${PROBE_SECONDS}`, name).catch(String);
  const web = `web.lab.containerip.dcos.${DIRECTORY}`;

  it("resolve in a container on every server address, over UDP and TCP", async () => {
    const v4 = await cluster.addressOf("web");
    await eventuallyEquals(HANG_MS, () => lookUp("client", web), `${v4}\n`);
    for (const server of ["198.51.100.1", "198.51.100.2", "198.51.100.3", "fd01:d::c633:6401"]) {
      for (const how of ["+nocookie", "+notcp", "+tcp"]) {
        expect(await digIn("client", server, how, web), `${server} ${how}`).to.equal(`${v4}\n`);
        expect(await digIn("client", server, how, web, "AAAA")).to.match(/^fd01:b:/);
      }
    }
  });

  it("resolve in a container on an isolated overlay", async () => {
    const run = ["lab", "run", "--node", "2", "--name", "lone", "--overlay", "shop", "--", "sleep", "1h"];
    await labs.ok(...run);
    for (const server of ["198.51.100.1", "fd01:d::c633:6401"]) {
      for (const how of ["+notcp", "+tcp"]) {
        expect(await digIn("lone", server, how, web), `${server} ${how}`).to.equal(
          `${await cluster.addressOf("web")}\n`,
        );
      }
    }
    await labs.ok("lab", "stop", "--name", "lone");
  });

  it("exist for the masters, the local node and server readiness", async () => {
    expect(await lookUp("client", `master.dcos.${DIRECTORY}`)).to.equal("10.77.0.1\n");
    expect(await lookUp("client", `thisnode.${DIRECTORY}`)).to.equal("10.77.0.2\n");
    expect(await lookUp("web", `thisnode.${DIRECTORY}`)).to.equal("10.77.0.1\n");
    expect(await lookUp("client", "zk-2.zk")).to.equal("10.77.0.1\n");
    expect(await lookUp("client", "ready.spartan", "ANY")).to.equal("127.0.0.1\n");
  });

  it("have reverse records", async () => {
    const address = await cluster.addressOf("web");
    const name = (await digIn("client", "198.51.100.1", "-x", address)).trim();
    expect(name).to.match(/^web-[\w-]+\.lab\.containerip\./);
    expect(await lookUp("client", name)).to.equal(`${address}\n`);
  });

  it("have one address per instance as instances start and stop", async () => {
    const many = `many.lab.autoip.dcos.${DIRECTORY}`;
    for (const [node, name] of [
      ["1", "many-a"],
      ["3", "many-b"],
    ] as const)
      await labs.ok("lab", "run", "--node", node, "--name", name, "--task", "many", "--", "sleep", "1h");
    const lines = async () => (await lookUp("client", many)).trim().split("\n").sort();
    const addresses = [await cluster.addressOf("many-a"), await cluster.addressOf("many-b")];
    await eventually(HANG_MS, lines, (found) => found.join() === [...addresses].sort().join());
    await labs.ok("lab", "stop", "--name", "many-a");
    await eventually(HANG_MS, lines, (found) => found.join() === addresses[1]);
    await labs.ok("lab", "stop", "--name", "many-b");
    await eventually(HANG_MS, lines, (found) => found.join() === "");
  });

  it("resolve without conntrack entries, while other container traffic is still tracked", async () => {
    await lookUp("client", web);
    await cluster
      .inContainer("client", "dig", "+tries=1", `+timeout=${PROBE_SECONDS}`, "@10.77.0.1", "-p", "5354", web)
      .catch(String);
    const tracked = await cluster.onHost(2, "conntrack", "-L", "-p", "udp");
    expect(tracked)
      .to.match(/dport=5354\b/)
      .and.not.to.match(/dport=53\b/);
    expect(await cluster.onHost(2, "nft", "list", "table", "inet", NOTRACK_TABLE)).to.include("notrack");
  });

  for (const [object, damage] of [
    ["an address", "ip address delete 198.51.100.2/32 dev spartan"],
    ["the link", "ip link delete spartan"],
    ["the rules", `nft delete table inet ${NOTRACK_TABLE}`],
  ] as const) {
    itAtFullLevel(`resolve again after another process deletes ${object}`, async () => {
      await cluster.onHost(2, "sh", "-c", damage);
      await eventually(
        HANG_MS,
        () => cluster.onHost(2, "nft", "list", "tables"),
        (tables) => tables.includes(NOTRACK_TABLE),
      );
      for (const server of ["198.51.100.2", "fd01:d::c633:6401"])
        await eventuallyEquals(HANG_MS, () => probe(`thisnode.${DIRECTORY}`, server), "10.77.0.2\n");
    });
  }

  itAtFullLevel("keep resolving while the only master is down and the local agent restarts", async () => {
    await labs.ok("lab", "run", "--node", "3", "--name", "far", "--", "sleep", "1h");
    const far = [`far.lab.containerip.dcos.${DIRECTORY}`, `${await cluster.addressOf("far")}\n`] as const;
    const isAnswered = () => eventuallyEquals(HANG_MS, () => probe(far[0]), far[1]);
    await isAnswered();
    await cluster.signal(1, "SIGKILL");
    await isAnswered();
    await cluster.signal(2, "SIGKILL");
    await cluster.start(2);
    await isAnswered();
    await cluster.start(1);
    await cluster.agree([1, 2, 3], 3);
    await eventuallyEquals(HANG_MS, () => lookUp("client", web), `${await cluster.addressOf("web")}\n`);
  });

  it("resolve for thousands of queries without loss while the agent restarts and replaces the DNS process", async () => {
    const load = labs.exec({ name: "client" }, process.execPath, LOAD, "198.51.100.1", web, "5000");
    const first = await waitForDnsProcess(cluster, 2);
    await cluster.restart(2);
    expect((await waitForDnsProcess(cluster, 2)).pid).to.equal(first.pid);
    await cluster.restart(2, { dns_workers: "2" });
    await until(() => !isAlive(first), "the previous DNS process has ended");
    const { stdout, stderr } = await load;
    const { sent, answered, good } = JSON.parse(stdout || stderr) as Record<string, number>;
    expect(sent).to.be.at.least(1000);
    expect({ answered, good }).to.deep.equal({ answered: sent, good: sent });
  });

  restAtFullLevel();

  it("resolve over TCP while the local agent restarts", async () => {
    const load = labs.run(
      "lab",
      "exec",
      "--name",
      "client",
      "--",
      process.execPath,
      TCP_LOAD,
      "198.51.100.1",
      web,
      "3000",
    );
    await Bun.sleep(1000);
    await cluster.restart(2);
    const { stdout, stderr } = await load;
    const { sent, good } = JSON.parse(stdout || stderr) as Record<string, number>;
    expect(sent).to.be.at.least(200);
    expect(good).to.equal(sent);
  });

  it("are not served by an agent with DNS disabled", async () => {
    cluster.configure(3, { ...cluster.config(3), dns: "off" });
    await cluster.restart(3);
    await labs.ok("lab", "run", "--node", "3", "--name", "mute", "--", "sleep", "1h");
    const addresses = () => labs.execOk({ node: "3" }, "ip", "-brief", "address");
    await eventually(HANG_MS, addresses, (listed) => !listed.includes("198.51.100."));
    const failure = await digIn("mute", "198.51.100.1", `+timeout=${PROBE_SECONDS}`, web).catch(String);
    expect(failure).to.include("no servers could be reached");
  });
});
