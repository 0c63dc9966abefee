import { expect } from "chai";
import { restAtFullLevel } from "../support/level.ts";
import {
  ask,
  ComposeHost,
  describeComposePrograms,
  HOST,
  outputOf,
  VISITOR,
  whoServer,
  whoService,
} from "../support/machine/compose-host.ts";
import { startDocker } from "../support/manual/hosts.ts";
import { PROBE_SECONDS, retry } from "../support/wait.ts";

const PROJECT = {
  services: {
    web: whoService(
      "web",
      { ports: ["8080:80", "80"], networks: ["front", "shared"], labels: { role: "web" } },
      "0.0.0.0:80",
    ),
    api: whoService("api", { expose: ["80"], networks: ["shared"] }),
  },
  networks: { front: {}, shared: {} },
};
/** Long enough for a refusal, and for a wrong success on a busy machine. */
const REFUSAL_SECONDS = 2;
/** The shell stays, because the first process of a container ignores the signal of `timeout`. */
const CALL_VISITOR = `sh -c '${ask(VISITOR[4], REFUSAL_SECONDS)}; exit $?'`;

restAtFullLevel();

describeComposePrograms("the ports of a prepared project", (program, engine) => {
  describe("on one host", function () {
    this.bail(true);
    let lab: ComposeHost;
    /** Docker 28 waits for the agent before it starts a container's process. */
    const canBeLate = engine.release < 28;
    const visit = (server: string, seconds?: number) => outputOf(lab.visitor, ask(server, seconds));
    const expectVisit = (server: string, answer: string | RegExp) =>
      retry(async () => expect(await visit(server, PROBE_SECONDS), server).to.match(new RegExp(answer)));
    const expectRefusal = (server: string) =>
      retry(async () => expect(await visit(server, REFUSAL_SECONDS), server).to.equal("failed"));
    const listHostPorts = async () =>
      (await lab.host.must(`docker port ${lab.idOf("web")} 80`))
        .match(/^0\.0\.0\.0:\d+/gm)
        ?.map((each) => each.slice(8)) ?? [];
    const readRoute = (service: string) => lab.inService(service, "busybox ip route show 0.0.0.0/0");
    const expectTakeover = (service: string) =>
      retry(async () => {
        expect(await lab.inService(service, "busybox ip route")).not.to.include("169.254.");
        expect(await readRoute(service)).to.match(/^default via [\d.]+ dev eth\d +metric 100/);
      });
    async function expectPorts(): Promise<void> {
      const ports = await listHostPorts();
      expect(ports).to.have.length(2).and.include("8080");
      for (const port of ports) await expectVisit(`${HOST[4]}:${port}`, `^web ${VISITOR[4]}$`);
      await expectVisit(`${HOST[6]}:8080`, "^web ");
    }
    async function applyPolicy(policy: object): Promise<void> {
      await lab.host.machine.write(
        "/run/policy.json",
        JSON.stringify({ name: "web", tasks: { labels: { role: "web" } }, ...policy }),
      );
      await lab.host.must("dcos-net policy apply /run/policy.json");
    }

    before(async () => {
      lab = await ComposeHost.start(program, engine);
      await lab.write(PROJECT);
      await lab.manage("prepare");
      await lab.compose("up --detach");
    });
    after(() => lab?.stop());

    it("are visible to Docker, and serve IPv4 and IPv6 clients", async () => {
      const exposed = await lab.host.must(
        `docker inspect --format '{{json .NetworkSettings.Ports}}' ${lab.idOf("api")}`,
      );
      expect(JSON.parse(exposed)).to.deep.equal({ "80/tcp": null });
      await expectPorts();
      for (const service of ["web", "api"]) await expectTakeover(service);
      expect(await lab.inService("api", ask(VISITOR[4]))).to.equal(`visitor ${HOST[4]}`);
    });

    it("follow a policy, also for IPv6 clients and for outgoing connections", async () => {
      await applyPolicy({
        ingress: [{ from: [{ addresses: ["2001:db8:7::12/128"] }], ports: ["tcp/80"] }],
        egress: [],
      });
      await expectRefusal(`${HOST[4]}:8080`);
      await expectVisit(`${HOST[6]}:8080`, "^web ");
      expect(await lab.inService("web", ask(VISITOR[4], REFUSAL_SECONDS))).to.equal("failed");
      await applyPolicy({ ingress: [{ from: [{ addresses: ["192.168.7.0/24"] }], ports: ["tcp/80"] }] });
      await expectRefusal(`${HOST[6]}:8080`);
      await expectVisit(`${HOST[4]}:8080`, "^web ");
      for (const own of ["127.0.0.1", "[::1]"]) expect(await outputOf(lab.host, ask(`${own}:8080`))).to.match(/^web /);
    });

    it("stay closed from the first moment of a container", async () => {
      await applyPolicy({ ingress: [], egress: [] });
      const run = `docker run --rm --network shop_front --expose 80 --label role=web busybox ${CALL_VISITOR}`;
      for (let round = 0; round < 5; round++) expect(await outputOf(lab.host, run)).to.equal("failed");
      if (canBeLate)
        expect(await runWhileAgentIsLate(`${ask(VISITOR[4], REFUSAL_SECONDS)} || echo refused; >/out/go`)).to.equal(
          "refused",
        );
      await lab.host.must("dcos-net policy delete web");
      await expectPorts();
    });

    if (!canBeLate)
      it("have their final route when the container's process starts", async () => {
        const run = "docker run --rm --network shop_front --expose 80 busybox busybox ip route";
        const routes = await lab.host.must(`seq 8 | xargs -P 8 -I N ${run}`);
        expect(routes.match(/^default .* metric 100/gm)).to.have.length(8);
        expect(routes).not.to.include("169.254.");
      });

    if (canBeLate)
      it("keep a connection that starts before the agent has moved the route", async () => {
        await lab.visitor.machine.start(["sh", "-c", "echo starts; exec busybox nc -l -p 7 -e cat"]);
        const output = await runWhileAgentIsLate(`
          { echo early; until busybox ip route | busybox grep -q 'metric 100'; do sleep 0.1; done; echo late; } |
            nc ${VISITOR[4]} 7 | while read -r line; do echo $line; >/out/go; done`);
        expect(output).to.equal("early\nlate");
      });

    it("do not open the network to other overlays", async () => {
      await lab.host.must("docker run --detach --name other --network dcos --stop-signal KILL busybox httpd -f");
      const address = (
        await lab.host.must("docker inspect --format '{{.NetworkSettings.Networks.dcos.IPAddress}}' other")
      ).trim();
      await retry(() => lab.host.must(`busybox nc ${address} 80 </dev/null`));
      expect(await lab.inService("api", `sh -c 'nc -w ${REFUSAL_SECONDS} ${address} 80 </dev/null'`)).to.equal(
        "failed",
      );
      await lab.host.must("docker rm --force other");
    });

    it("move when a network is disconnected or connected", async () => {
      for (const network of ["shop_front", "bridge", "dcos"]) {
        const steps = network === "shop_front" ? ["disconnect", "connect"] : ["connect", "disconnect"];
        for (const step of steps) {
          await lab.host.must(`docker network ${step} ${network} ${lab.idOf("web")}`);
          await expectVisit(`${HOST[4]}:8080`, `^web ${VISITOR[4]}$`);
          await retry(async () => expect(await lab.inService("web", ask(VISITOR[4]))).to.equal(`visitor ${HOST[4]}`));
        }
        await expectTakeover("web");
        await expectVisit(`${HOST[6]}:8080`, "^web ");
      }
      await lab.compose("up --detach --force-recreate");
    });

    it("stay under a policy beside a bridge that Docker would not prefer", async () => {
      await lab.host.must(`docker network create z_outside; docker network connect z_outside ${lab.idOf("web")}`);
      await retry(async () => expect(await readRoute("web")).to.match(/^default [^\n]* metric 100 *\n.* metric 200/));
      await applyPolicy({ tasks: { labels: { role: "web" }, network: { not: "z_outside" } }, ingress: [], egress: [] });
      for (const address of [HOST[4], HOST[6]]) await expectRefusal(`${address}:8080`);
      expect(await lab.inService("web", CALL_VISITOR)).to.equal("failed");
      await lab.host.must("dcos-net policy delete web");
      await expectVisit(`${HOST[4]}:8080`, `^web ${VISITOR[4]}$`);
      await expectVisit(`${HOST[6]}:8080`, "^web ");
      await lab.host.must(`docker network disconnect z_outside ${lab.idOf("web")}`);
      await expectTakeover("web");
      await expectVisit(`${HOST[6]}:8080`, "^web ");
      await lab.compose("up --detach --force-recreate");
    });

    it("work while the agent is down, and return after a firewall flush", async () => {
      await expectPorts();
      await lab.host.must("systemctl stop dcos-net-agent");
      await expectPorts();
      await lab.host.must("nft delete table ip dcos_docker_ports; systemctl start dcos-net-agent");
      await expectPorts();
    });

    it("survive a restart of Docker, with and without live-restore", async () => {
      const restartDocker = async () => {
        await lab.host.must("pid=$(pidof dockerd); kill $pid; while [ -e /proc/$pid/exe ]; do sleep 0.1; done");
        await startDocker(lab.host.machine);
      };
      await lab.host.must(`docker update --restart always ${lab.idOf("web")} ${lab.idOf("api")}`);
      await lab.host.machine.write("/etc/docker/daemon.json", '{"live-restore": true}');
      for (let round = 0; round < 2; round++) {
        await restartDocker();
        await retry(expectPorts);
        await expectTakeover("web");
      }
      await lab.host.must(`docker network connect shop_front ${lab.idOf("api")}`);
      await lab.compose("restart --timeout 0");
      await expectPorts();
    });

    it("refuse a host port that another container has", async () => {
      const second = "docker run --rm --network shop_front --publish 8080:80 busybox busybox true";
      const { code, stderr } = await lab.host.type(second);
      expect(code).not.to.equal(0);
      expect(stderr, stderr).to.include("8080/tcp is already assigned");
      await expectPorts();
    });

    it("keep a rollback from cutting them off", async () => {
      const { stdout, stderr } = await lab.host.type("dcos-net rollback 0.3.0 --dry-run");
      expect(stdout + stderr).to.include("docker compose stop");
    });

    it("leave nothing behind", async () => {
      await lab.compose("down");
      expect(await lab.host.must("nft list tables")).not.to.include("dcos_docker");
      await lab.manage("remove");
      await retry(async () =>
        expect(await lab.host.must("docker network ls; ip link")).not.to.include("docker_gwbridge"),
      );
      const { findings } = JSON.parse((await lab.host.type("dcos-net status --json")).stdout);
      expect(findings).to.deep.equal([]);
    });

    it("are also reported on networks without a project", async () => {
      const kinds = { closed: "", flat: "--subnet 172.20.0.0/24 --static 172.20.0.2" };
      for (const [name, flags] of Object.entries(kinds))
        await lab.host.must(`dcos-net network create ${name} ${flags}`);
      await lab.host.must("dcos-net config set docker_reported_ports all; dcos-net network create open --open");
      await lab.host.machine.write("/run/site/serve", whoServer("site", "0.0.0.0:80"));
      for (const network of [...Object.keys(kinds), "open"]) {
        const options = `--network ${network} --publish 8082:80 --expose 53/udp --label dcos.task=site --volume /run/site:/site`;
        await lab.host.must(`docker run --detach --name site --hostname site ${options} busybox sh /site/serve`);
        expect(await lab.host.must("docker ps --format '{{.Ports}}'"), network)
          .to.include("0.0.0.0:8082->80/tcp")
          .and.include("53/udp");
        await expectVisit(`${HOST[4]}:8082`, `^site ${VISITOR[4]}$`);
        await expectVisit(`${HOST[6]}:8082`, "^site ");
        const address = await lab.host.must("docker exec site busybox hostname -i");
        expect(address, network).to.match(/^[\d.]+\n$/);
        // Clients in the cluster still connect to the container, not to the host's port.
        const query = "dig +short @198.51.100.1 site.docker.autoip.dcos.thisdcos.directory";
        if (network === "open") await retry(async () => expect(await lab.host.must(query)).to.equal(address));
        await lab.host.must("docker rm --force site");
      }
      await lab.host.must("docker run --detach --name site --network dcos --publish 8082:80 busybox sleep 60");
      expect(await lab.host.must("docker port site; docker rm --force site"), "an existing network").to.equal("site\n");
    });

    it("belong to the network that Docker prefers", async () => {
      // The Docker network's name decides, not that of its cluster network.
      await lab.host.must("docker network create --driver dcos --ipam-driver null --opt network=zone a_zone");
      const cases = [["a_zone", "a_zone"], ...(engine.release < 28 ? [] : [["flat", "--gw-priority 1 flat"]])];
      for (const [preferred, options] of cases) {
        await lab.host.must(`
          docker create --name site --network closed --publish 8082:80 --volume /run/site:/site busybox sh /site/serve
          docker network connect ${options} site; docker start site`);
        const format = `{{.NetworkSettings.Networks.${preferred}.IPAddress}}`;
        const address = (await lab.host.must(`docker inspect --format '${format}' site`)).trim();
        await retry(async () =>
          expect(await lab.host.must(`docker exec site busybox ip route get ${VISITOR[4]}`)).to.include(
            `src ${address} `,
          ),
        );
        await expectVisit(`${HOST[4]}:8082`, `^site ${VISITOR[4]}$`);
        await lab.host.must("docker rm --force site");
      }
    });

    it("get a link that is not named eth after an earlier release created the gateway network", async () => {
      await lab.host.must(`
        systemctl stop dcos-net-agent; docker network rm docker_gwbridge
        docker network create --label dcos-net.managed=true --subnet 169.254.212.0/22 \
          --opt com.docker.network.bridge.name=docker_gwbridge docker_gwbridge
        systemctl start dcos-net-agent`);
      await retry(async () =>
        expect(await lab.host.must("docker run --rm --network closed --expose 80 busybox busybox ip link"))
          .to.include(" gw0@")
          .and.not.include(" eth1@"),
      );
    });

    /** Runs a script in a container of `web`'s role, and pauses the agent from Join until the script creates /out/go. */
    async function runWhileAgentIsLate(script: string): Promise<string> {
      await lab.host.machine.write("/run/late/script", script);
      const output = await lab.host.must(`
        agent=$(cat /run/dcos-net/agent.pid); rm -f /run/late/go
        id=$(docker create --name late --network shop_front --expose 80 --label role=web \
          --volume /run/late:/out busybox sh /out/script)
        docker start late >/dev/null &
        # Docker creates this directory after its last call to the driver.
        until [ -e /run/docker/containerd/$id ]; do :; done
        kill -STOP $agent; until [ -e /run/late/go ]; do sleep 0.1; done; kill -CONT $agent
        wait; docker wait late >/dev/null; docker logs late; docker rm late >/dev/null`);
      return output.trim();
    }
  });
});
