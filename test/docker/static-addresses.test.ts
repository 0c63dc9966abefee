import { expect } from "chai";
import type { ProjectResult } from "../../containers/compose/project.ts";
import { Remedies } from "../support/diagnosis/remedies.ts";
import { atFullLevel } from "../support/level.ts";
import { type BareHost, type BareHosts, bareHosts } from "../support/machine/bare-hosts.ts";
import { describeDockers } from "../support/machine/docker-engines.ts";
import { nameServer } from "../support/machine/image.ts";
import { describePeer, namedProgram } from "../support/machine/needs.ts";
import { prepareHost, WORK_DIR } from "../support/manual/hosts.ts";
import { PROBE_SECONDS, retry } from "../support/wait.ts";

const NEWER_COMPOSE = namedProgram("NEWER_COMPOSE");
const DNS = "172.20.0.2";
/** Lies in the first subnet that the leader allocates. */
const LATE = "172.20.0.40";

const service = (name: string, network: object) => ({
  image: "busybox",
  container_name: name,
  command: nameServer(name),
  stop_signal: "SIGKILL",
  restart: "always",
  networks: { lan: network },
});
const project = (more: object = {}, subnet = "172.20.0.0/24") =>
  JSON.stringify({
    services: {
      dns: service("dns", { ipv4_address: DNS }),
      web: { ...service("web", {}), ports: ["8080:80"] },
      ...more,
    },
    networks: { lan: { ipam: { config: [{ subnet, aux_addresses: { printer: "172.20.0.5" } }] } } },
  });

const fetchFrom = async (host: BareHost, container: string, target: string): Promise<string> =>
  (await host.type(`timeout ${PROBE_SECONDS} docker exec ${container} wget -qO- http://${target}`)).stdout.trim();
const expectAnswer = (host: BareHost, container: string, target: string, answer: string) =>
  retry(async () => expect(await fetchFrom(host, container, target), `${container} to ${target}`).to.equal(answer));
const addressOf = async (host: BareHost, container: string): Promise<string> =>
  (await host.must(`docker inspect -f '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}' ${container}`)).trim();
const statusOf = async (host: BareHost): Promise<string> => (await host.type("dcos-net status --verbose")).stdout;
const expectInSync = (host: BareHost) =>
  retry(async () => {
    const { missing, conflicts } = JSON.parse((await host.type("dcos-net overlay show --json")).stdout);
    expect([...missing, ...conflicts]).to.deep.equal([]);
    expect(await host.must("dcos-net status --verbose")).not.to.match(/172\.2[01]\./);
  });

atFullLevel(() => {
  describeDockers("static addresses on two hosts", ["docker-compose", "podman", "jq"], function (engine) {
    this.bail(true);
    let hosts: BareHosts;

    before(async () => {
      hosts = await bareHosts(engine.directories);
      await Promise.all([hosts.a, hosts.b].map(prepareHost));
      const token = /dcosnet-[0-9a-f]+/.exec(await hosts.a.must("dcos-net init"))?.[0];
      await hosts.b.must(`dcos-net join ${hosts.a.address} --token ${token}`);
    });
    after(() => hosts?.stop());

    describe("with docker-compose", () => testProject(() => hosts, "docker-compose"));
    describePeer("with a newer Compose", NEWER_COMPOSE, () => testProject(() => hosts, NEWER_COMPOSE.path));
    describe("with network create", () => testNetwork(() => hosts));
  });
});

