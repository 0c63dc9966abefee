import type { Kernel } from "../../../kernel/kernel.ts";
import { openLinux } from "../../../kernel/linux.ts";
import { type Family, formatIp } from "../../../lib/address.ts";
import { type BareHost, startBareHost } from "../machine/bare-hosts.ts";
import type { DockerEngine } from "../machine/docker-engines.ts";
import { installFirewalls } from "../machine/firewalls.ts";
import { busyboxScript, startDocker } from "../manual/hosts.ts";
import { retry } from "../wait.ts";

export type Addresses = Readonly<Partial<Record<Family, string>>>;

/** A network namespace that sends or receives connections. */
export interface Place {
  readonly kernel: Kernel;
  readonly addresses: Addresses;
}

/** The host's three networks. The machine on each has the host as its default gateway. */
export const NETWORKS = {
  internet: {
    link: "eth1",
    host: { 4: "203.0.113.2", 6: "2001:db8:1::2" },
    peer: { 4: "203.0.113.1", 6: "2001:db8:1::1" },
  },
  lan: {
    link: "eth0",
    host: { 4: "192.168.7.11", 6: "2001:db8:7::11" },
    peer: { 4: "192.168.7.1", 6: "2001:db8:7::1" },
  },
  private: {
    link: "eth2",
    host: { 4: "172.16.9.1", 6: "2001:db8:9::1" },
    peer: { 4: "172.16.9.2", 6: "2001:db8:9::2" },
  },
} as const;

/** The port on which every container and every other machine listens. */
export const PORT = 80;
/** The ports of the host's own services. Each firewall opens only the first. */
export const HOST_PORTS = { open: 22, private: 6379 } as const;
export const SECOND_NODE = "192.168.7.12";

const NFTABLES = `table inet site {
  chain incoming {
    type filter hook input priority filter; policy drop;
    ct state established,related accept
    iifname "lo" accept
    meta l4proto { icmp, ipv6-icmp } accept
    tcp dport ${HOST_PORTS.open} accept
  }
}`;

/** Enables each firewall as a typical server has it. */
export const FIREWALLS = {
  "no firewall": async () => {},
  ufw: async (host) => {
    await installFirewalls(host.machine);
    await host.must(`ufw allow ${HOST_PORTS.open}/tcp; ufw --force enable`);
  },
  firewalld: async (host) => {
    await installFirewalls(host.machine);
    await host.must("setsid -f /usr/bin/python3 /usr/sbin/firewalld --nofork --nopid &>/run/firewalld.log </dev/null");
    await retry(() => host.must("firewall-cmd --state"));
  },
  "plain nftables": (host) => host.must("nft -f -", { stdin: NFTABLES }),
} as const satisfies Record<string, (host: BareHost) => Promise<unknown>>;

interface InitOptions {
  readonly isPlaintext?: boolean | undefined;
  readonly options?: string;
}

/** A host between the Internet, a LAN and a private network, with sockets in all of them for the test's process. */
export class Site {
  readonly host: BareHost;
  /** By the names in {@link NETWORKS}, `host`, and the names of the containers. */
  readonly places = new Map<string, Place>();
  readonly #linux = openLinux();
  readonly #undo = new Map<string, (() => unknown)[]>();
  #second: BareHost | undefined;

  private constructor(host: BareHost) {
    this.host = host;
  }

  static async start(engine?: DockerEngine): Promise<Site> {
    const site = new Site(await startBareHost("node-a", NETWORKS.lan.host[4], engine?.directories));
    try {
      await site.#connect();
      return site;
    } catch (error) {
      await site.stop();
      throw error;
    }
  }

