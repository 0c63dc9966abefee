import { openLinux } from "../../../kernel/linux.ts";
import { conflistFileName } from "../../../overlay/cni-config.ts";
import { FakeAgent } from "../../fake-mesos/agent.ts";
import { containerStatus, taskOf } from "../../fake-mesos/json.ts";
import { changeSettings } from "../../hosts/agent.ts";
import type { SystemdHost } from "../../hosts/systemd-host.ts";
import { GATEWAY, type SystemdLan } from "../../hosts/systemd-lan.ts";
import { parseAsMesos } from "../cni/peer-mesos.ts";
import { PLUGIN_PATH } from "../machine/machine.ts";
import { asOperator, NOMAD_UNAVAILABLE, SERVER_URL, startNomad } from "../nomad/cluster.ts";
import { connectClient } from "../nomad/guide.ts";
import { type Allocation, describeJob, shortenId, submitJob, waitForAllocations } from "../nomad/jobs.ts";

// Each driver starts and stops a workload as its runtime does. A runtime joins the suite with an entry in DRIVERS.

export const OVERLAY = "dcos";
export const PORT = 80;
/** Every host has BusyBox as this directory and as this Docker image. */
export const ROOTFS = "/root/busybox";
export const IMAGE = "localhost/busybox";
const CNI_DIRECTORY = "/etc/cni/net.d";
const GROUP = "shop";

/** A server to run on the overlay. */
export interface Spec {
  /** Unique in the suite. */
  readonly name: string;
  /** A shell script without single quotes or variables. */
  readonly script: string;
  /** The host port to publish for {@link PORT}. */
  readonly hostPort: number;
  /** Without spaces or quotes. */
  readonly labels: Readonly<Record<string, string>>;
}

/** A started workload, with the names that the manual promises for it. */
export interface Started {
  readonly group: string;
  readonly service: string;
  readonly instance: string;
  /** The ID as the runtime prints it. */
  readonly shortId: string;
  /** The name that other containers on the overlay resolve. */
  readonly dnsName: string;
  /** Returns after the runtime has made its last plugin call. */
  stop(): Promise<unknown>;
}

/** The parts of the suite that a runtime can lack. */
export type Part = "DNS name" | "host port" | "labels" | "release after a reboot";

export interface Driver {
  readonly title: string;
  /** The runtime's name in the inventory. */
  readonly runtime: string;
  /** The interface through which the runtime releases a container. */
  readonly plugin: "cni" | "docker";
  /** The parts that cannot exist, each with its reason. */
  readonly lacks?: Readonly<Partial<Record<Part, string>>>;
  /** The reason why this machine cannot run the runtime. */
  readonly unavailable?: string | undefined;
  /** Set if the runtime publishes each port for UDP as well. */
  readonly publishesUdp?: boolean;
  /** Runs once, on a member of the cluster. */
  install?(host: SystemdHost, lan: SystemdLan): Promise<unknown>;
  start(host: SystemdHost, spec: Spec): Promise<Started>;
  /** Runs while the host is off. Only a runtime with a part outside the host needs it. */
  onPowerCut?(): void | Promise<void>;
  close?(): Promise<void>;
}

/** The fake Mesos agent only lists the tasks. The driver makes the containerizer's CNI calls. */
class MesosDriver implements Driver {
  readonly title = "Mesos";
  readonly runtime = "mesos";
  readonly plugin = "cni";
  #agent: FakeAgent | undefined;

