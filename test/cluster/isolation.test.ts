import { expect } from "chai";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab } from "../support/lab/lab.ts";
import { byLevel, restAtFullLevel } from "../support/level.ts";
import { REPLY_SECONDS, retry } from "../support/wait.ts";

const OVERLAYS = ["open=9.1.0.0/16", "red=9.2.0.0/16,isolated", "blue=9.3.0.0/16,isolated"];
const CLIENTS = ["red", "blue", "open"];
const VIP = "11.9.0.1:80";
const BALANCER_VIP = "11.9.0.2:80";

// test/kernel/isolation*.test.ts cover the rules. This suite covers the agent's part. The clients are on host 2.
describeLab("isolated overlays in a cluster", () => {
  const lab = useClusterLab();
  const namespaces = new Map<string, string>();
  let server = "";

  /** Returns the overlays whose client gets a response from the server. */
  async function listServed(endpoint: string): Promise<string[]> {
    const served = CLIENTS.map(async (name) => {
      const curl = [
        "curl",
        "-sf",
        "--noproxy",
        "*",
        "-m",
        String(REPLY_SECONDS),
        "-H",
        "Host: db.example",
        `http://${endpoint}/`,
      ];
      const { stdout } = await Bun.$`nsenter --net=${namespaces.get(name)} ${curl}`.quiet().nothrow();
      return stdout.includes("secret") ? [name] : [];
    });
    return (await Promise.all(served)).flat();
  }
  const awaitServed = (endpoint: string, expected: readonly string[]) =>
    retry(async () => expect(await listServed(endpoint)).to.deep.equal(expected));
  const declare = (port: object, labels = {}) =>
    lab.setTask(1, "service", { addresses: [server], ports: [{ container: 80, vips: [VIP], ...port }], labels });
  const trace = async (from: string, to: string) =>
    (await lab.tryCommand(2, "trace", "--from", namespaces.get(from) ?? "", to)).stdout.replace(/\s+/g, " ");
  const readStatus = async () => (await lab.tryCommand(1, "status", "--verbose")).stdout.replace(/\s+/g, " ");

  before(async () => {
    await lab.up("--nodes", "2", ...byLevel([], ["--l7"]), ...OVERLAYS.flatMap((overlay) => ["--overlay", overlay]));
    const run = (node: string, name: string, overlay: string, ...command: string[]) =>
      lab.labs.ok("lab", "run", "--node", node, "--name", name, "--overlay", overlay, "--", ...command);
    await run("1", "db", "red", "dcos-net", "lab", "serve", "--text", "secret");
    for (const name of CLIENTS) await run("2", name, name, "sleep", "1h");
    for (const { name, netns, addresses } of (await lab.status()).containers) {
      namespaces.set(name, netns);
      if (name === "db") server = addresses[0] ?? "";
    }
  });

  it("follow the shared key of a task, and explain a refusal", async () => {
    declare({});
    await awaitServed(VIP, ["red"]);
    expect(await trace("blue", VIP)).to.include(`backend ${server} is on isolated network red and is not shared`);
    declare({ shared: true });
    await awaitServed(VIP, CLIENTS);
    expect(await listServed(server)).to.deep.equal(["red"]);
    declare({ shared: false });
    await awaitServed(VIP, ["red"]);
  });

  restAtFullLevel();

  it("name the overlay in the trace of a direct connection", async () => {
    expect(await trace("open", `${server}:80`)).to.include("network red is isolated, which blocks direct connections");
  });

  it("keep their rules and shared services while the agents are stopped, and after they start", async () => {
    declare({ shared: true });
    await awaitServed(VIP, CLIENTS);
    // The client's agent stops first, so that it does not withdraw the backend of the other node.
    for (const host of [2, 1]) await lab.signal(host, "SIGTERM");
    expect(await listServed(server)).to.deep.equal(["red"]);
    expect(await listServed(VIP)).to.deep.equal(CLIENTS);
    declare({});
    for (const host of [1, 2]) await lab.start(host);
    await awaitServed(VIP, ["red"]);
  });

  it("admit the layer 7 load balancer, which isolated clients reach only through a virtual IP", async () => {
    declare({}, { HAPROXY_GROUP: "external", HAPROXY_0_VHOST: "db.example" });
    lab.setTask(1, "balancer", { mode: "host", ports: [{ container: 80, vips: [BALANCER_VIP] }] });
    await awaitServed(BALANCER_VIP, CLIENTS);
    for (const host of [1, 2]) await awaitServed((await lab.node(host)).address, ["open"]);
  });

  it("report a virtual IP whose backends admit different clients", async () => {
    const addresses = [await lab.addressOf("open")];
    lab.setTask(2, "other", { addresses, ports: [{ container: 80, vips: [VIP] }] });
    const finding = "its backends on isolated overlay red are not shared";
    await retry(async () => expect(await readStatus()).to.include(finding));
    lab.setTask(2, "other");
    await retry(async () => expect(await readStatus()).to.not.include(finding));
  });
});
