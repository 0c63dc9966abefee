import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { EXECUTABLE } from "../lab/lab.ts";
import type { DockerEngine } from "../machine/docker-engines.ts";
import { nameServer, ROOTFS_TAR, writeImage } from "../machine/image.ts";
import { INTERNET, Machine, NODE, type Running } from "../machine/machine.ts";
import { REPLY_SECONDS, until } from "../wait.ts";

const ENGINE_SOCKET = "/run/docker.sock";
export const PLUGIN_SOCKET = "/run/docker/plugins/dcos.sock";
const NODES_FILE = "/etc/dcos-net/nodes.json";
const CNI_PLUGIN = fileURLToPath(new URL("../../../dist/cni/dcos", import.meta.url));

export const IMAGE = "busybox:test";
/** Waits until port 80 in the container is listening (state 0A in proc(5)). */
const LISTENS = 'until busybox grep -q ":0050 .* 0A " /proc/net/tcp /proc/net/tcp6; do sleep 0.02; done';

/**
 * Exposes the machine's links in /sys instead of the real host's. Docker 28 and later read /sys to check whether the
 * bridge is forwarding.
 */
export const OWN_LINKS = `
  mkdir /run/sys
  mount -t sysfs sysfs /run/sys
  for directory in class/net devices/virtual/net; do mount --bind /run/sys/$directory /sys/$directory; done
`;

/** A two-node cluster with a dual-stack overlay and a closed overlay. */
export const CLUSTER = {
  overlays: [
    { name: "dcos", subnet: "9.0.0.0/8", prefix: 24, subnet6: "fd01:b::/64", prefix6: 80 },
    { name: "closed", subnet: "10.64.0.0/16", prefix: 24, isolated: true },
  ],
  nodes: [
    { name: "n1", address: NODE.v4 },
    { name: "n2", address: INTERNET.v4 },
  ],
};

export interface DockerNodeOptions {
  readonly liveRestore?: boolean;
  /** If omitted, no engine runs and the test calls the plugin directly. */
  readonly engine?: DockerEngine;
  /** Hides the engine from the agent, so that only the test creates networks. */
  readonly hidden?: boolean;
}

/**
 * A disposable machine that runs node `n1` with Docker and the agent as its plugin. Node `n2` runs an agent without
 * Docker in a namespace behind the uplink.
 */
export class DockerNode {
  readonly machine: Machine;
  readonly #plugins: string;
  readonly #options: DockerNodeOptions;
  #engine: Running | undefined;
  #agent: Running | undefined;

  private constructor(machine: Machine, plugins: string, options: DockerNodeOptions) {
    this.machine = machine;
    this.#plugins = plugins;
    this.#options = options;
  }

  /** Starts the agents and the engine, and imports {@link IMAGE}. */
  static async start(options: DockerNodeOptions = {}): Promise<DockerNode> {
    const plugins = mkdtempSync(join(tmpdir(), "docker-node-"));
    const machine = await Machine.start(plugins, options.engine?.directories);
    const node = new DockerNode(machine, plugins, options);
    try {
      await machine.write(NODES_FILE, JSON.stringify(CLUSTER));
      await machine.start(agentCommand("n2", "off", "ip netns exec internet"));
      if (options.engine !== undefined) {
        await machine.script(OWN_LINKS);
        await writeImage(machine);
        await node.startEngine();
        await node.docker("import", ROOTFS_TAR, IMAGE);
      }
      await node.startAgent();
      return node;
    } catch (error) {
      await node.stop();
      throw error;
    }
  }

  /** Replaces the cluster definition of both agents. See {@link CLUSTER} for the format. */
  async changeCluster(cluster: object): Promise<void> {
    await this.machine.write(NODES_FILE, JSON.stringify(cluster));
  }

