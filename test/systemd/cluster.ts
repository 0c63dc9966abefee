import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import type { NodeEntry } from "../../agent/http/nodes.ts";
import { waitForStatus } from "../hosts/agent.ts";
import { buildDeb } from "../hosts/deb.ts";
import { replaceDocker } from "../hosts/docker-engine.ts";
import type { ImageName } from "../hosts/image.ts";
import type { SystemdHost } from "../hosts/systemd-host.ts";
import { EXTERNAL_RECORD, SystemdLan } from "../hosts/systemd-lan.ts";
import { printsLogsOfFailures } from "../support/failure-logs.ts";
import type { DockerEngine } from "../support/machine/docker-engines.ts";
import { imageScript } from "../support/machine/image.ts";
import { PROBE_SECONDS, retry } from "../support/wait.ts";

export const AGENT_UNIT = "dcos-net-agent";
export const RUNNING = { ActiveState: "active", UnitFileState: "enabled" } as const;
export const STOPPED = { ActiveState: "inactive", UnitFileState: "disabled" } as const;
/** The host port that the podman container publishes. */
const HOST_PORT = 8080;

/** Two hosts. After `startContainers`, `master` runs "web" in Docker, and `worker` runs "news" in podman. */
export interface Pair {
  readonly lan: SystemdLan;
  readonly master: SystemdHost;
  readonly worker: SystemdHost;
  /** Path, on both hosts, of the package built from this tree. */
  readonly deb: string;
  /** Boots another host, which also gets the package. */
  addHost(): Promise<SystemdHost>;
}

/**
 * Boots two hosts for the current suite, prints their journals if a test fails, and removes them afterwards. `engine`
 * replaces the Docker of their image.
 */
export function usePair(images: readonly ImageName[] = [], engine?: DockerEngine): () => Pair {
  let lan: SystemdLan | undefined;
  let pair: Pair;
  let directory: string | undefined;
  let journals: Record<string, string> = {};

  before("boot two hosts", async () => {
    lan = await SystemdLan.start(images);
    const boot = lan.addHost.bind(lan, engine && replaceDocker(lan, engine));
    // A new cluster requires encryption, and the hosts share a kernel that may lack WireGuard.
    const bootHost = async (): Promise<SystemdHost> => {
      const host = await boot();
      await host.must(`install ${await host.upload(Bun.which("wireguard-go") ?? "wireguard-go")} /usr/bin`);
      return host;
    };
    const [master, worker] = await Promise.all([bootHost(), bootHost()]);
    for (const { name, bootMs } of lan.hosts) console.log(`      ${name} booted in ${(bootMs / 1000).toFixed(1)} s`);
    directory = mkdtempSync(join(tmpdir(), "deb-"));
    const file = await buildDeb(directory);
    const [deb] = await Promise.all([master.upload(file), worker.upload(file)]);
    const addHost = async (): Promise<SystemdHost> => {
      const host = await bootHost();
      await host.upload(file);
      return host;
    };
    pair = { lan, master, worker, deb, addHost };
  });
  afterEach("read the journals", async function () {
    if (this.currentTest?.state === "failed") journals = (await lan?.journals()) ?? {};
  });
  printsLogsOfFailures(() => journals);
  after("remove the hosts", async () => {
    if (directory !== undefined) rmSync(directory, { recursive: true });
    await lan?.stop();
  });
  return () => pair;
}

export async function formCluster({ master, lan }: Pair): Promise<void> {
  const { invitation } = await master.json<{ invitation: { token: string } }>("dcos-net init --json");
  for (const host of lan.hosts.filter((each) => each !== master)) {
    await host.must(`dcos-net join ${master.address} --token ${invitation.token}`);
  }
}

