import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { configureZooKeeper } from "../support/cluster/zookeeper-server.ts";
import { ROOTFS_TAR, writeImage } from "../support/machine/image.ts";
import { startDocker, WORK_DIR } from "../support/manual/hosts.ts";
import { HANG_MS, PROBE_SECONDS, retry, until } from "../support/wait.ts";
import { quoteGuide, readAgentFlags, readCommands } from "./guide.ts";
import { GATEWAY, MESOS, MesosHost } from "./host.ts";
import { IMAGE } from "./task-info.ts";

/**
 * Five hosts that are set up as docs/mesos/tasks.md describes. Each of the three `masters` runs ZooKeeper and a Mesos
 * master, and `a` and `b` run Docker and a Mesos agent. `gateway` has no dcos-net. It has the bridge that connects the
 * hosts and their upstream DNS server, which knows no names.
 */
export class MesosCluster {
  readonly #directory = mkdtempSync(join(tmpdir(), "mesos-"));
  readonly gateway = new MesosHost("gateway", GATEWAY, this.#directory);
  /** The host that runs `init`. */
  readonly first = new MesosHost("master-1", "192.168.7.21", this.#directory);
  readonly masters = [
    this.first,
    new MesosHost("master-2", "192.168.7.22", this.#directory),
    new MesosHost("master-3", "192.168.7.23", this.#directory),
  ];
  readonly a = new MesosHost("node-a", "192.168.7.11", this.#directory);
  readonly b = new MesosHost("node-b", "192.168.7.12", this.#directory);
  readonly agents = [this.a, this.b];
  readonly hosts = [...this.masters, ...this.agents];
  readonly #zooKeeperUrl = `zk://${this.masters.map(({ address }) => `${address}:2181`).join(",")}/mesos`;

  async start(): Promise<void> {
    const { gateway, first } = this;
    await gateway.boot();
    // Without a fixed MAC address, a bridge changes its address when a port is replaced.
    await gateway.must(`
      ip link add eth0 address 02:00:00:00:07:01 up type bridge
      ip address add ${GATEWAY}/24 dev eth0
      dnsmasq --conf-file=/dev/null --user=root --no-resolv --local=/#/ --bind-interfaces --listen-address=${GATEWAY}`);
    await Promise.all(this.hosts.map((host) => this.#boot(host)));
    await this.startZooKeeper();
    await this.startMasters();
    // The guide starts from a running Mesos cluster.
    await Promise.all(this.agents.map((host) => this.#startAgentWith(host, ["--isolation=cgroups/pids"])));
    const [init] = quoteGuide(/^ *(dcos-net init .*) zk:/gm);
    const output = await first.must(`${init} ${this.#zooKeeperUrl}`);
    const joinCommand = /dcos-net join .*/.exec(output)?.[0];
    if (joinCommand === undefined) throw new Error(`init printed no join command: ${output}`);
    await Promise.all(this.hosts.filter((host) => host !== first).map((host) => host.must(joinCommand)));
    await Promise.all(this.agents.map((host) => this.#setUpAgent(host)));
  }

  async stop(): Promise<void> {
    for (const host of [...this.hosts, this.gateway]) await host.cutPower();
    rmSync(this.#directory, { recursive: true, force: true });
  }

  async startZooKeeper(): Promise<void> {
    const servers = this.masters.map(({ address }, index) => `server.${index + 1}=${address}:2888:3888`);
    const more = ["initLimit=40", "syncLimit=5", ...servers];
    for (const [index, host] of this.masters.entries()) {
      const directory = join(this.#directory, host.name, "zookeeper");
      mkdirSync(directory, { recursive: true });
      writeFileSync(join(directory, "myid"), String(index + 1));
      const settings = { address: host.address, port: 2181, tickMs: 1000, maxSessionMs: HANG_MS, more };
      await host.startDaemon("zookeeper", configureZooKeeper(directory, settings));
    }
  }

  /** A master exits when it loses its ZooKeeper session or the leadership, so its package's unit restarts it too. */
  startMaster(host: MesosHost, flags: readonly string[] = []): Promise<void> {
    return host.startDaemon("mesos-master", [
      `bash -c 'while true; do "$@"; sleep 1; done' restart`,
      `mesos-master --ip=${host.address} --no-hostname_lookup --work_dir=/var/lib/mesos`,
      `--zk=${this.#zooKeeperUrl} --quorum=2 --allocation_interval=200ms --max_agent_ping_timeouts=2`,
      ...flags,
    ]);
  }

  async startMasters(flags: readonly string[] = []): Promise<void> {
    for (const host of this.masters) await this.startMaster(host, flags);
  }

  async stopOnMasters(daemon: "zookeeper" | "mesos-master"): Promise<void> {
    await Promise.all(this.masters.map((host) => host.stopDaemon(daemon)));
  }

  async restartMasters(flags: readonly string[] = []): Promise<void> {
    await this.stopOnMasters("mesos-master");
    await this.startMasters(flags);
  }

  /** Returns the master that considers itself the leader. Throws if the gateway reaches none. */
  findLeader(): Promise<MesosHost> {
    const check = async (host: MesosHost): Promise<MesosHost> => {
      const curl = ["curl", "--silent", "--include", "--max-time", `${PROBE_SECONDS}`, `${host.masterUrl}/redirect`];
      if ((await this.gateway.machine.run(curl)).stdout.includes(`//${host.address}:`)) return host;
      throw new Error(`${host.name} is not the leader`);
    };
    return Promise.any(this.masters.map(check));
  }

  /** Waits until a master other than `previous` leads. */
  waitForLeader(previous?: MesosHost): Promise<MesosHost> {
    return retry(async () => {
      const leader = await this.findLeader();
      if (leader === previous) throw new Error(`${leader.name} is still the leader`);
      return leader;
    });
  }

  /** Sends a call to the leader's operator API. */
  async operate(type: string, body: object): Promise<void> {
    const call = JSON.stringify({ type, [type.toLowerCase()]: body });
    const { masterUrl } = await this.waitForLeader();
    await this.gateway.must(`curl -sS --fail-with-body --json '${call}' ${masterUrl}/api/v1`);
  }

  /** Starts a Mesos agent with the guide's flags, and waits until it has recovered and registered. */
  startAgent(host: MesosHost, flags: readonly string[] = []): Promise<void> {
    const fromGuide = readAgentFlags()
      .filter((flag) => !flags.some((other) => other.startsWith(flag.replace(/=.*/, "="))))
      .map((flag) => flag.replace("--isolation=", "--isolation=cgroups/pids,"));
    return this.#startAgentWith(host, [...fromGuide, ...flags]);
  }

  async restartAgent(host: MesosHost, flags: readonly string[] = []): Promise<void> {
    await host.stopDaemon("mesos-agent");
    await this.startAgent(host, flags);
  }

  /** Starts or ends a partition. The host keeps its carrier. */
  async setConnected(host: MesosHost, isConnected: boolean): Promise<void> {
    await this.gateway.must(`ip link set ${host.name} ${isConnected ? "master eth0" : "nomaster"}`);
  }

  /** Reboots the host of a Mesos agent without notice to its tasks or its peers. */
  async reboot(host: MesosHost): Promise<void> {
    await this.#cutPower(host);
    await this.#boot(host, "systemctl start dcos-net-agent");
    await this.startAgent(host);
  }

  /** Cuts the power of all hosts. dcos-net then starts before Mesos. */
  async rebootAll(): Promise<void> {
    for (const host of this.hosts) await this.#cutPower(host);
    await Promise.all(this.hosts.map((host) => this.#boot(host, "systemctl start dcos-net-agent")));
    await this.startZooKeeper();
    await this.startMasters();
    await Promise.all(this.agents.map((host) => this.startAgent(host)));
  }

  /** With cgroup v1, the Linux launcher of Mesos 1.12 aborts unless `flags` enables a cgroup isolator. */
  async #startAgentWith(host: MesosHost, flags: readonly string[]): Promise<void> {
    // The agent's HTTP API may require credentials, so read its log.
    const countRegistrations = (): number => host.readLog("mesos-agent").split(/registered with master/i).length;
    const earlier = countRegistrations();
    await host.startDaemon("mesos-agent", [
      `mesos-agent --master=${this.#zooKeeperUrl} --ip=${host.address} --no-hostname_lookup --work_dir=/var/lib/mesos`,
      `--containerizers=mesos,docker --launcher=linux --launcher_dir=${MESOS.path}/libexec/mesos`,
      `--no-systemd_enable_support --cgroups_root=${host.machine.cgroup}/mesos`,
      "--resources='cpus:64;mem:65536;disk:1024'",
      `--executor_registration_timeout=${HANG_MS}ms --executor_reregistration_timeout=15secs`,
      ...flags,
    ]);
    await until(() => countRegistrations() > earlier, `the registration of ${host.name}`);
  }

  async #cutPower(host: MesosHost): Promise<void> {
    await this.gateway.must(`ip link delete ${host.name}`);
    await host.cutPower();
  }

  async #boot(host: MesosHost, beforeDocker = ""): Promise<void> {
    await host.boot();
    const [near, far] = [this.gateway.machine.pid, host.machine.pid];
    await Bun.$`ip link add ${host.name} netns ${near} type veth peer name eth0 netns ${far}`;
    await this.gateway.must(`ip link set ${host.name} master eth0 up`);
    await host.must(`
      ip address add ${host.address}/24 dev eth0; ip link set eth0 up; ip route add default via ${GATEWAY}
      ${beforeDocker}`);
    if (this.agents.includes(host)) await startDocker(host.machine);
  }

  async #setUpAgent(host: MesosHost): Promise<void> {
    await writeImage(host.machine);
    await host.must(`docker import ${ROOTFS_TAR} ${IMAGE}; mkdir ${WORK_DIR}`);
    for (const command of readCommands()) await host.must(`cd ${WORK_DIR}\n${command}`);
    await this.restartAgent(host);
  }
}