  async startEngine(): Promise<void> {
    const { liveRestore = false } = this.#options;
    const options = [
      `--host=unix://${ENGINE_SOCKET} --pidfile=/run/docker.pid --data-root=/run/docker-data`,
      `--exec-root=/run/docker-exec --storage-driver=vfs --bip=172.31.7.1/24 --live-restore=${liveRestore}`,
      `--exec-opt native.cgroupdriver=cgroupfs --cgroup-parent=${this.machine.cgroup}`,
    ].join(" ");
    const command = `echo $$; exec dockerd ${options} >>/run/dockerd.log 2>&1`;
    this.#engine = await this.machine.start(["sh", "-c", command]);
    await this.until("the Docker engine answers", async () => {
      return (await this.machine.run(this.#argv(["version"]))).code === 0;
    });
  }

  /** Stops the engine gracefully and waits for it to exit. */
  async stopEngine(): Promise<void> {
    await this.#end(this.#engine, "TERM");
    this.#engine = undefined;
  }

  async killEngine(): Promise<void> {
    await this.#end(this.#engine, "KILL");
    this.#engine = undefined;
  }

  /** `prefix` is a command that runs the agent, such as `env NAME=VALUE`. */
  async startAgent(prefix = ""): Promise<void> {
    this.#agent = await this.machine.start(agentCommand("n1", "on", prefix, this.#options.hidden));
    await this.until("the plugin answers", async () => (await this.call("Plugin.Activate")).includes("IpamDriver"));
    await this.until("the overlay stands", async () => {
      return (await this.machine.run(["ip", "link", "show", "m-closed"])).code === 0;
    });
  }

  async startAgentWithoutDriver(): Promise<void> {
    this.#agent = await this.machine.start(agentCommand("n1", "off", ""));
  }

  async stopAgent(): Promise<void> {
    await this.#end(this.#agent, "TERM");
    this.#agent = undefined;
  }

  async killAgent(): Promise<void> {
    await this.#end(this.#agent, "KILL");
    this.#agent = undefined;
  }

  /** Calls a plugin method as Docker does and returns the response body, regardless of the status. */
  async call(method: string, body: object | string = ""): Promise<string> {
    const data = typeof body === "string" ? body : JSON.stringify(body);
    const url = `http://plugin/${method}`;
    const options = [
      "--silent",
      "--max-time",
      String(REPLY_SECONDS),
      "--unix-socket",
      PLUGIN_SOCKET,
      "--data-binary",
      "@-",
    ];
    return (await this.machine.run(["curl", ...options, url], { stdin: data })).stdout;
  }

  /** Returns true if the plugin responds to Docker's handshake, sent from outside the machine. */
  async answers(): Promise<boolean> {
    const unix = this.machine.path(PLUGIN_SOCKET);
    const response = await fetch("http://plugin/Plugin.Activate", { method: "POST", unix }).catch(() => undefined);
    return response?.status === 200;
  }

  /** Runs the Docker CLI and returns its output. Throws on failure. */
  async docker(...argv: readonly string[]): Promise<string> {
    return (await this.machine.must(this.#argv(argv))).trim();
  }

  async networks(): Promise<string[]> {
    return lines(await this.docker("network", "ls", "--format", "{{.Name}}"));
  }

  /** Runs a Docker command that must fail and returns its error message. */
  async refusal(...argv: readonly string[]): Promise<string> {
    const { code, stderr } = await this.machine.run(this.#argv(argv));
    if (code === 0) throw new Error(`docker ${argv.join(" ")} was not refused`);
    return stderr;
  }

  /**
   * Starts a container that serves its name over HTTP on port 80, and waits until it listens. `options` are passed to
   * `docker run`.
   */
  async run(name: string, ...options: readonly string[]): Promise<void> {
    const command = [...options, IMAGE, ...nameServer(name)];
    await this.docker("run", "--detach", "--init=false", "--name", name, ...command);
    await this.docker("exec", name, "sh", "-c", LISTENS);
  }

  /** Returns a container's IPv4 address on a network, or its IPv6 address if `v6` is set. */
  address(name: string, network = "dcos", v6 = false): Promise<string> {
    const key = v6 ? "GlobalIPv6Address" : "IPAddress";
    return this.docker("inspect", "--format", `{{(index .NetworkSettings.Networks "${network}").${key}}}`, name);
  }

  /** Sends an HTTP request from container `from` and returns the response body. */
  fetch(from: string, address: string): Promise<string> {
    const host = address.includes(":") ? `[${address}]` : address;
    const script = `printf 'GET / HTTP/1.0\\r\\n\\r\\n' | nc -w ${REPLY_SECONDS} ${host.replace(/[[\]]/g, "")} 80 | tail -n 1`;
    return this.docker("exec", from, "sh", "-c", script);
  }

  /** Attaches a namespace on node 1 or 2 to the overlay through CNI and returns its IPv4 address. */
  async cni(number: 1 | 2, name: string, overlay = "dcos"): Promise<string> {
    const env = `CNI_COMMAND=ADD CNI_CONTAINERID=${name} CNI_NETNS=/run/netns/${name} CNI_IFNAME=eth0 CNI_PATH=/opt/cni`;
    const prefix = number === 1 ? "" : "ip netns exec internet";
    const result = await this.machine.script(`
      ip netns add ${name}
      ${prefix} env ${env} ${CNI_PLUGIN} < /run/cni-n${number}/${overlay}.conf
    `);
    const { ip4 } = JSON.parse(result) as { ip4: { ip: string } };
    return ip4.ip.replace(/\/.*$/, "");
  }

  /** Returns true if a ping from a Docker container or a namespace gets a reply within `seconds`. */
  async pings(from: string, target: string, seconds = REPLY_SECONDS): Promise<boolean> {
    const ping = target.includes(":") ? "ping6" : "ping";
    const argv = from.startsWith("netns-")
      ? ["ip", "netns", "exec", from, "ping", "-c", "1", "-W", String(seconds), target]
      : this.#argv(["exec", from, ping, "-c", "1", "-W", String(seconds), target]);
    return (await this.machine.run(argv)).code === 0;
  }

  /** Lists the node's per-container resources: links, leases, endpoint records and nftables elements. */
  async leftovers(): Promise<string[]> {
    return lines(
      await this.machine.script(`
        ip -o link show type veth | grep -oE 'v(eth|con)[0-9a-f]{11}' | sort -u || true
        find /var/lib/leases-n1/*.docker* -name '9.*' -o -name '10.*' -o -name 'fd*' || true
        ls /var/lib/dcos-net/docker | grep endpoint || true
        nft list ruleset | grep -oE 'comment "[^"]*docker[^"]*"' || true
      `),
    );
  }

  /** Removes all containers. */
  async clear(): Promise<void> {
    const ids = lines(await this.docker("ps", "--all", "--quiet"));
    if (ids.length > 0) await this.docker("rm", "--force", ...ids);
  }

  /** Waits until `action` returns true. An exception counts as false. */
  async until(what: string, action: () => Promise<boolean>): Promise<void> {
    await until(
      () => action().catch(() => false),
      async () => `${what}\n${await this.logs()}`,
    );
  }

  /** Returns the last lines of the engine and agent logs. */
  async logs(): Promise<string> {
    const { stdout } = await this.machine.run(["tail", "-n", "15", "/run/dockerd.log", "/run/agent-n1.log"]);
    return stdout;
  }

  async stop(): Promise<void> {
    await this.machine.stop();
    rmSync(this.#plugins, { recursive: true, force: true });
  }

  async #end(running: Running | undefined, signal: string): Promise<void> {
    if (running === undefined) return;
    const pid = running.firstLine;
    await this.machine.run(["kill", `-${signal}`, pid]);
    await this.until(`process ${pid} ends`, async () => (await this.machine.run(["kill", "-0", pid])).code !== 0);
  }

  #argv(argv: readonly string[]): string[] {
    return ["docker", "--host", `unix://${ENGINE_SOCKET}`, ...argv];
  }
}

/** Returns a command that prints its PID and then runs a node's agent with separate directories. */
function agentCommand(node: string, docker: "on" | "off", prefix: string, hidden = false): string[] {
  const settings = {
    DCOS_NET_NODE: node,
    DCOS_NET_NODES_FILE: NODES_FILE,
    DCOS_NET_RUN_DIR: `/run/dcos-net/${node}`,
    DCOS_NET_CNI_DIR: `/run/cni-${node}`,
    DCOS_NET_DATA_DIR: `/var/lib/leases-${node}`,
    DCOS_NET_DOCKER: docker,
    DCOS_NET_DNS: "off",
    DCOS_NET_DOCKER_SOCKET: hidden ? "/run/nowhere.sock" : ENGINE_SOCKET,
  };
  const env = Object.entries(settings).map(([key, value]) => `${key}=${value}`);
  const command = `echo $$; exec ${prefix} env ${env.join(" ")} ${EXECUTABLE} agent >>/run/agent-${node}.log 2>&1`;
  return ["sh", "-c", command];
}

/** Splits text into non-empty lines. */
export function lines(text: string): string[] {
  return text.split("\n").filter((line) => line !== "");
}
