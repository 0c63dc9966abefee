import { expect } from "chai";
import { CLUSTER, DockerNode, IMAGE } from "../support/cnm-driver/docker-node.ts";
import { restAtFullLevel } from "../support/level.ts";
import { describeDockers } from "../support/machine/docker-engines.ts";
import { NODE } from "../support/machine/machine.ts";
import { PROBE_SECONDS } from "../support/wait.ts";

const OVERLAYS = [
  ...CLUSTER.overlays,
  { name: "front", subnet: "10.70.0.0/20", prefix: 24, subnet6: "fd07:b::/64", prefix6: 80, closed: true },
  { name: "back", subnet: "10.71.0.0/20", prefix: 24, closed: true, internal: true },
  { name: "shop_db", subnet: "10.72.0.0/20", prefix: 24, closed: true, internal: true, project: "shop" },
  { name: "shut4", subnet: "10.74.0.0/20", prefix: 24, closed: true },
  { name: "only4", subnet: "10.73.0.0/20", prefix: 24 },
  { name: "only6", subnet6: "fd06:b::/64", prefix6: 80 },
];
const CREATE = ["network", "create", "--driver", "dcos", "--ipam-driver", "null"];

describeDockers("Docker containers on closed networks", ["curl", "ping"], (engine) => {
  let node: DockerNode;

  before(async () => {
    node = await DockerNode.start({ engine });
    await node.changeCluster({ ...CLUSTER, overlays: OVERLAYS });
    await node.until("the networks exist", async () => (await node.networks()).includes("back"));
  });
  after(() => node.stop());
  afterEach(async () => {
    await node.clear();
    expect(await node.leftovers()).to.deep.equal([]);
  });

  const listRoutes = (name: string) => node.docker("exec", name, "busybox", "ip", "route");
  const fetchHostPort = () => node.machine.must(["curl", "--silent", "http://127.0.0.1:8080/"]);
  const fetchHostPort6 = () =>
    node.machine.must(["ip", "netns", "exec", "internet", "curl", "--silent", `http://[${NODE.v6}]:8080/`]);

  it("join several networks, publish ports and keep their addresses after a restart", async () => {
    expect(await node.networks()).not.to.include("shop_db");
    await node.docker(...CREATE, "--internal", "-o", "network=shop_db", "-o", "project=shop", "shop_db");
    await node.run("app", "--network", "front", "-p", "8080:80");
    const networks = ["back", "shop_db", "dcos"];
    for (const network of networks) await node.docker("network", "connect", network, "app");
    const listAddresses = () => Promise.all(["front", ...networks].map((network) => node.address("app", network)));
    const before = await listAddresses();
    expect(before).to.deep.equal(["10.70.0.254", "10.71.0.254", "10.72.0.254", "9.0.0.130"]);
    expect(await node.address("app", "front", true)).to.match(/^fd07:b:/);
    expect(await fetchHostPort()).to.equal("app\n");

    await node.docker("restart", "--time", "0", "app");
    expect(await listAddresses()).to.deep.equal(before);
    await node.until("the host port answers", async () => (await fetchHostPort()) === "app\n");
    const routes = await listRoutes("app");
    for (const range of ["10.70.0.0/20", "10.71.0.0/20", "9.0.0.0/8", "10.239.0.0/16"]) {
      expect(routes).to.include(`${range} via`);
    }
    // A project's network is one subnet.
    expect(routes).to.match(/^10\.72\.0\.0\/20 dev eth\d scope link/m);
    const [leaving, remaining] = routes.includes("10.239.0.0/16 via 10.71") ? ["back", "10.72"] : ["shop_db", "10.71"];
    await node.docker("network", "disconnect", leaving, "app");
    expect(await listRoutes("app")).to.include(`10.239.0.0/16 via ${remaining}.0.129`);
    await node.clear();
    await node.docker("network", "rm", "shop_db");
  });

  it("have a default route and host ports on an IPv6-only overlay", async () => {
    await node.until("the network exists", async () => (await node.networks()).includes("only6"));
    await node.run("six", "--network", "only6", "-p", "8080:80");
    expect(await node.address("six", "only6", true)).to.match(/^fd06:b:/);
    expect(await node.pings("six", "fd06:b::1:0:0:1"), "the other node").to.equal(true);
    await node.until("another overlay is reached", () => node.pings("six", "fd01:b::1:0:0:1", PROBE_SECONDS));
    expect(await fetchHostPort6()).to.equal("six\n");
  });

  restAtFullLevel();

  it("share an IPv6-only overlay with networks that have a gateway", async () => {
    for (const other of ["dcos", "only4", "front", "shut4"]) {
      await node.run("six", "--network", "only6", "-p", "8080:80");
      await node.docker("network", "connect", other, "six");
      // Docker attaches the networks in random order.
      for (let start = 0; start < 4; start++) {
        await node.until("the host port answers", async () => (await fetchHostPort()) === "six\n");
        await node.until("the host port answers over IPv6", async () => (await fetchHostPort6()) === "six\n");
        await node.docker("restart", "--time", "0", "six");
      }
      await node.docker("network", "disconnect", other, "six");
      await node.until("another overlay is reached", () => node.pings("six", "fd01:b::1:0:0:1", PROBE_SECONDS));
      await node.clear();
    }
  });

  it("keep their host ports when they join an IPv6-only overlay, and then leave their closed network", async () => {
    for (const closed of ["front", "shut4"]) {
      await node.run("six", "--network", closed, "-p", "8080:80");
      await node.docker("network", "connect", "only6", "six");
      expect([await fetchHostPort(), await fetchHostPort6()]).to.deep.equal(["six\n", "six\n"]);
      await node.docker("network", "disconnect", closed, "six");
      await node.until("the host port answers over IPv6", async () => (await fetchHostPort6()) === "six\n");
      await node.until("another overlay is reached", () => node.pings("six", "fd01:b::1:0:0:1", PROBE_SECONDS));
      await node.clear();
    }
  });

  it("keep their addresses on several networks that report ports", async () => {
    const listAddresses = (name: string) => Promise.all(["front", "shut4"].map((each) => node.address(name, each)));
    await node.run("app", "--network", "front", "-p", "8080:80");
    await node.docker("network", "connect", "shut4", "app");
    await node.run("plain", "--network", "front");
    await node.docker("network", "connect", "shut4", "plain");
    const before = [await listAddresses("app"), await listAddresses("plain")];
    // Docker attaches the networks in random order.
    for (let start = 0; start < 12; start++) {
      await node.docker("stop", "--time", "0", "app", "plain");
      for (const name of start % 2 === 0 ? ["app", "plain"] : ["plain", "app"]) await node.docker("start", name);
      expect([await listAddresses("app"), await listAddresses("plain")]).to.deep.equal(before);
    }
  });

  it("cannot take a host port that is in use on an IPv6-only overlay", async () => {
    await node.run("six", "--network", "only6", "-p", "8080:80");
    const refusal = await node.refusal("run", "--network", "only6", "-p", "8080:80", IMAGE, "sleep", "1");
    expect(refusal).to.include("host port 8080/tcp");
    expect(await fetchHostPort6()).to.equal("six\n");
  });

  it("keep their addresses after a parallel restart and after an engine restart", async () => {
    const names = ["one", "two", "three"];
    for (const [index, name] of names.entries()) {
      // Docker 29 tells the driver only the published ports before it selects the address.
      const port = `--${engine.release < 29 ? "expose" : "publish"}=${9000 + index}`;
      await node.run(name, "--network", "front", "--restart=always", "--stop-timeout=0", port);
    }
    const listAddresses = () => Promise.all(names.map((name) => node.address(name, "front")));
    const before = await listAddresses();
    await Promise.all(names.map((name) => node.docker("restart", name)));
    expect(await listAddresses()).to.deep.equal(before);
    await node.stopEngine();
    await node.killAgent();
    await node.startAgent();
    await node.startEngine();
    await node.until("the containers run", async () => (await listAddresses()).every((address) => address !== ""));
    expect(await listAddresses()).to.deep.equal(before);
    await node.until("IPv6 works", async () => node.pings("one", await node.address("two", "front", true)));
  });

  it("keep their addresses and host ports after the engine crashes", async () => {
    await node.run("app", "--network", "front", "--restart=always", "--stop-timeout=0", "-p", "8080:80");
    const before = await node.address("app", "front");
    const getProcess = () => node.docker("inspect", "--format={{.State.Pid}}", "app");
    for (let crash = 0; crash < 3; crash++) {
      const previous = await getProcess();
      await node.killEngine();
      await node.startEngine();
      await node.until("the container has restarted", async () => {
        const pid = await getProcess();
        return pid !== previous && Number(pid) > 0;
      });
      expect(await node.address("app", "front")).to.equal(before);
      await node.until("the host port answers", async () => (await fetchHostPort()) === "app\n");
    }
  });

  it("keep their addresses on an internal network if they have an identity", async () => {
    const names = ["one", "two"];
    for (const name of names) await node.run(name, "--network", `name=back,driver-opt=identity=${name}`);
    const before = await Promise.all(names.map((name) => node.address(name, "back")));
    for (const name of names) await node.docker("kill", name);
    for (const name of names) await node.docker("start", name);
    expect(await Promise.all(names.map((name) => node.address(name, "back")))).to.deep.equal(before);
  });

  it("start after the driver's records are lost", async () => {
    await node.stopAgent();
    await node.machine.script("rm /var/lib/dcos-net/docker/*");
    await node.startAgent();
    await node.until("the records are restored", async () => {
      return (await node.machine.script("cat /var/lib/dcos-net/docker/network-*")).includes('"overlay":"front"');
    });
    await node.run("web", "--network", "front");
    expect(await node.address("web", "front")).to.equal("10.70.0.254");
  });

  it("on a shared subnet neither block the agent's network nor change their address", async () => {
    const shared = ["--ipam-driver", "dcos", "--subnet", "9.0.0.128/25"];
    await node.docker("network", "create", "--driver", "dcos", ...shared, "shared");
    await node.run("db", "--network", "shared");
    await node.run("web", "--network", "dcos");
    await node.docker("restart", "--time", "0", "db");
    expect([await node.address("db", "shared"), await node.address("web")]).to.deep.equal(["9.0.0.254", "9.0.0.130"]);
    expect(await node.refusal("network", "connect", "shared", "web")).to.include("-o network=NAME");
    await node.clear();
    await node.docker("network", "rm", "shared");
  });
});