function testProject(getHosts: () => BareHosts, program: string): void {
  let a: BareHost;
  let b: BareHost;
  const compose = (words: string) => `cd ${WORK_DIR}/hole && ${program} ${words}`;
  const command = (words: string) => `cd ${WORK_DIR}/hole && dcos-net compose ${words} --compose ${program}`;
  const writeProject = async (text: string): Promise<void> => {
    for (const { machine } of [a, b]) await machine.write(`${WORK_DIR}/hole/compose.yaml`, text);
  };

  before(async () => {
    ({ a, b } = getHosts());
    for (const { machine } of [a, b]) await machine.script(`cd ${WORK_DIR}; rm -rf hole; mkdir hole`);
    await writeProject(project());
  });

  it("rejects a subnet that overlaps a Docker network on another host", async () => {
    await a.must("docker network create --subnet 172.20.0.0/16 other");
    expect(await b.refused(command("prepare"))).to.match(/overlaps 172\.20\.0\.1\/16 .*node-a.*--local lan/);
    await a.must("docker network rm other");
  });

  it("keeps Docker from selecting the range for another network", async () => {
    for (const host of [b, a]) await host.must(command("prepare"));
    // Docker 20.10 continues after the last of its 31 ranges that it selected, even if that range is free again.
    const addresses = await a.must(`for n in $(seq 31); do
        docker network create --label auto auto$n; if ip address | grep -qF 172.21.0.1/16; then break; fi
      done; ip address; docker network prune --force --filter label=auto`);
    expect(addresses).to.include("172.21.0.1/16").but.not.include("172.20.0.1/16");
  });

  it("reaches a static address on another host, with the file's prefix and gateway", async () => {
    await a.must(compose("up --detach dns"));
    await b.must(compose("up --detach web"));
    expect(await addressOf(a, "dns")).to.equal(DNS);
    for (const target of [DNS, "dns"]) await expectAnswer(b, "web", target, "dns");
    await expectAnswer(a, "dns", await addressOf(b, "web"), "web");
    await expectAnswer(a, "dns", `${b.address}:8080`, "web");
    await retry(async () => expect(await a.must("dcos-net network ls")).to.match(/hole_lan .* 2 +2\n/));
    const routes = await b.must("nsenter -n -t $(docker inspect -f '{{.State.Pid}}' web) ip route");
    expect(routes).to.match(/^default via 172\.20\.0\.1 .*\n172\.20\.0\.0\/24 dev eth0 /);
    for (const host of [a, b]) await expectInSync(host);
    expect(await b.must(`dcos-net overlay explain ${DNS}`)).to.include("static address");
  });

  it("keeps other networks out", async () => {
    await b.must("docker run --detach --name outsider --network dcos --stop-signal SIGKILL httpd");
    expect(await fetchFrom(b, "outsider", DNS)).to.equal("");
    expect(await fetchFrom(a, "dns", await addressOf(b, "outsider"))).to.equal("");
    await b.must("docker rm --force outsider");
  });

  it("rejects an address that is in use or is not reserved", async () => {
    const { stderr } = await b.type(compose("up --detach dns"));
    expect(stderr).to.include("container dns on node-a has the address");
    const run = await b.type("docker run --rm --network hole_lan --ip 172.20.0.9 httpd");
    expect(run.stderr).to.include("run `dcos-net compose prepare` again");
    const auxiliary = await b.type("docker run --rm --network hole_lan --ip 172.20.0.5 httpd");
    expect(auxiliary.stderr).to.include("auxiliary address");
  });

  it("follows the service to the client's host and back", async () => {
    const cached = () => b.must(`nsenter -n -t $(docker inspect -f '{{.State.Pid}}' web) ip neighbor show ${DNS}`);
    for (const [from, to] of [
      [a, b],
      [b, a],
    ] as const) {
      // A permanent entry disappears only if the agent deletes it.
      const mac = /lladdr (\S+)/.exec(await cached())?.[1];
      await b.must(
        `nsenter -n -t $(docker inspect -f '{{.State.Pid}}' web) ip neighbor replace ${DNS} lladdr ${mac} dev eth0`,
      );
      await from.must(compose("stop dns"));
      await to.must(compose("up --detach dns"));
      await expectAnswer(b, "web", DNS, "dns");
      expect(await cached()).not.to.include(mac);
    }
  });

  it("survives a restart of the container and of both agents", async () => {
    const dynamic = await addressOf(b, "web");
    await a.must("docker restart dns");
    await b.must("docker restart web");
    expect(await addressOf(b, "web")).to.equal(dynamic);
    for (const host of [a, b]) await host.must("systemctl restart dcos-net-agent");
    await expectAnswer(b, "web", DNS, "dns");
  });

  it("keeps the route while the holder's agent is stopped, and reports a duplicate afterward", async () => {
    await a.must("systemctl stop dcos-net-agent");
    await retry(async () => expect(await b.must("dcos-net node ls")).to.match(/node-a.*unreachable/));
    await b.must("systemctl restart dcos-net-agent");
    await expectAnswer(b, "web", DNS, "dns");
    await b.must(compose("up --detach dns"));
    await retry(async () => expect(await b.must(`ip route get ${DNS}`)).to.include("dev d-hole_lan"));
    await a.must("systemctl start dcos-net-agent");
    for (const host of [a, b]) {
      await retry(async () => expect(await statusOf(host)).to.include("several containers have this static address"));
    }
    await Remedies.on(b).follow("static-address-duplicate", /^stop all but one/, () => b.must(compose("stop dns")));
    await Remedies.on(a).awaitResolved("static-address-duplicate");
    await expectAnswer(b, "web", DNS, "dns");
    for (const host of [a, b]) await expectInSync(host);
  });

  it("updates the static addresses, or explains why it cannot", async () => {
    await writeProject(project({ late: service("late", { ipv4_address: await addressOf(b, "web") }) }));
    expect(await a.refused(command("prepare"))).to.include("while container web on node-b has it");
    await writeProject(project({}, "172.20.0.0/23"));
    expect(await a.refused(command("prepare"))).to.include("dcos-net compose remove");
    await writeProject(project({ late: service("late", { ipv4_address: LATE }) }));
    const { networks }: ProjectResult = JSON.parse(await b.must(command("prepare --json")));
    expect(networks).to.deep.equal([{ name: "hole_lan", action: "update" }]);
    await a.must(command("prepare"));
    for (const host of [a, b]) {
      await host.must(compose("up --detach late"));
      await expectAnswer(a, "dns", LATE, "late");
      await expectAnswer(b, "web", LATE, "late");
      await host.must(compose("stop late"));
    }
  });

  it("keeps the address reachable after `down` on the client's host", async () => {
    await b.must(compose("down"));
    await expectInSync(b);
    await b.must(compose("up --detach web"));
    await expectAnswer(b, "web", DNS, "dns");
  });

  it("leaves no route or link after `remove`", async () => {
    for (const host of [a, b]) await host.must(compose("down"));
    for (const host of [b, a]) await host.must(command("remove"));
    for (const host of [a, b]) {
      const state =
        "docker network ls; ip link; ip route show table all; ip rule; nft list ruleset | grep -v ' expires '";
      await retry(async () => expect(await host.must(state)).not.to.match(/hole_|172\.20\./));
      expect(await host.must("cat /proc/sys/net/ipv4/conf/*/proxy_arp")).not.to.include("1");
    }
  });
}

