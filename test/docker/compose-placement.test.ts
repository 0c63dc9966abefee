import { expect } from "chai";
import type { ComposeStatus } from "../../containers/compose/status.ts";
import { Remedies } from "../support/diagnosis/remedies.ts";
import { atFullLevel } from "../support/level.ts";
import { type BareHost, type BareHosts, bareHosts } from "../support/machine/bare-hosts.ts";
import { describeComposePrograms } from "../support/machine/compose-host.ts";
import type { DockerEngine } from "../support/machine/docker-engines.ts";
import { nameServer } from "../support/machine/image.ts";
import { prepareHost, WORK_DIR } from "../support/manual/hosts.ts";
import { PROBE_SECONDS, retry } from "../support/wait.ts";

// At the default level, docs/start/getting-started.md covers `--here` and `compose status`.

const DIRECTORY = `${WORK_DIR}/shop`;

const BASE = { image: "busybox", stop_signal: "SIGKILL" };
/** Serves a file from its volume, which is `empty` until the test writes to it. */
const DB = {
  ...BASE,
  command: ["sh", "-c", "test -e /data/index.html || echo empty >/data/index.html; exec httpd -f -h /data"],
  volumes: ["data:/data"],
  networks: ["back"],
  healthcheck: { test: ["CMD", "sh", "-c", "true"], interval: "1s" },
};
const WEB = { ...BASE, command: nameServer("web"), networks: ["front", "back"] };
const SERVICES = { db: DB, web: { ...WEB, depends_on: { db: { condition: "service_healthy" } } } };
/** The options of `back` have no effect on plain Docker, apart from the bridge name. */
const NETWORKS = {
  front: {},
  back: { driver_opts: { "com.docker.network.bridge.name": "br-shop", "com.docker.network.enable_ipv6": "false" } },
};

atFullLevel(() => describeComposePrograms("the placement of services", testPlacement));

