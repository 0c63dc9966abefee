import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { type LanAuthority, startAuthority } from "../hosts/certificate-authority.ts";
import { MAX_UPTIME_MS } from "../hosts/host.ts";
import { ReleaseServer } from "../hosts/release-server.ts";
import type { SystemdHost } from "../hosts/systemd-host.ts";
import { restAtFullLevel } from "../support/level.ts";
import { describePeer } from "../support/machine/needs.ts";
import { busyboxScript, REDIS_COMMAND, REDIS_FILES } from "../support/manual/hosts.ts";
import { JOIN_TOKEN, matchesOutput, type Step } from "../support/manual/manual.ts";
import { REPLICAS_GUIDE, TUTORIAL, walkSteps } from "../support/manual/walks.ts";
import { retry } from "../support/wait.ts";
import { usePair } from "./cluster.ts";

const MAX_COMMANDS = 10;
const PROGRAMS = ["dpkg-deb", "debootstrap", "zstd", "pebble", "redis-server", "redis-cli"];

const listSteps = (from: string, until?: string, page = TUTORIAL): Step[] =>
  walkSteps({ page, on: [], from, ...(until && { until }) }, true);

restAtFullLevel();

describePeer("the tutorial on hosts that have only Docker", { programs: PROGRAMS }, function () {
  this.timeout(MAX_UPTIME_MS);
  this.bail(true);
  const getPair = usePair();
  let [url, token] = ["", ""];
  let authority: LanAuthority;

  before("provide the release, the images, the Compose file and a CA", async () => {
    const { lan, master } = getPair();
    const server = await ReleaseServer.start(lan);
    url = server.url;
    const directory = mkdtempSync(join(tmpdir(), "redis-"));
    try {
      await Bun.$`bash -ec ${`${REDIS_FILES} >${directory}/redis.tar`}`.quiet();
      for (const host of lan.hosts) {
        await server.prepareHost(host);
        await host.must(`${busyboxScript("/root/busybox", "/root/busybox.tar")}
          docker import /root/busybox.tar busybox
          docker import --change '${REDIS_COMMAND}' ${await host.upload(`${directory}/redis.tar`)} redis`);
        for (const { command } of listSteps("## Before you start", "## Install dcos-net")) await host.must(command);
      }
    } finally {
      rmSync(directory, { recursive: true });
    }
    authority = await startAuthority(lan, master);
    for (const name of ["hello", "staging"]) await authority.addHostname(`${name}.example.com`);
  });
  after("stop the CA", () => authority?.stop());

  /** Runs a step once. The text is as on the page, except for the Compose program, the token and the CA. */
  async function run({ host: name, command, output }: Step): Promise<void> {
    const { master, worker } = getPair();
    const hosts: SystemdHost[] = name === undefined ? [master, worker] : [name === "node-a" ? master : worker];
    const typed = command
      .replaceAll("docker compose", "docker-compose")
      .replace(JOIN_TOKEN, token)
      .replace(/^dcos-net publish --email .*/, `$& ${authority.options}`);
    for (const host of hosts) {
      const printed = await host.must(`set -o pipefail; URL=${url}; cd ~/hello; ${typed}`);
      if (output !== "") expect(matchesOutput(output, printed), printed).to.equal(true);
      token = JOIN_TOKEN.exec(printed)?.[0] ?? token;
    }
  }

  it(`serves the application over HTTPS after at most ${MAX_COMMANDS} commands, none of them repeated`, async () => {
    const steps = listSteps("## Install dcos-net", "## Look around");
    expect(steps.length).to.be.at.most(MAX_COMMANDS);
    for (const { host, command } of steps) {
      expect(host, command).to.not.equal(undefined);
      expect(command).to.not.match(/[;\n]|&&/);
    }
    for (const step of steps) await run(step);
  });

  it("sends the application's traffic through WireGuard", async () => {
    for (const host of getPair().lan.hosts) {
      expect(await host.must("dcos-net encryption status")).to.match(/^Encryption: required.*1 encrypted/);
      for (const address of ["10.240.0.1", "10.240.1.1"].filter((_, at) => getPair().lan.hosts[at] !== host))
        expect(await host.must(`ip route get ${address}`)).to.include("dcos-wg");
    }
  });

  it("shows a healthy status in five lines on each node's terminal", async () => {
    for (const step of listSteps("## Look around", "## Clean up")) await retry(() => run(step));
    for (const host of getPair().lan.hosts)
      await retry(async () => {
        const status = await host.must("NO_COLOR=1 script -qec 'stty cols 80; dcos-net status' /dev/null </dev/null");
        // The hosts have the test machine's wireguard-go, which can be old.
        const summary = status.replace(/^ +- tunnel encryption: wireguard-go .*\r?\n(?: .*\r?\n)*/m, "");
        expect(summary.split(/\r?\n/).map((line) => line.replace(/;.*| \(.*\)/, ""))).to.deep.equal([
          "healthy",
          "nodes       2 alive",
          "containers  2 in the cluster, 1 on this node",
          "encryption  required, peers: 1 encrypted",
          "published   hello.example.com",
        ]);
      });
  });

  it("balances two replicas, and keeps the hostname from a staging copy", async () => {
    const { master, worker } = getPair();
    const guide = listSteps("## Add a replica", "## Clean up", REPLICAS_GUIDE);
    const conflict = guide.findIndex(({ command }) => command === "dcos-net status");
    for (const step of guide.slice(0, conflict)) await run(step);
    await retry(async () => expect(await master.must("! dcos-net status")).to.include("belongs to web.hello"));
    const replicas = "$(docker ps --quiet --filter label=com.docker.compose.service=web)";
    await worker.must(`for id in ${replicas}; do docker exec $id sh -c 'echo $HOSTNAME >/name'; done`);
    await retry(async () => {
      const names = await worker.must("for n in $(seq 8); do curl --silent https://hello.example.com/name; done");
      expect([...new Set(names.trim().split("\n"))]).to.have.members(
        (await worker.must(`echo ${replicas}`)).split(/\s/, 2),
      );
    });
    // The copy's database shows that the copy has received no request.
    await worker.must("for n in $(seq 8); do curl --silent --fail https://hello.example.com/; done");
    for (const step of guide.slice(conflict + 1)) await retry(() => run(step));
    for (const step of listSteps("## Clean up", undefined, REPLICAS_GUIDE)) await run(step);
  });

  it("cleans up", async () => {
    const { lan, master } = getPair();
    for (const step of listSteps("## Clean up")) await run(step);
    await master.must("dcos-net leave");
    for (const host of lan.hosts) {
      expect(await host.must("ls -A ~/hello /etc/dcos-net")).to.not.match(/override|secret/);
      expect(await host.must("dcos-net config get l7; dcos-net config get cluster_secret_file")).to.equal("off");
      expect(await host.must("ip link; ss -ltn")).to.not.match(/dcos|:443 /);
    }
  });
});