/** Starts two containers that serve their own name over HTTP and restart at boot. */
export async function startContainers({ master, worker }: Pair): Promise<void> {
  const start = (runtime: string, name: string, options: string): string => `
    ${imageScript("/root/busybox", "/root/busybox.tar")}
    ${runtime} import /root/busybox.tar localhost/busybox
    ${runtime} run --detach --name ${name} --restart always --stop-signal KILL --network dcos --dns 198.51.100.1 \
      ${options} localhost/busybox /bin/sh -c 'echo ${name} >/tmp/index.html; exec httpd -f -h /tmp'`;

  await master.retry("docker network inspect dcos");
  await master.must(start("docker", "web", "--label dcos.framework=shop --label VIP_0=/web:80 --expose 80"));

  // podman 4 containers get their names from a task file, so the address must be the same after a reboot.
  await worker.retry("podman network exists dcos");
  const bridge = await worker.retry("ip -4 -brief address show m-dcos | grep -oP '\\d+\\.\\d+\\.\\d+\\.'");
  const address = `${bridge}10`;
  await worker.must(start("podman", "news", `--ip ${address} --publish ${HOST_PORT}:80`));
  const tasks = [{ name: "news", addresses: [address], ports: [{ container: 80, vips: ["/news:80"] }] }];
  await worker.write("/etc/dcos-net/tasks/news.json", JSON.stringify({ framework: "shop", tasks }));
}

/** Waits until each container reaches the other by its task name and its virtual IP, and the host port works. */
export async function expectTraffic({ master, worker }: Pair): Promise<void> {
  for (const zone of ["containerip.dcos", "l4lb"]) {
    const get = (name: string) =>
      `busybox timeout ${PROBE_SECONDS} busybox wget -qO- http://${name}.shop.${zone}.thisdcos.directory`;
    expect(await master.retry(`docker exec web /bin/sh -c '${get("news")}'`)).to.equal("news");
    expect(await worker.retry(`podman exec news /bin/sh -c '${get("web")}'`)).to.equal("web");
  }
  expect(await master.retry(`curl -fsS --max-time ${PROBE_SECONDS} http://${worker.address}:${HOST_PORT}`)).to.equal(
    "news",
  );
}

/** Checks that a new container on the default network resolves cluster and external names without `--dns`. */
export async function expectContainerDns(host: SystemdHost, runtime: "docker" | "podman"): Promise<void> {
  const lookups = ["ready.spartan", EXTERNAL_RECORD.name].map((name) => `busybox nslookup -type=a ${name}`);
  const output = await host.retry(`${runtime} run --rm localhost/busybox /bin/sh -c '${lookups.join(" && ")}'`);
  expect(output).to.include("Address: 127.0.0.1").and.include(`Address: ${EXTERNAL_RECORD.address}`);
}

/** Waits until all hosts are healthy, then compares their reports with systemd and with the real addresses. */
export async function expectHealthy({ lan: { hosts } }: Pair): Promise<void> {
  for (const host of hosts) {
    const { code, agent } = await waitForStatus(
      host,
      (status) => status.healthy && status.agent?.cluster?.alive === hosts.length,
    );
    expect(code).to.equal(0);
    expect(agent?.process.pid).to.equal(await readAgentPid(host));
    // The agent notifies systemd after it has written a ready status.
    await retry(async () => expect(await readUnitState(host, AGENT_UNIT)).to.deep.equal(RUNNING));
    const addresses = (await listNodes(host)).flatMap((node) => node.addresses);
    expect(addresses).to.have.members(hosts.map(({ address }) => address));
  }
}

export function listNodes(host: SystemdHost): Promise<NodeEntry[]> {
  return host.json("dcos-net node ls --json");
}

export function readAgentPid(host: SystemdHost): Promise<number> {
  return host.json(`systemctl show --value --property=MainPID ${AGENT_UNIT}`);
}

export async function readUnitState(host: SystemdHost, unit: string): Promise<Record<string, string>> {
  const properties = await host.must(`systemctl show --property=ActiveState,UnitFileState ${unit}`);
  return Object.fromEntries(properties.split("\n").map((line) => line.split("=")));
}
