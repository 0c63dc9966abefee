import { expect } from "chai";
import { DEB_SCRIPTS } from "../../packaging/steps.ts";
import { describeDocker } from "../support/docker-engines.ts";
import { DockerMachine } from "../support/docker-machine.ts";
import { EXECUTABLE, eventually } from "../support/lab.ts";
import { NODE } from "../support/peer-machine.ts";
import { HANG_MS } from "../support/wait.ts";

describeDocker("purging the package while a container runs", [], () => {
  let engine: DockerMachine;

  before(async () => {
    engine = await DockerMachine.start();
  });
  after(async () => {
    await engine?.stop();
  });

  it("prints a command that later removes the Docker network and the remaining state", async () => {
    const { machine } = engine;
    const networks = () => engine.docker("network", "ls", "--format", "{{.Name}}");
    await machine.script(`
      mkdir -p /etc/dcos-net
      echo '{ "docker": "on", "dns": "off", "l4lb": "off" }' >/etc/dcos-net/config.json
      ${EXECUTABLE} init --advertise-addr ${NODE.v4}`);
    await eventually(HANG_MS, networks, (names) => names.split("\n").includes("dcos"));
    await engine.run("web", "--network", "dcos");
    // prerm stops the agent and keeps a copy of the executable. It cannot run here, because /usr is the host's.
    await machine.script(`
      agent=$(cat /run/dcos-net/agent.pid); kill $agent
      while [ -e /proc/$agent/exe ]; do sleep 0.1; done
      cp ${EXECUTABLE} /var/lib/dcos-net/cleanup`);

    const output = await machine.must(["sh", "-c", DEB_SCRIPTS["postrm"] ?? "", "postrm", "purge"]);
    expect(await machine.script("test ! -e /etc/dcos-net; ls /var/lib/dcos-net")).to.equal("cleanup\ndocker\n");
    await engine.clear();
    await machine.script(/to finish the purge.* run: (.*)/.exec(output)?.[1] ?? "false");
    expect(await networks()).not.to.contain("dcos");
    await machine.script("test ! -e /var/lib/dcos-net; ! ip link show d-dcos");
  });
});
