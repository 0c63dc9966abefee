import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { configureZooKeeper } from "../support/cluster/zookeeper-server.ts";
import { ROOTFS_TAR, writeImage } from "../support/machine/image.ts";
import { startDocker, WORK_DIR } from "../support/manual/hosts.ts";
import { HANG_MS, REPLY_SECONDS, until } from "../support/wait.ts";
import { quoteGuide, readAgentFlags, readCommands } from "./guide.ts";
import { MESOS, MesosHost, NAME_SERVER } from "./host.ts";
import { IMAGE } from "./task-info.ts";

const MASTER_ADDRESS = "192.168.7.10";
const MASTER_PORTS = [5050, 5060, 5070];
export const ZOOKEEPER_URL = `zk://${MASTER_ADDRESS}:2181/mesos`;

/**
 * Three hosts that are set up as docs/mesos/tasks.md describes. `master` runs ZooKeeper and three Mesos
 * masters, and has the bridge that connects the hosts. `a` and `b` run Docker and a Mesos agent.
 */
export class MesosCluster {
  readonly #directory = mkdtempSync(join(tmpdir(), "mesos-"));
  readonly master = new MesosHost("master", MASTER_ADDRESS, this.#directory);
  readonly a = new MesosHost("node-a", "192.168.7.11", this.#directory);
  readonly b = new MesosHost("node-b", "192.168.7.12", this.#directory);
  readonly agents = [this.a, this.b];
  readonly hosts = [this.master, ...this.agents];

  async start(): Promise<void> {
    const { master } = this;
    await master.boot();
    // Without a fixed MAC address, a bridge changes its address when a port is replaced.
    await master.must(`
      ip link add eth0 address 02:00:00:00:07:10 up type bridge
      ip address add ${master.address}/24 dev eth0
      ip address add ${NAME_SERVER}/32 dev lo
      dnsmasq --conf-file=/dev/null --user=root --no-resolv --local=/#/ \
        --bind-interfaces --listen-address=${NAME_SERVER}`);
    await this.startZooKeeper();
    for (const port of MASTER_PORTS) await this.startMaster(port);
    await Promise.all(this.agents.map((host) => this.#boot(host)));
    const [init] = quoteGuide(/^ *(dcos-net init .*) zk:/gm);
    const output = await master.must(`${init} ${ZOOKEEPER_URL} --advertise-addr ${master.address}`);
    const joinCommand = /dcos-net join .*/.exec(output)?.[0];
    if (joinCommand === undefined) throw new Error(`init printed no join command: ${output}`);
    await Promise.all(this.agents.map((host) => this.#install(host, joinCommand)));
  }

  async stop(): Promise<void> {
    for (const host of this.hosts) await host.cutPower();
    rmSync(this.#directory, { recursive: true, force: true });
  }

  startZooKeeper(): Promise<void> {
    const settings = { address: MASTER_ADDRESS, port: 2181, tickMs: 1000, maxSessionMs: HANG_MS };
    return this.master.startDaemon("zookeeper", configureZooKeeper(this.#directory, settings));
  }

  startMaster(port: number, flags: readonly string[] = []): Promise<void> {
    return this.master.startDaemon(`mesos-master-${port}`, [
      `mesos-master --ip=${MASTER_ADDRESS} --port=${port} --no-hostname_lookup --work_dir=/var/lib/mesos/${port}`,
      `--zk=${ZOOKEEPER_URL} --quorum=2 --allocation_interval=200ms --max_agent_ping_timeouts=2`,
      ...flags,
    ]);
  }

  async restartMasters(flags: readonly string[]): Promise<void> {
    for (const port of MASTER_PORTS) await this.master.stopDaemon(`mesos-master-${port}`);
    for (const port of MASTER_PORTS) await this.startMaster(port, flags);
  }

  /** Returns the URL of the leading master. Throws if there is none. */
  async findLeader(): Promise<string> {
    for (const port of MASTER_PORTS) {
      const address = `${MASTER_ADDRESS}:${port}`;
      const curl = ["curl", "--silent", "--include", `--max-time`, `${REPLY_SECONDS}`, `http://${address}/redirect`];
      if ((await this.master.machine.run(curl)).stdout.includes(address)) return `http://${address}`;
    }
    throw new Error("the Mesos masters have no leader");
  }

  /** Sends a call to the leader's operator API. */
  async operate(type: string, body: object): Promise<void> {
    const call = JSON.stringify({ type, [type.toLowerCase()]: body });
    await this.master.must(`curl -sS --fail-with-body --json '${call}' ${await this.findLeader()}/api/v1`);
  }

  /** Starts a Mesos agent, and waits until it has recovered and registered. */
  async startAgent(host: MesosHost, flags: readonly string[] = []): Promise<void> {
    // The agent's HTTP API may require credentials, so read its log.
    const countRegistrations = (): number => host.readLog("mesos-agent").split(/registered with master/i).length;
    const earlier = countRegistrations();
    await host.startDaemon("mesos-agent", [
      `mesos-agent --master=${ZOOKEEPER_URL} --ip=${host.address} --no-hostname_lookup --work_dir=/var/lib/mesos`,
      `--containerizers=mesos,docker --launcher=linux --launcher_dir=${MESOS.path}/libexec/mesos`,
      `--no-systemd_enable_support --cgroups_root=${host.machine.cgroup}/mesos`,
      "--resources='cpus:64;mem:65536;disk:1024'",
      `--executor_registration_timeout=${HANG_MS}ms --executor_reregistration_timeout=15secs`,
      // With cgroup v1, the Linux launcher of Mesos 1.12 aborts unless a cgroup isolator is enabled.
      ...readAgentFlags()
        .filter((flag) => !flags.some((other) => other.startsWith(flag.replace(/=.*/, "="))))
        .map((flag) => flag.replace("--isolation=", "--isolation=cgroups/pids,")),
      ...flags,
    ]);
    await until(() => countRegistrations() > earlier, `the registration of ${host.name}`);
  }

  async restartAgent(host: MesosHost, flags: readonly string[] = []): Promise<void> {
    await host.stopDaemon("mesos-agent");
    await this.startAgent(host, flags);
  }

  /** Starts or ends a partition. The host keeps its carrier. */
  async setConnected(host: MesosHost, isConnected: boolean): Promise<void> {
    await this.master.must(`ip link set ${host.name} ${isConnected ? "master eth0" : "nomaster"}`);
  }

  /** Reboots a host without notice to its tasks or its peers. */
  async reboot(host: MesosHost): Promise<void> {
    await this.master.must(`ip link delete ${host.name}`);
    await host.cutPower();
    await this.#boot(host, "systemctl start dcos-net-agent");
    await this.startAgent(host);
  }

  async #boot(host: MesosHost, beforeDocker = ""): Promise<void> {
    await host.boot();
    const [near, far] = [this.master.machine.pid, host.machine.pid];
    await Bun.$`ip link add ${host.name} netns ${near} type veth peer name eth0 netns ${far}`;
    await this.master.must(`ip link set ${host.name} master eth0 up`);
    await host.must(`ip address add ${host.address}/24 dev eth0; ip link set eth0 up; ${beforeDocker}`);
    await startDocker(host.machine);
  }

  async #install(host: MesosHost, joinCommand: string): Promise<void> {
    await writeImage(host.machine);
    await host.must(`docker import ${ROOTFS_TAR} ${IMAGE}; mkdir ${WORK_DIR}; ${joinCommand}`);
    for (const command of readCommands()) await host.must(`cd ${WORK_DIR}\n${command}`);
    await this.startAgent(host);
  }
}