  async #connect(): Promise<void> {
    const scripts = Object.entries(NETWORKS).map(
      ([name, { link, host, peer }]) => `
        ip netns add ${name}; ip netns exec ${name} sysctl -qw net.ipv6.conf.default.accept_dad=0
        ip link add ${link} up type veth peer name port netns ${name}
        ip address add ${host[4]}/24 dev ${link}; ip address add ${host[6]}/64 dev ${link}
        printf '%s\\n' 'link set lo up' 'link add eth0 up type bridge' 'link set port up master eth0' \\
          'address add ${peer[4]}/24 dev eth0' 'address add ${peer[6]}/64 dev eth0' \\
          'route add default via ${host[4]}' 'route add ::/0 via ${host[6]}' | ip -n ${name} -batch -`,
    );
    const { peer } = NETWORKS.internet;
    await this.host.machine.script(`sysctl -qw net.ipv6.conf.default.accept_dad=0; ${scripts.join("\n")}
      ip route add default via ${peer[4]}; ip route add ::/0 via ${peer[6]}; rm -rf /etc/docker`);
    this.#enter("host", this.host, "/proc/1/ns/net", Object.values(HOST_PORTS));
    for (const name of Object.keys(NETWORKS)) this.#enter(name, this.host, `/run/netns/${name}`);
  }

  async startDocker(options?: object): Promise<void> {
    const { machine } = this.host;
    if (options !== undefined) await machine.write("/etc/docker/daemon.json", JSON.stringify(options));
    await Promise.all([startDocker(machine), machine.script(busyboxScript("/run/rootfs", "/run/rootfs.tar"))]);
    await machine.must(["docker", "import", "/run/rootfs.tar", "busybox"]);
  }

  /** Returns the output, which has the join token. */
  init({ isPlaintext = false, options = "" }: InitOptions = {}): Promise<string> {
    return this.host.must(
      `dcos-net init ${options}${isPlaintext ? " --no-encrypt" : ""} --advertise-addr ${NETWORKS.lan.host[4]}`,
    );
  }

  /** Adds a node without a firewall to the LAN. `printed` is the output of `init`. */
  async joinSecondNode(printed: string): Promise<BareHost> {
    const second = await startBareHost("node-b", SECOND_NODE);
    this.#second = second;
    const lan = this.host.machine.path("/run/netns/lan");
    await Bun.$`nsenter --net=${lan} ip link add second master eth0 up type veth peer name eth0 netns ${second.init}`;
    await second.must(`set -e; ip address add ${SECOND_NODE}/24 dev eth0; ip link set eth0 up
      dcos-net join ${NETWORKS.lan.host[4]} --token ${/dcosnet-[0-9a-f]+/.exec(printed)?.[0]}`);
    return second;
  }

  /** Starts a Docker container. */
  async run(name: string, options: string): Promise<void> {
    await this.adopt(name, await this.host.must(`docker run --detach ${options} busybox sleep 1000`));
  }

  /** Makes a running Docker container a place. */
  async adopt(name: string, id: string): Promise<void> {
    const pid = await this.host.must(`docker inspect --format '{{.State.Pid}}' ${id.trim()}`);
    this.#enter(name, this.host, `/proc/${pid.trim()}/ns/net`);
  }

  /** Attaches a namespace to an overlay, as a CNI runtime does. */
  async attach(name: string, network: string, { host = this.host, hostPort = 0 } = {}): Promise<void> {
    const path = `/etc/cni/net.d/${network}-net.conflist`;
    const { plugins, ...header } = JSON.parse(await retry(() => host.must(`cat ${path}`)));
    const portMappings = hostPort === 0 ? [] : [{ hostPort, containerPort: PORT, protocol: "tcp" }];
    await this.callPlugin(name, "/opt/cni/bin", { ...header, ...plugins[0], runtimeConfig: { portMappings } }, host);
  }

  /** Attaches a new namespace with one plugin from `directory`. */
  async callPlugin(name: string, directory: string, config: { type: string }, host = this.host): Promise<void> {
    const target = `CNI_CONTAINERID=${name} CNI_NETNS=/run/netns/${name} CNI_IFNAME=eth0 CNI_PATH=${directory}`;
    const command = `ip netns add ${name} && CNI_COMMAND=ADD ${target} ${directory}/${config.type}`;
    await host.must(command, { stdin: JSON.stringify(config) });
    this.#enter(name, host, `/run/netns/${name}`);
  }

  /** Serves a Mesos master's state on the host, at the returned address. */
  serveMesosMaster(describeState: (leader: string) => unknown): string {
    const [hostname, port] = [NETWORKS.lan.host[4], 5050];
    const fetch = () => Response.json(describeState(`${hostname}:${port}`));
    const server = this.places.get("host")?.kernel.enter(() => Bun.serve({ hostname, port, fetch }));
    this.#undo.get("host")?.push(() => server?.stop(true));
    return `${hostname}:${port}`;
  }

  /** Closes a place's sockets, which would keep its namespace alive. */
  leave(name: string): void {
    for (const undo of this.#undo.get(name)?.toReversed() ?? []) undo();
    this.#undo.delete(name);
    this.places.delete(name);
  }

  /** Returns true if the handshake completes. Only the kernel measures time, so a busy machine changes no result. */
  async connects(from: string, hostname: string, port: number): Promise<boolean> {
    const kernel = this.places.get(from)?.kernel;
    if (kernel === undefined) throw new Error(`${from} does not exist`);
    try {
      (await kernel.enter(() => Bun.connect({ hostname, port, socket: { data() {}, error() {} } }))).terminate();
      return true;
    } catch {
      return false;
    }
  }

  async stop(): Promise<void> {
    for (const name of [...this.places.keys()]) this.leave(name);
    this.#linux.close();
    await Promise.all([this.host.machine.stop(), this.#second?.machine.stop()]);
  }

  #enter(name: string, host: BareHost, path: string, ports: readonly number[] = [PORT]): void {
    const netns = this.#linux.openNetns(host.machine.path(path));
    if (netns === undefined) throw new Error(`${name} has no network namespace`);
    const kernel = this.#linux.within(netns);
    // A connection without an answer fails after three seconds.
    for (const [key, value] of Object.entries({ tcp_syn_retries: "1", tcp_syn_linear_timeouts: "0" }))
      if (kernel.sysctl(`net/ipv4/${key}`) !== undefined) kernel.setSysctl(`net/ipv4/${key}`, value);
    const socket = { data() {}, error() {} };
    const listeners = ports.map((port) => kernel.enter(() => Bun.listen({ hostname: "::", port, socket })));
    const own = kernel.addresses().filter(({ dev, scope }) => dev === "eth0" && scope === "global");
    const addresses = Object.fromEntries(own.map(({ address: { ip } }) => [ip.family, formatIp(ip)]));
    this.places.set(name, { kernel, addresses });
    this.#undo.set(name, [
      () => netns.close(),
      () => kernel.close(),
      ...listeners.map((each) => () => each.stop(true)),
    ]);
  }
}
