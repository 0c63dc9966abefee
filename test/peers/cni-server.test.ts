import { dirname } from "node:path";
import { expect } from "chai";
import { attachment, invoke } from "../support/cni/peer-cni.ts";
import { Remedies } from "../support/diagnosis/remedies.ts";
import { listClockVariables } from "../support/lab/faketime.ts";
import { EXECUTABLE, eventually } from "../support/lab/lab.ts";
import { atFullLevel, itAtFullLevel } from "../support/level.ts";
import { leftovers } from "../support/machine/leftovers.ts";
import { Machine, NODE, PLUGIN_PATH } from "../support/machine/machine.ts";
import { describePeer, REFERENCE } from "../support/machine/needs.ts";
import { HANG_MS, TEST_LIMIT_MS } from "../support/wait.ts";

const CONFIG = {
  cniVersion: "1.0.0",
  name: "relayed",
  type: "dcos",
  bridge: "relayed0",
  isGateway: true,
  ipMasq: true,
  ipam: { type: "host-local", subnet: "10.76.0.0/24" },
};
const NODES = {
  overlays: [{ name: "dcos", subnet: "9.0.0.0/8", prefix: 24 }],
  nodes: [{ name: "only", address: NODE.v4, index: 0 }],
};
const SERVER = "$(pgrep -f ^dcos-net-cni-server)";
const LOCK = "/run/dcos-net/firewall.lock";
const CLOCK = "/run/test/clock";
const AGENT = "$(cat /run/dcos-net/agent.pid)";