  /** The fake listens on the gateway, because a reboot replaces the host's network namespace. */
  async install(host: SystemdHost, { gateway }: SystemdLan): Promise<void> {
    const spec = { id: "S", hostname: host.address };
    this.#agent = runInNamespace(`/proc/${gateway.pid}/ns/net`, () => new FakeAgent(spec, { hostname: GATEWAY }));
    this.#agent.frameworks = [{ id: "F", name: GROUP }];
    await changeSettings(host, { mesos_agent: this.#agent.url });
    await host.must("systemctl restart dcos-net-agent");
  }

  async start(host: SystemdHost, spec: Spec): Promise<Started> {
    const { name, hostPort } = spec;
    const agent = this.#agent as FakeAgent;
    const [id, containerId] = [`${name}.instance-1`, crypto.randomUUID()];
    const info = { name: OVERLAY, port_mappings: [{ host_port: hostPort, container_port: PORT, protocol: "tcp" }] };
    const config = await host.json<object>(`cat ${CNI_DIRECTORY}/${OVERLAY}.conf`);
    const args = { "org.apache.mesos": { network_info: info } };
    const { result, stop } = await startInNamespace(host, spec, containerId, { ...config, args });
    const container_status = {
      ...containerStatus([stripLength(parseAsMesos(result).ip4)], OVERLAY),
      container_id: { value: containerId },
    };
    const state = "TASK_RUNNING";
    const statuses = [{ state, timestamp: Date.now() / 1000, container_status }];
    const labels = Object.entries(spec.labels).map(([key, value]) => ({ key, value }));
    const labeled = labels.length > 0 && { labels: { labels } };
    const more = { state, statuses, container: { type: "MESOS", network_infos: [info] }, ...labeled };
    const task = taskOf({ id, name, framework: "F", agent: "S", more });
    agent.launched = [...agent.launched, task];
    return {
      ...nameTask(name, id),
      async stop() {
        await stop();
        agent.launched = agent.launched.filter((each) => each !== task);
      },
    };
  }

  onPowerCut(): void {
    if (this.#agent !== undefined) this.#agent.launched = [];
  }

  async close(): Promise<void> {
    await this.#agent?.stop();
  }
}

/** The server runs on another host. Each workload is a job with a Docker task. Only labels add a service. */
class NomadDriver implements Driver {
  readonly title = "Nomad";
  readonly runtime = "nomad";
  readonly plugin = "cni";
  readonly unavailable = NOMAD_UNAVAILABLE;
  readonly publishesUdp = true;
  #server: SystemdHost | undefined;
  readonly #jobs = new Set<string>();

  async install(host: SystemdHost, { hosts }: SystemdLan): Promise<void> {
    this.#server = hosts.find((each) => each !== host) as SystemdHost;
    await startNomad(this.#server, [host]);
    await connectClient(host);
    await host.must(asOperator(`nomad namespace apply ${GROUP}`));
  }

  async start(host: SystemdHost, { name, script, hostPort, labels }: Spec): Promise<Started> {
    const ReservedPorts = [{ Label: "http", Value: hostPort, To: PORT }];
    const job = describeJob({ ID: name, Namespace: GROUP }, "docker", script, { ReservedPorts });
    const Tags = formatLabels(labels);
    const Services = Tags.length === 0 ? [] : [{ Name: name, Provider: "nomad", PortLabel: "http", Tags }];
    await submitJob(host, { ...job, TaskGroups: job.TaskGroups.map((group) => ({ ...group, Services })) });
    this.#jobs.add(name);
    const [allocation] = (await waitForAllocations(host, job, 1)) as [Allocation];
    const stop = async () => {
      await this.#stopJob(name);
      // Nomad removes the container that holds the network namespace after DEL.
      await host.retry(`test -z "$(docker ps --quiet --filter name=nomad_init_${allocation.ID})"`);
    };
    return { ...nameTask(name, shortenId(allocation)), stop };
  }

  /** Nomad would otherwise restart the jobs at boot. */
  async onPowerCut(): Promise<void> {
    for (const name of this.#jobs) await this.#stopJob(name);
  }

  async #stopJob(name: string): Promise<void> {
    await this.#server?.must(asOperator(`nomad job stop -address ${SERVER_URL} -detach -namespace ${GROUP} ${name}`));
    this.#jobs.delete(name);
  }
}

export const DOCKER: Driver = {
  title: "Docker",
  runtime: "docker",
  plugin: "docker",
  start: (host, spec) => runContainer(host, "docker", spec),
};

/** Other nodes reach this container only through its published port, so it is not one of {@link DRIVERS}. */
export const DOCKER_BRIDGE: Driver = {
  ...DOCKER,
  title: "Docker on its default bridge",
  start: (host, spec) => runContainer(host, "docker", spec, "bridge"),
};

const COMPOSE: Driver = {
  title: "Compose",
  runtime: "docker",
  plugin: "docker",
  async start(host, { name, script, hostPort, labels }) {
    const compose = `docker-compose --project-name ${GROUP} --file /root/${name}.yaml`;
    const service = { image: IMAGE, command: ["sh", "-c", script], ports: [`${hostPort}:${PORT}`] };
    const networks = { default: { name: OVERLAY, external: true } };
    const services = { [name]: { ...service, labels, stop_signal: "SIGKILL" } };
    await host.write(`/root/${name}.yaml`, JSON.stringify({ services, networks }));
    await host.must(`${compose} up --detach`);
    const found = await host.must(
      `docker ps --filter label=com.docker.compose.service=${name} --format '{{.ID}} {{.Names}}'`,
    );
    const [shortId = "", instance = ""] = found.split(" ");
    // Docker waits 15 seconds for each lost call, which adds up to more than Compose's default timeout.
    const stop = () => host.must(`COMPOSE_HTTP_TIMEOUT=600 ${compose} stop`);
    return { group: GROUP, service: name, instance, shortId, dnsName: name, stop };
  },
};

const PODMAN: Driver = {
  title: "Podman",
  runtime: "podman",
  plugin: "cni",
  install: (host) => host.must(`podman import ${ROOTFS}.tar ${IMAGE}`),
  start: (host, spec) => runContainer(host, "podman", spec),
};

/** ctr passes only the container ID, `NAMESPACE-NAME`, which is therefore its instance and its DNS name. */
const CTR: Driver = {
  title: "containerd",
  runtime: "containerd",
  plugin: "cni",
  lacks: { "host port": "ctr cannot publish ports", labels: "the plugin gets no labels from ctr" },
  // ctr uses the first network in the directory, and the Podman package installs one that sorts before the overlays.
  install: (host) => host.must(`rm --force ${CNI_DIRECTORY}/*podman*`),
  async start(host, { name, script }) {
    // A detached ctr does not call DEL, so a unit keeps it attached. The hosts have no CPU controller for its shares.
    await host.must(`systemd-run --collect --unit ${name} \
      ctr run --rm --cni --cpu-shares 0 --env PATH=/bin --rootfs ${ROOTFS} ${name} sh -c '${script}'`);
    const id = `default-${name}`;
    const stop = () =>
      host.must(`ctr task kill --signal KILL ${name}; while systemctl is-active ${name}; do sleep 0.1; done`);
    return { group: "containerd", service: name, instance: id, shortId: id, dnsName: id, stop };
  },
};

/** A script attaches a namespace with the CNI plugin, and registers the address. */
const TASK_FILE: Driver = {
  title: "a task file",
  runtime: "file",
  plugin: "cni",
  lacks: { "release after a reboot": "a task stays registered until its file is deleted" },
  async start(host, spec) {
    const { name, hostPort, labels } = spec;
    const [id, path] = [`${name}-1`, `/etc/dcos-net/tasks/${name}.json`];
    const { plugins, cniVersion } = await host.json<{ plugins: object[]; cniVersion: string }>(
      `cat ${CNI_DIRECTORY}/${conflistFileName(OVERLAY)}`,
    );
    const runtimeConfig = { portMappings: [{ hostPort, containerPort: PORT, protocol: "tcp" }] };
    const config = { ...plugins[0], name: OVERLAY, cniVersion, runtimeConfig };
    const { result, stop } = await startInNamespace(host, spec, `script-${name}`, config);
    const addresses = (JSON.parse(result) as { ips: { address: string }[] }).ips.map((ip) => stripLength(ip.address));
    const labeled = Object.keys(labels).length > 0 && { labels, ports: [{ container: PORT }] };
    await host.write(path, JSON.stringify({ framework: GROUP, tasks: [{ id, name, addresses, ...labeled }] }));
    return { ...nameTask(name, id), stop: () => host.must(`rm ${path}`).then(stop) };
  },
};

export const DRIVERS: readonly Driver[] = [
  new MesosDriver(),
  new NomadDriver(),
  DOCKER,
  COMPOSE,
  PODMAN,
  CTR,
  TASK_FILE,
];

function nameTask(name: string, id: string): Omit<Started, "stop"> {
  const dnsName = `${name}.${GROUP}.containerip.dcos.thisdcos.directory`;
  return { group: GROUP, service: name, instance: id, shortId: id, dnsName };
}

function formatLabels(labels: Spec["labels"]): string[] {
  return Object.entries(labels).map(([key, value]) => `${key}=${value}`);
}

async function runContainer(host: SystemdHost, program: string, spec: Spec, network = OVERLAY): Promise<Started> {
  const { name, script, hostPort } = spec;
  const labels = formatLabels(spec.labels).map((label) => `--label ${label}`);
  const id = await host.must(`${program} run --detach --name ${name} --stop-signal KILL --network ${network} \
    --publish ${hostPort}:${PORT} ${labels.join(" ")} ${IMAGE} sh -c '${script}'`);
  const stop = () => host.must(`${program} stop ${name}`);
  return { group: program, service: name, instance: name, shortId: id.slice(0, 12), dnsName: name, stop };
}

/** Attaches a new network namespace, and runs the script in it. `result` is the plugin's output. */
async function startInNamespace(host: SystemdHost, { name, script }: Spec, containerId: string, config: object) {
  const netns = `/run/netns/${name}`;
  const call = (command: string) => `CNI_COMMAND=${command} CNI_CONTAINERID=${containerId} CNI_NETNS=${netns} \
    CNI_IFNAME=eth0 CNI_PATH=${PLUGIN_PATH} ${PLUGIN_PATH}/dcos </root/${name}.conf`;
  await host.write(`/root/${name}.conf`, JSON.stringify(config));
  const result = await host.must(`ip netns add ${name}; ip -n ${name} link set lo up; ${call("ADD")}`);
  await host.must(`systemd-run --collect --unit ${name} nsenter --net=${netns} sh -c '${script}'`);
  return { result, stop: () => host.must(`systemctl stop ${name}; ${call("DEL")}; ip netns delete ${name}`) };
}

function runInNamespace<T>(path: string, action: () => T): T {
  const machine = openLinux();
  const netns = machine.openNetns(path);
  const kernel = netns && machine.within(netns);
  try {
    if (kernel === undefined) throw new Error(`there is no network namespace at ${path}`);
    return kernel.enter(action);
  } finally {
    for (const each of [kernel, netns, machine]) each?.close();
  }
}

function stripLength(prefix = ""): string {
  return prefix.replace(/\/\d+$/, "");
}
