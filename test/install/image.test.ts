import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import manifest from "../../package.json" with { type: "json" };
import { loopbackDig } from "../support/dns/dig.ts";
import { printsLogsOfFailures } from "../support/failure-logs.ts";
import { restAtFullLevel } from "../support/level.ts";
import { DockerMachine } from "../support/machine/docker-machine.ts";
import { describePeer } from "../support/machine/needs.ts";
import { findCommand } from "../support/manual/manual.ts";
import { REPLY_SECONDS, retry, TEST_LIMIT_MS } from "../support/wait.ts";

const PACKAGES = join(import.meta.dir, "../../packaging/packages.ts");
const IMAGE = `dcos-net:${manifest.version}`;
const CONTAINERS = ["marathon-lb", "mesos-dns"];

restAtFullLevel();

describePeer("the container image", { programs: ["dockerd", "podman", "curl", "dig"] }, function () {
  this.timeout(TEST_LIMIT_MS);
  let directory: string;
  let engine: DockerMachine;
  const logs: Record<string, string> = {};
  const get = (...args: string[]): Promise<string> => retry(() => engine.machine.must(["curl", "-fsS", ...args]));

  before("run the manual's commands", async () => {
    directory = mkdtempSync(join(tmpdir(), "image-"));
    await Bun.$`${process.execPath} ${PACKAGES} --arch ${process.arch} --kind image --plain --to ${directory}`.quiet();
    engine = await DockerMachine.start();
    const peers = await engine.machine.start([process.execPath, join(import.meta.dir, "image-peers.ts")]);
    const { master, marathon } = JSON.parse(peers.firstLine);
    const config = { masters: [master], listener: "127.0.0.1", externalOn: false, IPSources: ["netinfo"] };
    await engine.machine.write("/etc/mesos-dns/config.json", JSON.stringify(config));
    const commands = findCommand("docs/mesos/load-balancers.md", "docker")
      .replace("x64", process.arch)
      .replace("http://marathon.mesos:8080", marathon);
    await engine.machine.script(`cd ${directory}; VERSION=${manifest.version}\n${commands}`);
  });
  afterEach("read the logs", async () => {
    for (const name of CONTAINERS) logs[name] = await engine.machine.script(`docker logs ${name} 2>&1`);
  });
  printsLogsOfFailures(() => logs);
  after(async () => {
    await engine?.stop();
    rmSync(directory, { recursive: true, force: true });
  });

  it("replaces marathon-lb, with HAProxy's workers as an unprivileged user", async () => {
    expect(await get("--header", "Host: shop.example", "http://127.0.0.1/")).to.equal("shop");
    expect(await get("--insecure", "--resolve", "shop.example:443:127.0.0.1", "https://shop.example")).to.equal("shop");
    expect(await get("http://127.0.0.1:10000/")).to.equal("shop");
    await get("http://127.0.0.1:9090/_haproxy_health_check");
    expect(await get("http://127.0.0.1:9090/_haproxy_getconfig")).to.include("shop");
    expect(await engine.docker("top", "marathon-lb", "-o", "pid,uid,comm")).to.match(/\s99\s+haproxy/);
  });

  it("reloads HAProxy on a signal", async () => {
    const pids = await get("http://127.0.0.1:9090/_haproxy_getpids");
    await engine.docker("kill", "--signal", "USR1", "marathon-lb");
    await retry(async () => expect(await get("http://127.0.0.1:9090/_haproxy_getpids")).to.not.equal(pids));
    expect(await get("http://127.0.0.1:10000/")).to.equal("shop");
  });

  it("replaces Mesos-DNS", async () => {
    const dig = [...loopbackDig(53, REPLY_SECONDS), "+short", "shop.marathon.mesos"];
    await retry(async () => expect(await engine.machine.must(dig)).to.equal("9.0.0.7\n"));
    expect(await get("http://127.0.0.1:8123/v1/hosts/shop.marathon.mesos")).to.include("9.0.0.7");
  });

  it("stops both with status 0, and serves again after a restart or a kill", async () => {
    await engine.docker("stop", "--time", `${TEST_LIMIT_MS / 1000}`, ...CONTAINERS);
    expect(await engine.docker("inspect", "--format", "{{.State.ExitCode}}", ...CONTAINERS)).to.equal("0\n0");
    for (const command of [["start"], ["restart", "--time", "0"]]) {
      await engine.docker(...command, ...CONTAINERS);
      expect(await get("http://127.0.0.1:10000/")).to.equal("shop");
      expect(await get("http://127.0.0.1:8123/v1/hosts/shop.marathon.mesos")).to.include("9.0.0.7");
    }
  });

  it("is a valid OCI archive for Podman", async () => {
    const podman = "podman --storage-driver vfs --root /run/podman-data --events-backend none";
    const file = join(directory, `dcos-net-${manifest.version}-image-${process.arch}.tar`);
    const id = await engine.machine.script(`${podman} pull --quiet oci-archive:${file}`);
    expect(`sha256:${id.trim()}`).to.equal(await engine.docker("inspect", "--format", "{{.Id}}", IMAGE));
  });
});