describePeer("the agent's CNI server", { programs: ["pgrep", "flock"], files: [REFERENCE] }, function () {
  this.timeout(TEST_LIMIT_MS);
  let machine: Machine;

  const until = (script: string) =>
    eventually(
      HANG_MS,
      () => machine.run(["bash", "-ec", script]),
      ({ code }) => code === 0,
    );
  const call = (verb: string, config: object | string = CONFIG, env: object = {}) =>
    invoke(machine, { plugin: "dcos", env: { ...attachment(verb, "box"), ...env }, stdin: config });
  const remedies = Remedies.on({ must: (script) => machine.script(script) });
  const lastLine = async () => JSON.parse(await machine.must(["tail", "-n", "1", "/var/log/dcos-net/cni.log"]));
  /** Makes a call that must succeed and returns which process handled it. */
  const via = async (...what: Parameters<typeof call>) => {
    const { code, stdout, stderr } = await call(...what);
    expect(code, stdout + stderr).to.equal(0);
    return (await lastLine()).via ?? "process";
  };
  const isServed = () =>
    eventually(
      HANG_MS,
      () => via("DEL"),
      (handler) => handler === "server",
    );

  /** Waits for the new agent's status, because a killed agent leaves its PID file and its status behind. */
  async function startAgent(...variables: readonly string[]) {
    await machine.script(`rm -f /run/dcos-net/status.json
      DCOS_NET_DNS=off DCOS_NET_L4LB=off DCOS_NET_CANARY=off setsid -f env ${variables.join(" ")} \
      dcos-net agent --nodes /run/test/nodes.json --node only </dev/null >>/run/test/agent.log 2>&1`);
    await until("[ -e /run/dcos-net/status.json ]");
  }

  /** Runs `script` while an ADD is blocked on the firewall lock, after it has created its address and link. */
  async function addDuring(script: string) {
    await machine.script(`exec 9>${LOCK}; flock 9
      setsid -f sh -c 'until rm /run/test/go; do sleep 0.05; done' </dev/null >/dev/null 2>&1`);
    const added = call("ADD");
    await until("ip -n box -4 address show eth0 | grep inet");
    await machine.script(`${script}; touch /run/test/go`);
    const { code, stdout } = await added;
    expect(code, stdout).to.equal(0);
    const [{ address }] = JSON.parse(stdout).ips;
    expect(await machine.script("ip -n box -4 -br address show eth0")).to.include(address);
    expect(await machine.script("cd /var/lib/cni/networks/relayed; ls 10.*")).to.equal(address.replace("/24", "\n"));
    return lastLine();
  }

  before(async () => {
    machine = await Machine.start("/nonexistent", [dirname(EXECUTABLE)]);
    await machine.write("/run/test/nodes.json", JSON.stringify(NODES));
    await machine.script("dcos-net cni install; ip netns add box");
    expect(await via("ADD"), "before there is an agent").to.equal("process");
    await startAgent();
  });
  beforeEach(isServed);
  afterEach(async () => {
    await via("DEL");
    expect(await leftovers(machine, ["box"])).to.deep.equal([]);
  });
  after(() => machine?.stop());

  it("handles calls only for root and leaks no file descriptors", async () => {
    const cycle = async () => expect([await via("ADD"), await via("DEL")]).to.deep.equal(["server", "server"]);
    await cycle();
    // The server opens its conntrack socket at the first DEL that finds a tracked flow.
    await until("echo >/dev/udp/127.0.0.1/9; [ $(cat /proc/sys/net/netfilter/nf_conntrack_count) -gt 0 ]");
    await cycle();
    const open = await machine.script(`ls /proc/${SERVER}/fd | wc -l`);
    for (let round = 0; round < 10; round++) await cycle();
    await until(`[ $(ls /proc/${SERVER}/fd | wc -l) -le ${open.trim()} ]`);
    expect(await machine.script("stat -c '%a %U' /run/dcos-net/cni.sock")).to.equal("600 root\n");
  });

  it("leaves a container that ends without DEL to the agent, which releases it", async () => {
    await via("ADD", { ...CONFIG, runtimeConfig: { portMappings: [{ hostPort: 8080, containerPort: 80 }] } });
    await machine.script("ip netns delete box; ip netns add box");
    expect(await leftovers(machine, ["box"])).to.deep.equal([]);
  });

  it("reads a configuration in many chunks and leaves an oversized one to the plugin process", async () => {
    expect(await via("ADD", { ...CONFIG, padding: "x".repeat(900_000) })).to.equal("server");
    const { code, stdout } = await call("ADD", { ...CONFIG, padding: "x".repeat(1_100_000) });
    expect([code, JSON.parse(stdout).code]).to.deep.equal([1, 5]);
  });

  it("leaves calls that start other programs to the plugin process", async () => {
    const config = { ...CONFIG, ipam: { type: "static", addresses: [{ address: "10.76.0.99/24" }] } };
    expect(await via("ADD", config, { CNI_PATH: REFERENCE })).to.equal("process");
  });

  for (const [caller, prefix] of [
    ["in another network namespace", "nsenter --net=/run/netns/internet"],
    ["with mounts of its own", "unshare --mount"],
    ["that names the container by a descriptor", "exec 7</run/netns/box; CNI_NETNS=/proc/self/fd/7"],
  ]) {
    it(`leaves a caller ${caller} to the plugin's process`, async () => {
      const env = { PATH: "/usr/bin:/bin", ...attachment("ADD", "box") };
      await machine.script(`${prefix} ${PLUGIN_PATH}/dcos`, { env, stdin: JSON.stringify(CONFIG) });
      expect(await lastLine())
        .to.include({ verb: "ADD", outcome: "ok" })
        .and.not.have.property("via");
    });
  }

  it("reports the caller in another mount namespace", () => until("dcos-net status --json | grep cni-server-bypassed"));

  itAtFullLevel("stops reporting a runtime that has given up its mount namespace", async () => {
    const env = { PATH: "/usr/bin:/bin", ...attachment("DEL", "box") };
    // PrivateTmp= and ProtectSystem= make systemd create such a namespace.
    await machine.script(`unshare --mount ${PLUGIN_PATH}/dcos`, { env, stdin: JSON.stringify(CONFIG) });
    await remedies.follow("cni-server-bypassed", /remove settings such as PrivateTmp=/, async () =>
      expect(await via("ADD")).to.equal("server"),
    );
  });

  itAtFullLevel("is replaced while it waits for a lock, whose holder the printed command shows", async () => {
    const restartAgent = async (...variables: readonly string[]) => {
      await machine.script(`kill ${AGENT}`);
      await until(`[ -z "${SERVER}" ] && [ ! -e /run/dcos-net/agent.pid ]`);
      await startAgent(...variables);
      await isServed();
    };
    await machine.write(CLOCK, "+0\n");
    await restartAgent(...listClockVariables(CLOCK), "FAKETIME_DONT_FAKE_MONOTONIC=0");
    const holder = await machine.start(["flock", "--no-fork", LOCK, "sh", "-c", "echo $$; exec sleep 1d"]);
    const blocked = call("ADD");
    await remedies.follow("cni-server-replaced", /holds a lock: .* ends 10 minutes after/, async ({ cause }) => {
      expect(cause).to.include("did not respond");
      const locks = (await remedies.run("cni-server-replaced", "lslocks")).split("\n");
      expect(locks.find((line) => line.endsWith(LOCK))?.split(/ +/)).to.include(holder.firstLine);
      await holder.stop();
      await blocked;
      await isServed();
      await machine.write(CLOCK, "+10m\n");
    });
    expect(await via("ADD")).to.equal("server");
    await restartAgent();
  });

  it("is bypassed while it hangs and the agent cannot replace it", async () => {
    await machine.script(`kill -STOP ${AGENT} ${SERVER}`);
    try {
      expect(await via("ADD")).to.equal("process");
    } finally {
      await machine.script(`kill -CONT ${SERVER} ${AGENT}`);
    }
  });

  it("is replaced and reported if stopped during an ADD, which the plugin process completes", async () => {
    expect(await addDuring(`kill -STOP ${SERVER}`)).not.to.have.property("via");
    await until("dcos-net status --json | grep cni-server-replaced");
  });

  it("does not cause a cleanup DEL if it dies before reading a duplicate ADD", async () => {
    await via("ADD");
    const showAddress = () => machine.script("ip -n box -4 -br address show eth0");
    const address = await showAddress();
    // The relay reads its input only after the greeting, so filling the pipe waits for the greeting.
    const script = `(printf '%70000s'; kill -STOP ${SERVER}; cat) | ${PLUGIN_PATH}/dcos`;
    const env = { PATH: "/usr/bin:/bin", ...attachment("ADD", "box") };
    await machine.run(["bash", "-c", script], { env, stdin: JSON.stringify(CONFIG) });
    expect(await lastLine())
      .to.include({ verb: "ADD" })
      .and.not.have.any.keys("via", "notes");
    expect(await showAddress()).to.equal(address);
  });

  atFullLevel(() => {
    it("is killed by the relay if both it and the agent hang during an ADD", async () => {
      try {
        expect(await addDuring(`kill -STOP ${AGENT} ${SERVER}`)).not.to.have.property("via");
      } finally {
        await machine.script(`kill -CONT ${AGENT}`);
      }
    });
  });

  it("is restarted by the agent if killed during an ADD, which the plugin process completes", async () => {
    const line = await addDuring(`kill -KILL ${SERVER}`);
    expect(line.notes).to.deep.equal(["retried: the CNI server exited during the call"]);
    await isServed();
  });

  it("completes an ADD during a plugin upgrade and an agent kill, then exits", async () => {
    expect((await addDuring(`dcos-net cni install; kill -KILL ${AGENT}`)).via).to.equal("server");
    await until(`[ -z "${SERVER}" ] && [ ! -e /run/dcos-net/cni.sock ]`);
    await startAgent();
  });

  it("exits with the agent, and a relay whose executable is missing suggests a fix", async () => {
    await machine.script(`kill ${AGENT}`);
    await until(`[ -z "${SERVER}" ] && [ ! -e /run/dcos-net/agent.pid ]`);
    await machine.script(`rm ${PLUGIN_PATH}/.dcos-net-program
      [ ! -e /usr/bin/dcos-net ] || mount --bind /dev/null /usr/bin/dcos-net`);
    const { code, stdout } = await call("ADD");
    expect(code).to.equal(1);
    await machine.script(JSON.parse(stdout).details.replace(/.*: /, ""));
    expect(await via("ADD")).to.equal("process");
  });
});
