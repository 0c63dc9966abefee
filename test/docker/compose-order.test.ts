import { expect } from "chai";
import type { ComposeStatus } from "../../containers/compose/status.ts";
import { Remedies } from "../support/diagnosis/remedies.ts";
import { atFullLevel } from "../support/level.ts";
import { type BareHost, type BareHosts, bareHosts } from "../support/machine/bare-hosts.ts";
import { describeComposePrograms } from "../support/machine/compose-host.ts";
import type { DockerEngine } from "../support/machine/docker-engines.ts";
import { nameServer } from "../support/machine/image.ts";
import { prepareHost, WORK_DIR } from "../support/manual/hosts.ts";
import { retry } from "../support/wait.ts";

const DIRECTORY = `${WORK_DIR}/shop`;
const UP_RESULT = `${WORK_DIR}/up.status`;

const BASE = { image: "busybox", stop_signal: "SIGKILL" };
const SERVER = { ...BASE, command: nameServer("server") };
const place = (constraint: string) => ({ deploy: { placement: { constraints: [`node.hostname ${constraint}`] } } });
const ON_A = place("== node-a");
const ON_B = place("!= node-a");
const needs = (service: string, condition: string, more = {}) => ({
  depends_on: { [service]: { condition, ...more } },
});
const job = (status: number) => ({ ...BASE, ...ON_A, command: ["sh", "-c", `exit ${status}`] });
const MIGRATED = needs("migrate", "service_completed_successfully");

atFullLevel(() => describeComposePrograms("start order", testOrder));

