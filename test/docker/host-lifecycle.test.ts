import { expect } from "chai";
import { DEB_SCRIPTS } from "../../packaging/steps.ts";
import { EXECUTABLE, eventually } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { describeDocker } from "../support/machine/docker-engines.ts";
import { DockerMachine } from "../support/machine/docker-machine.ts";
import { NODE } from "../support/machine/machine.ts";
import { HANG_MS } from "../support/wait.ts";

const INIT = `${EXECUTABLE} init --advertise-addr ${NODE.v4}`;

restAtFullLevel();

describeDocker("a host that was set up with init and runs Docker containers", [], () => {
  let engine: DockerMachine;

  before(async () => {
    engine = await DockerMachine.start();
    await engine.machine.script(`
      mkdir -p /etc/dcos-net
      echo '{ "docker": "on", "dns": "off", "l4lb": "off" }' >/etc/dcos-net/config.json
      ${INIT}`);
  });
  after(async () => {
    await engine?.stop();
  });

  const networks = () => engine.docker("network", "ls", "--format", "{{.Name}}");
  const cli = (command: string) => engine.machine.script(`${EXECUTABLE} ${command}`);
  const fails = (command: string) => engine.machine.script(`! ${command} 2>&1`);
  const addresses = (container: string) => engine.docker("exec", container, "busybox", "ip", "address");

  it("has the Docker network as soon as `network create` returns", async () => {
    await engine.machine.script(`
      ${EXECUTABLE} network create red --open --subnet 10.64.0.0/16
      docker --host unix:///run/docker.sock network inspect red`);
    await engine.run("red", "--network", "red", "--publish", "8080:80");
  });

  it("adds IPv6 to a network in use only with --force, and reports the node until it has caught up", async () => {
    const update = "network update red --subnet6 fd02::/64";
    expect(await fails(`${EXECUTABLE} ${update}`)).to.include("has 1 Docker container");
    expect(await cli(`${update} --force`)).to.include("have not confirmed the change");
    const inspect = () => cli("network inspect red");
    await eventually(HANG_MS, inspect, (text) => /failed: Docker: .* stop or disconnect/.test(text));
    await engine.docker("kill", "red");
    await eventually(HANG_MS, inspect, (text) => / ok$/m.test(text));
    await engine.docker("start", "red");
    expect(await addresses("red")).to.include("fd02::");
  });

  it("removes a network without logging an error", async () => {
    await cli("network create blue");
    await cli("network rm blue");
    await eventually(HANG_MS, networks, (names) => !names.includes("blue"));
    expect(await engine.machine.read("/var/log/dcos-net/agent.log")).not.to.include("cannot find overlay");
  });

  it("keeps its settings if `leave --force` cannot remove a resource, and can stay in the cluster", async () => {
    const { machine } = engine;
    await engine.docker("network", "connect", "dcos", "red");
    expect(await fails(`${EXECUTABLE} leave`)).to.include("containers are still attached");
    // A mount point cannot be deleted.
    const file = "/etc/cni/net.d/red-net.conflist";
    await machine.script(`mount --bind ${file} ${file}`);
    expect(await fails(`${EXECUTABLE} leave --force`)).to.include("run `dcos-net leave --force` again");
    expect(await networks()).not.to.match(/dcos|red/);
    expect(await addresses("red")).not.to.match(/10\.64\.|9\.0\./);
    expect(await fails(`${EXECUTABLE} status`))
      .to.include("run `dcos-net leave` again")
      .and.not.include("systemctl");
    expect(await fails(INIT)).to.include("did not finish");

    await machine.script(`umount ${file}; setsid ${EXECUTABLE} agent >/run/agent.log 2>&1 </dev/null &`);
    const status = async () => (await machine.run([EXECUTABLE, "status", "--verbose"])).stdout;
    await eventually(HANG_MS, status, (text) => text.startsWith("healthy"));
    await eventually(HANG_MS, networks, (names) => names.includes("red"));
    await engine.docker("network", "connect", "red", "red");
  });

  it("finishes a `leave` that failed to remove the state, and can then be set up again", async () => {
    const { machine } = engine;
    const file = "/var/lib/dcos-net/node-id";
    await machine.script(`mount --bind ${file} ${file}`);
    expect(await fails(`${EXECUTABLE} leave --force`)).to.include("failed: /var/lib/dcos-net ");
    await machine.script(`umount ${file}`);
    expect(await cli("leave")).to.include("This host has left its cluster");
    await machine.script("test ! -e /var/lib/dcos-net; test ! -e /etc/dcos-net/secret; ! ip link show d-dcos");
    await machine.script(`${INIT}; docker --host unix:///run/docker.sock network connect dcos red`);
    expect(await addresses("red")).to.include("inet 9.0.");
    await engine.clear();
  });

  it("can start a stopped container as soon as `init --restore` returns", async () => {
    const docker = "docker --host unix:///run/docker.sock";
    await cli("network create violet --open --subnet 10.65.0.0/16");
    await engine.run("stopped", "--network", "violet");
    await engine.machine.script(`
      ${docker} stop --time 0 stopped
      ${EXECUTABLE} backup /run/backup.json
      ${EXECUTABLE} leave
      ${INIT} --restore /run/backup.json
      ${docker} start stopped`);
    expect(await addresses("stopped")).to.include("inet 10.65.");
    await engine.clear();
  });

  it("has the restored Docker networks as soon as `restore` returns", async () => {
    await engine.machine.script(`
      ${EXECUTABLE} leave
      ${INIT}
      ${EXECUTABLE} restore /run/backup.json
      docker --host unix:///run/docker.sock network inspect violet`);
  });

  it("names the Docker endpoint that holds a host port", async () => {
    await engine.run("holder", "--network", "dcos", "--publish", "8080:80");
    const format = "{{.NetworkSettings.Networks.dcos.EndpointID}}";
    const endpoint = (await engine.docker("inspect", "--format", format, "holder")).slice(0, 12);
    expect(await engine.run("second", "--network", "dcos", "--publish", "8080:80").catch(String))
      .to.include(`already assigned to a Docker container (endpoint ${endpoint} on network dcos)`)
      .and.not.include("CNI");
  });

  it("leaves completely after its state directory is lost", async () => {
    const { machine } = engine;
    await engine.clear();
    await engine.run("web", "--network", "dcos");
    await machine.script("rm -r /var/lib/dcos-net");
    expect(await fails(`${EXECUTABLE} leave`)).to.include("containers are still attached");
    await engine.clear();
    expect(await cli("leave")).to.include("This host has left its cluster");
    expect(await networks()).not.to.include("dcos");
    expect(await machine.script("ls -A /etc/dcos-net; ip link; nft list tables")).not.to.match(/dcos|secret|member/);
    await machine.script(`test ! -e /var/lib/dcos-net; ${INIT}`);
  });

  it("prints a command during a purge that later removes the Docker network and the remaining state", async () => {
    const { machine } = engine;
    await eventually(HANG_MS, networks, (names) => names.split("\n").includes("dcos"));
    await engine.run("web", "--network", "dcos");
    await engine.run("client", "--network", "dcos");
    await machine.script("iptables -P FORWARD DROP");
    const listRules = () => machine.script("iptables -S FORWARD");
    await eventually(HANG_MS, listRules, (rules) => rules.includes("DCOS-NET"));
    // prerm stops the agent and keeps a copy of the executable. It cannot run here, because /usr is the host's.
    await machine.script(`
      agent=$(cat /run/dcos-net/agent.pid); kill $agent
      while [ -e /proc/$agent/exe ]; do sleep 0.1; done
      cp ${EXECUTABLE} /var/lib/dcos-net/cleanup`);

    const output = await machine.must(["sh", "-c", DEB_SCRIPTS["postrm"] ?? "", "postrm", "purge"]);
    expect(await machine.script("test ! -e /etc/dcos-net; ls /var/lib/dcos-net")).to.equal("cleanup\ndocker\n");
    const web = (
      await engine.docker("inspect", "--format", "{{.NetworkSettings.Networks.dcos.IPAddress}}", "web")
    ).trim();
    expect(await engine.docker("exec", "client", "busybox", "ping", "-c", "1", web)).to.include("1 packets received");
    await engine.clear();
    await machine.script(/to finish the purge.* run: (.*)/.exec(output)?.[1] ?? "false");
    expect(await networks()).not.to.contain("dcos");
    await machine.script("test ! -e /var/lib/dcos-net; ! ip link show d-dcos");
  });
});
