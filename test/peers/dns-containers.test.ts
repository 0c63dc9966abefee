import { expect } from "chai";
import { EXECUTABLE, eventually } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { describeDocker } from "../support/machine/docker-engines.ts";
import { DockerMachine } from "../support/machine/docker-machine.ts";
import { ROOTFS_TAR, writeImage } from "../support/machine/image.ts";
import { Machine, NODE } from "../support/machine/machine.ts";
import { describePeer, PLUGINS } from "../support/machine/needs.ts";
import { cniUnavailableReason, configurePodman } from "../support/machine/podman.ts";
import { HANG_MS, PROBE_SECONDS } from "../support/wait.ts";

/** The test machine's uplink already uses the first default DNS address. */
const SERVER = "198.51.100.3";
const NAME = "shop.web.containerip.dcos.thisdcos.directory";
const TASKS = '{"framework": "web", "tasks": [{"name": "shop", "mode": "container", "addresses": ["9.0.77.1"]}]}';

/** Starts an agent that serves DNS names from a task file. */
async function startAgent(machine: Pick<Machine, "write" | "start" | "run">): Promise<void> {
  await machine.write("/etc/dcos-net/nodes.json", `{"nodes": [{"name": "node-a", "address": "${NODE.v4}"}]}`);
  await machine.write("/etc/dcos-net/tasks/web.json", TASKS);
  const settings = { dns: "on", dns_addresses: `${SERVER},fd01:d::c633:6403`, task_dir: "/etc/dcos-net/tasks" };
  await machine.write("/etc/dcos-net/config.json", JSON.stringify({ ...settings, node: "node-a" }));
  await machine.start([EXECUTABLE, "agent", "--nodes", "/etc/dcos-net/nodes.json"]);
  const clientCommand = ["dig", "+short", "+tries=1", `+timeout=${PROBE_SECONDS}`, `@${SERVER}`, NAME];
  await eventually(
    HANG_MS,
    async () => (await machine.run(clientCommand)).stdout,
    (text) => text === "9.0.77.1\n",
  );
}

/** Queries the agent's HTTP API from the host. */
async function reported(machine: Pick<Machine, "must">, path: string): Promise<unknown> {
  return JSON.parse(await machine.must(["curl", "--silent", "--fail", `http://127.0.0.1:62080${path}`]));
}

/** Asserts that a container resolves the name both directly and through the runtime's configured resolver. */
async function resolves(inside: (...command: string[]) => Promise<string>): Promise<void> {
  expect(await inside("busybox", "nslookup", NAME, SERVER)).to.include("9.0.77.1");
  expect(await inside("busybox", "nslookup", NAME)).to.include("9.0.77.1");
  expect(await inside("busybox", "nslookup", "-type=a", "ready.spartan")).to.include("127.0.0.1");
}

const PODMAN = { programs: ["podman", "runc", "busybox", "dig"], unavailable: cniUnavailableReason() };

restAtFullLevel();

describePeer("DNS names in a Podman container", PODMAN, () => {
  let machine: Machine;

  before(async () => {
    machine = await Machine.start(PLUGINS);
    await configurePodman(machine);
    const config = await machine.must([EXECUTABLE, "cni", "config", "podman", "--name", "peer"]);
    await machine.write("/etc/cni/net.d/87-peer.conflist", config);
    await writeImage(machine);
    await machine.must(["podman", "import", "--quiet", ROOTFS_TAR, "localhost/peer:1"]);
    await startAgent(machine);
  });
  after(() => machine?.stop());

  it("are available from the agent's HTTP API, even in a static cluster", async () => {
    expect(await reported(machine, `/v1/hosts/${NAME}`)).to.deep.equal([{ host: NAME, ip: "9.0.77.1" }]);
    expect(await reported(machine, `/v1/services/_http._tcp.${NAME}`)).to.deep.equal([]);
    expect(await reported(machine, "/v1/records")).to.deep.include({ name: NAME, rtype: "A", host: "9.0.77.1" });
    expect(await reported(machine, "/v1/vips")).to.deep.equal([]);
    expect(await reported(machine, "/v1/version")).to.include({ Service: "dcos-net" });
    const found = await machine.must([EXECUTABLE, "dns", "query", NAME]);
    expect(found).to.match(/by rule containerip .* task fact from node-a/);
    expect((await machine.run([EXECUTABLE, "dns", "query", "web"])).stderr).to.include("dcos-net inspect");
    expect(await machine.must([EXECUTABLE, "dns", "zones"])).to.include("dcos.thisdcos.directory");
  });

  it("resolve at the agent's address and through Podman's resolv.conf", async () => {
    const placing = ["--network", "peer", "--cgroup-parent", `/${machine.cgroup}`, "--dns", SERVER];
    await machine.must(["podman", "run", "--detach", "--name", "c", ...placing, "localhost/peer:1", "sleep", "1000"]);
    await resolves((...command) => machine.must(["podman", "exec", "c", ...command]));
    await machine.must(["podman", "rm", "--force", "--time", "0", "c"]);
  });
});

describeDocker("DNS names in a Docker container", ["dig"], () => {
  let docker: DockerMachine;

  before(async () => {
    docker = await DockerMachine.start();
    await startAgent(docker.machine);
  });
  after(() => docker?.stop());

  it("resolve on the default bridge, and through Docker's embedded resolver on a user-defined network", async () => {
    await docker.docker("network", "create", "users");
    for (const network of ["bridge", "users"]) {
      const id = await docker.run(`c-${network}`, "--network", network, "--dns", SERVER);
      const inside = (...command: string[]) => docker.docker("exec", id, ...command);
      const resolver = (await inside("cat", "/etc/resolv.conf")).match(/nameserver (\S+)/)?.[1];
      expect(resolver).to.equal(network === "users" ? "127.0.0.11" : SERVER);
      await resolves(inside);
    }
  });
});