function testOrder(program: string, engine: DockerEngine): void {
  describe("on two hosts that the file selects", function () {
    this.bail(true);
    const isLegacy = program === "docker-compose";
    let hosts: BareHosts;
    let a: BareHost;
    let b: BareHost;
    const inProject = (command: string): string => `cd ${DIRECTORY} && ${command}`;
    const compose = (host: BareHost, words: string) => host.must(inProject(`${program} ${words} </dev/null 2>&1`));
    /** Compose 1 also fails on the host of a failed dependency. */
    const upFailing = (host: BareHost) => host.type(inProject(`${program} up --detach </dev/null`));
    const prepare = (host: BareHost) => host.must(inProject(`dcos-net compose prepare --compose ${program} 2>&1`));
    const edit = (host: BareHost, services: object) =>
      host.machine.write(`${DIRECTORY}/compose.yaml`, JSON.stringify({ services }));
    const deploy = async (services: object): Promise<void> => {
      for (const host of [a, b]) {
        await host.must("docker ps --all --quiet | xargs --no-run-if-empty docker rm --force");
        await edit(host, services);
        expect(await prepare(host)).not.to.match(/cannot build|does not wait/);
      }
    };
    const listRunning = async (host: BareHost): Promise<string> =>
      (await host.must(`docker ps --format '{{.Label "com.docker.compose.service"}}' | sort | xargs`)).trim();
    const idOf = (service: string) => `$(docker ps --all --quiet --filter label=com.docker.compose.service=${service})`;
    const startUp = (host: BareHost, words: string) =>
      host.must(
        inProject(
          `rm -f ${UP_RESULT}; ( ${program} up ${words} >${WORK_DIR}/up.log; echo $? >${UP_RESULT} ) </dev/null &>/dev/null &`,
        ),
      );
    const awaitUp = (host: BareHost) => retry(async () => (await host.must(`grep . ${UP_RESULT}`)).trim());
    const awaitMessage = (host: BareHost, gate: string, text: string) =>
      retry(async () => expect(await host.must(`docker logs --tail 1 ${idOf(gate)}`)).to.include(text));
    const awaitStatus = (host: BareHost, failed: readonly string[]) =>
      retry(async () => {
        const { code, stdout } = await host.type(inProject("dcos-net compose status --json"));
        const [project] = (JSON.parse(stdout) as ComposeStatus).projects;
        expect([code, project?.failed]).to.deep.equal([Math.min(failed.length, 1), failed]);
        return project?.nodes.flatMap(({ containers = [] }) => containers) ?? [];
      });

    before(async () => {
      hosts = await bareHosts(engine.directories);
      ({ a, b } = hosts);
      await Promise.all([a, b].map(prepareHost));
      const token = /dcosnet-[0-9a-f]+/.exec(await a.must("dcos-net init"))?.[0];
      await b.must(`dcos-net join ${a.address} --token ${token}`);
    });
    after(() => hosts?.stop());

    it("does not start a service after a failed job, and reports the failure", async () => {
      await deploy({ migrate: job(3), web: { ...SERVER, ...ON_B, ...MIGRATED } });
      await startUp(b, "--detach");
      await awaitMessage(b, "web-awaits-migrate", "migrate on node-a has not been started");
      expect((await a.type("dcos-net compose status")).stdout).to.include("web on node-b is waiting for migrate.");
      await upFailing(a);
      expect(await awaitUp(b)).to.equal("1");
      await awaitMessage(b, "web-awaits-migrate", "failed: migrate on node-a: exited (3)");
      expect(await listRunning(b)).to.equal("");
      const containers = await awaitStatus(b, ["migrate"]);
      expect(containers.find(({ service }) => service === "migrate")).to.include({ state: "exited", exitCode: 3 });
    });

    it("does not use the result of an earlier deployment", async () => {
      for (const [status, result, running] of [
        [0, "0", "web"],
        [4, "1", ""],
      ] as const) {
        const services = { migrate: job(status), web: { ...SERVER, ...ON_B, ...MIGRATED } };
        await compose(b, "stop");
        await edit(b, services);
        await startUp(b, "--detach");
        await awaitMessage(b, "web-awaits-migrate", "files there differ");
        await edit(a, services);
        await awaitMessage(b, "web-awaits-migrate", "has changed since");
        await upFailing(a);
        expect([await awaitUp(b), await listRunning(b)]).to.deep.equal([result, running]);
      }
    });

    it("starts two hosts that depend on each other, and shows the wait in the foreground", async () => {
      const healthcheck = { test: ["CMD", "sh", "-c", "test -e /tmp/ready"], interval: "1s", retries: 1000 };
      await deploy({
        db: { ...SERVER, ...ON_A, healthcheck },
        worker: { ...SERVER, ...ON_A, depends_on: ["web"] },
        web: { ...SERVER, ...ON_B, ...needs("db", "service_healthy") },
      });
      await startUp(b, "");
      await startUp(a, isLegacy ? "--detach" : "--wait");
      await awaitMessage(b, "web-awaits-db", "db on node-a: starting");
      // Compose 1 attaches only after it has started all services.
      if (!isLegacy) await retry(() => b.must(`grep 'waiting: db on node-a' ${WORK_DIR}/up.log`));
      await awaitMessage(a, "worker-awaits-web", "waiting: web on node-b");
      expect([await listRunning(a), await listRunning(b)]).to.deep.equal(["db worker-awaits-web", "web-awaits-db"]);
      await a.must(`docker exec ${idOf("db")} sh -c ': >/tmp/ready'`);
      expect(await awaitUp(a)).to.equal("0");
      expect([await listRunning(a), await listRunning(b)]).to.deep.equal(["db worker", "web"]);
      expect((await awaitStatus(a, [])).find(({ service }) => service === "db")).to.include({ health: "healthy" });
      await compose(b, "stop");
      await awaitUp(b);
    });

    it("waits for a dependency that was stopped, and needs no registry after the images were pruned", async () => {
      await compose(a, "stop db");
      await awaitStatus(a, []);
      await compose(b, "down --rmi local");
      expect(await b.must("docker images")).not.to.include("web-awaits-db");
      await compose(b, "pull web-awaits-db");
      await startUp(b, "--detach");
      await awaitMessage(b, "web-awaits-db", "db on node-a: stopped");
      await compose(a, "up --detach");
      expect([await awaitUp(b), await listRunning(b)]).to.deep.equal(["0", "web"]);
      if (!isLegacy) await compose(b, "up --pull always --no-build web-awaits-db");
    });

    it("fails if the dependency is unhealthy", async () => {
      const db = {
        ...SERVER,
        ...ON_A,
        healthcheck: { test: ["CMD", "sh", "-c", "exit 1"], interval: "1s", retries: 1 },
      };
      await deploy({ db, web: { ...SERVER, ...ON_B, ...needs("db", "service_healthy") } });
      await upFailing(a);
      await startUp(b, "--detach");
      expect([await awaitUp(b), await listRunning(b)]).to.deep.equal(["1", ""]);
      await awaitStatus(b, ["db"]);
    });

    if (!isLegacy)
      it("starts a service with a warning if an optional dependency fails, and skips an inactive one", async () => {
        const optional = { condition: "service_completed_successfully", required: false };
        await deploy({
          migrate: job(1),
          seed: { ...job(0), profiles: ["demo"] },
          web: { ...SERVER, ...ON_B, depends_on: { migrate: optional, seed: optional } },
        });
        await compose(a, "up --detach");
        expect(await compose(b, "up --detach")).to.match(/optional dependency .*web-awaits-migrate/);
        expect(await listRunning(b)).to.equal("web");
      });

    const GLOBAL = { probe: { ...SERVER, deploy: { mode: "global" } }, web: { ...SERVER, ...ON_B } };

    it("runs a global service on every host, and lists its replicas as tasks.SERVICE", async () => {
      await deploy(GLOBAL);
      for (const host of [a, b]) await compose(host, "up --detach");
      expect([await listRunning(a), await listRunning(b)]).to.deep.equal(["probe", "probe web"]);
      const format = "'{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}'";
      const addresses = await Promise.all(
        [a, b].map((host) => host.must(`docker inspect -f ${format} ${idOf("probe")}`)),
      );
      await retry(async () => {
        const answer = await b.must(`docker exec ${idOf("web")} busybox nslookup -type=a tasks.probe.`);
        for (const address of addresses) expect(answer).to.include(address);
      });
      expect(await b.must(inProject("ls -A"))).to.equal("compose.override.yaml\ncompose.yaml\n");
    });

    it("reports a service that was added after `prepare`", async () => {
      for (const host of [a, b]) await edit(host, { ...GLOBAL, cache: { ...SERVER, ...ON_A } });
      await compose(b, "up --detach");
      const command = await Remedies.on(b).command("compose-unplaced", "dcos-net compose prepare");
      await Remedies.on(b).follow("compose-unplaced", /on each host.*up command with --remove-orphans/, async () => {
        for (const host of [a, b]) await host.must(command);
        for (const host of [a, b]) await compose(host, "up --detach --remove-orphans");
      });
      expect([await listRunning(a), await listRunning(b)]).to.deep.equal(["cache probe", "probe web"]);
    });

    it("keeps `up` working while either agent is down", async () => {
      await deploy({ db: { ...SERVER, ...ON_A }, web: { ...SERVER, ...ON_B, depends_on: ["db"] } });
      for (const host of [a, b]) await compose(host, "up --detach");
      await retry(() => b.must(`docker exec ${idOf("web")} wget -qO- http://db`));
      await compose(b, "stop");
      for (const [host, message] of [
        [a, "starting: db was running"],
        [b, "not waiting"],
      ] as const) {
        await host.must("kill -KILL $(cat /run/dcos-net/agent.pid)");
        await startUp(b, "--detach");
        expect([await awaitUp(b), await listRunning(b)]).to.deep.equal(["0", "web"]);
        await awaitMessage(b, "web-awaits-db", message);
      }
    });
  });
}