function testNetwork(getHosts: () => BareHosts): void {
  const serve = (name: string, options = "") =>
    `docker run --detach --name ${name} --restart always --stop-signal SIGKILL --network flat ${options} busybox sh -c '${nameServer(name)[2]}'`;

  it("honors the gateway and the dynamic range on an internal network", async () => {
    const { a, b } = getHosts();
    const options = "--subnet 172.21.0.0/24 --gateway 172.21.0.254 --dynamic 172.21.0.128/28 --static 172.21.0.1";
    await b.must(`dcos-net network create flat --internal ${options}`);
    await a.must(serve("db", "--ip 172.21.0.1"));
    await b.must(serve("app"));
    expect(await addressOf(b, "app")).to.match(/^172\.21\.0\.1(29|31)$/);
    for (const target of ["172.21.0.1", "db"]) await expectAnswer(b, "app", target, "db");
    expect(await b.must("ip -brief address show d-flat")).to.include("172.21.0.254/24");
  });

  it("is unknown to Podman", async () => {
    expect(await getHosts().b.refused("podman run --rm --network flat busybox true")).to.match(/flat.*not found/);
  });

  it("reports a node's exhausted share", async () => {
    const { b } = getHosts();
    await b.must(serve("second"));
    expect((await b.type(serve("third"))).stderr).to.match(/all addresses of this node's share, 172\.21\.0\.1\d\d\/31/);
  });

  for (const signal of ["TERM", "KILL"]) {
    it(`restores the static address after Docker gets SIG${signal}`, async () => {
      const { a, b } = getHosts();
      await restartDocker(a, signal);
      await expectAnswer(b, "app", "172.21.0.1", "db");
      await retry(async () => expect(await addressOf(a, "db")).to.equal("172.21.0.1"));
      await expectAnswer(a, "db", await addressOf(b, "app"), "app");
      await expectInSync(a);
    });
  }

  it("restores the static address if Docker starts before the agent", async () => {
    const { a, b } = getHosts();
    await restartDocker(
      a,
      "TERM",
      async () => {
        await a.must("systemctl stop dcos-net-agent");
      },
      async () => {
        await retry(async () =>
          expect(await a.must("cat /run/dockerd.log")).to.include("Unable to locate plugin: dcos"),
        );
        await a.must("systemctl start dcos-net-agent");
      },
    );
    await expectAnswer(b, "app", "172.21.0.1", "db");
  });
}

/** `whileStopped` runs after the engine has exited, and `whileStarting` before it responds again. */
async function restartDocker(
  host: BareHost,
  signal: string,
  whileStopped?: () => Promise<void>,
  whileStarting?: () => Promise<void>,
): Promise<void> {
  await host.must(`
    pid=$(cat /run/docker.pid); cp /proc/$pid/cmdline /run/dockerd.args; kill -${signal} $pid
    while grep -qs dockerd /proc/$pid/cmdline; do sleep 0.1; done; rm -f /run/docker.pid`);
  await whileStopped?.();
  await host.machine.start(["sh", "-c", "echo starts; exec xargs -0 -a /run/dockerd.args env >/run/dockerd.log 2>&1"]);
  await whileStarting?.();
  await retry(() => host.must("docker version"));
}