function testPlacement(program: string, engine: DockerEngine): void {
  describe("on two hosts", function () {
    this.bail(true);
    let hosts: BareHosts;
    let a: BareHost;
    let b: BareHost;
    const inProject = (command: string): string => `cd ${DIRECTORY} && ${command}`;
    const compose = (host: BareHost, words: string) => host.must(inProject(`${program} ${words}`));
    const prepare = (host: BareHost, words = "") =>
      host.must(inProject(`dcos-net compose prepare --compose ${program} ${words} 2>&1`));
    const edit = (host: BareHost, services: object, networks: object = NETWORKS) =>
      host.machine.write(`${DIRECTORY}/compose.yaml`, JSON.stringify({ services, networks, volumes: { data: {} } }));
    const listRunning = async (host: BareHost): Promise<string> =>
      (await host.must(`docker ps --format '{{.Label "com.docker.compose.service"}}' | sort | xargs`)).trim();
    const inWeb = (script: string) =>
      `docker exec $(docker ps --quiet --filter label=com.docker.compose.service=web) sh -c '${script}'`;
    /** Every request must read the same database. */
    const expectData = (host: BareHost, data: string) =>
      retry(async () => {
        const answers = await host.must(inWeb("for _ in 1 2 3 4 5 6 7 8 9 10; do wget -qO- http://db; done"));
        expect(answers).to.equal(`${data}\n`.repeat(10));
      });
    const readFailure = async (host: BareHost, command: string): Promise<string> => {
      const { code, stdout, stderr } = await host.type(inProject(command));
      expect(code, command).not.to.equal(0);
      return stdout + stderr;
    };
    const listKinds = async (host: BareHost) => (await Remedies.on(host).findings()).map(({ kind }) => kind);
    const readStatus = async (host: BareHost): Promise<ComposeStatus> =>
      JSON.parse((await host.type(inProject("dcos-net compose status --json"))).stdout);

    before(async () => {
      hosts = await bareHosts(engine.directories);
      ({ a, b } = hosts);
      await Promise.all([a, b].map(prepareHost));
      const token = /dcosnet-[0-9a-f]+/.exec(await a.must("dcos-net init"))?.[0];
      await b.must(`dcos-net join ${a.address} --token ${token}`);
      for (const host of [a, b]) await edit(host, SERVICES);
      await Promise.all([a, b].map((host) => prepare(host)));
      await compose(a, "up --detach db");
      await compose(a, "exec -T db sh -c 'echo orders >/data/index.html'");
    });
    after(() => hosts?.stop());

    it("reports a second database on both nodes, with the command that removes it", async () => {
      await compose(b, "up --detach");
      await Remedies.on(a).command("compose-divided", "docker stop");
      expect(await readFailure(a, "dcos-net status")).to.include("different copies of its data");
      await Remedies.on(b).apply("compose-divided", "dcos-net compose prepare");
      await Remedies.on(a).awaitResolved("compose-divided");
      await expectData(b, "orders");
    });

    it("keeps each service on its host through bare commands", async () => {
      await prepare(a, "--here db");
      expect(await prepare(b))
        .to.include("does not run db")
        .and.not.include("does not wait");
      for (const words of ["up --detach", "restart", "down", "up --detach --force-recreate"]) {
        for (const host of [a, b]) await compose(host, words);
        const expected = words === "down" ? ["", ""] : ["db", "web"];
        const services = [await listRunning(a), await listRunning(b)].map((text) => text.replace(" web-awaits-db", ""));
        expect(services, words).to.deep.equal(expected);
        // `restart` also runs the gate again, and does not wait for it.
        await retry(async () => expect([await listRunning(a), await listRunning(b)], words).to.deep.equal(expected));
      }
      await expectData(b, "orders");
      expect(await compose(b, "run --rm -T web wget -qO- http://db </dev/null 2>/dev/null")).to.equal("orders\n");
      for (const words of ["run --rm -T db sh -c true </dev/null", "up --detach --scale db=1"])
        expect(await readFailure(b, `${program} ${words}`)).to.include("this-service-runs-on-another-host");
      await compose(b, "up --detach");
      expect(await listRunning(b)).to.equal("web");
    });

    it("puts the containers of all hosts into one subnet", async () => {
      const { subnet } = JSON.parse(await a.must("dcos-net network ls --json")).find(
        ({ name }: { name: string }) => name === "shop_back",
      );
      for (const host of [a, b]) {
        const pid = "$(docker inspect --format '{{.State.Pid}}' $(docker ps --quiet))";
        expect(await host.must(`nsenter --target ${pid} --net ip route show ${subnet}`)).to.match(
          /^\S+ dev eth\d proto kernel scope link src \S+ \n$/,
        );
      }
    });

    it("shows what runs where, and whether the files differ", async () => {
      await retry(async () => {
        const [project] = (await readStatus(b)).projects;
        expect(project?.filesDiffer).to.equal(false);
        expect(project?.nodes.map(({ name, here, services }) => [name, here, services])).to.deep.equal([
          ["node-a", ["db"], [{ name: "db", running: 1 }]],
          ["node-b", ["web"], [{ name: "web", running: 1 }]],
        ]);
      });
      expect(await b.must(`dcos-net compose status --file ${DIRECTORY}/compose.yaml`)).to.include("project shop");
      await edit(b, { ...SERVICES, web: WEB });
      expect(await readFailure(a, "dcos-net compose status")).to.include("The Compose files differ");
    });

    it("needs another `prepare` to rename a service that waits for another host", async () => {
      await edit(b, { db: DB, site: WEB });
      expect(await readFailure(b, `${program} up --detach`)).to.include("neither an image nor a build context");
      await edit(b, { db: DB, web: WEB });
      await prepare(b);
    });

    it("follows edits of the file without another `prepare`", async () => {
      await edit(b, { db: DB, web: { ...WEB, networks: ["front"] } });
      await compose(b, "up --detach");
      expect(await readFailure(b, `timeout ${PROBE_SECONDS} ${inWeb("wget -qO- http://db")}`)).not.to.include("orders");
      await edit(b, { site: WEB });
      await compose(b, "up --detach --remove-orphans");
      expect(await listRunning(b)).to.equal("site");
      await compose(b, "down");
      await edit(b, SERVICES);
    });

    if (program !== "docker-compose")
      it("needs an external network only on the hosts whose services use it", async () => {
        const services = { db: DB, web: { ...WEB, networks: [...WEB.networks, "proxy"] } };
        await b.must("docker network create proxy");
        for (const host of [a, b]) {
          await edit(host, services, { ...NETWORKS, proxy: { external: true } });
          expect(await prepare(host)).not.to.include("proxy");
          await compose(host, "up --detach");
        }
        await expectData(b, "orders");
        await compose(b, "down");
        for (const host of [a, b]) await edit(host, SERVICES);
        await compose(a, "up --detach");
      });

    it("reports a project that has started without the override file", async () => {
      await compose(b, "--file compose.yaml up --detach");
      const command = await Remedies.on(b).command("compose-local-bridge", "dcos-net compose prepare");
      await retry(async () =>
        expect(await a.must("dcos-net compose status")).to.include("node-b runs db outside its placement"),
      );
      await Remedies.on(b).follow("compose-local-bridge", /down command.*the command that it prints/, async () => {
        await compose(b, "down");
        const [, words] = /start the services with: (?:docker compose|\S+) (.*)/.exec(await b.must(command)) ?? [];
        await compose(b, words ?? expect.fail("`prepare` prints no command"));
      });
      await expectData(b, "orders");
    });

    it("accepts replicas that are placed on both hosts", async () => {
      await prepare(a, "--anywhere");
      await prepare(b, "--here db web");
      await compose(b, "up --detach");
      await retry(async () => expect(await listKinds(b)).to.include("compose-divided"));
      await Remedies.on(b).follow("compose-divided", /list db after --here on each host/, async () => {
        expect(await prepare(a, "--here db")).to.include("db is also placed on node-b");
      });
      await Remedies.on(a).awaitResolved("compose-divided");
    });

    it("moves a service", async () => {
      await prepare(b, "--here web");
      await compose(b, "up --detach");
      await prepare(a, "--here db web");
      await compose(a, "up --detach");
      expect(await prepare(b, "--here db")).to.include("services that now run elsewhere");
      await prepare(a, "--here web");
      await Promise.all([a, b].map((host) => compose(host, "up --detach")));
      expect([await listRunning(a), await listRunning(b)]).to.deep.equal(["web", "db"]);
      await expectData(a, "empty");
    });

    it("starts on plain Docker after the command that `leave` prints", async () => {
      await compose(b, "down");
      const [, command = ""] = /on plain Docker, run: (.*)/.exec(await b.must("dcos-net leave")) ?? [];
      await b.must(command);
      expect(await b.must(inProject("ls -A"))).to.equal("compose.yaml\n");
      await compose(b, "up --detach");
      await expectData(b, "empty");
    });
  });
}
