import * as v from "valibot";
import { identifyProcess, isAlive, type ProcessId } from "../agent/host/process.ts";
import { DNS_SETTINGS } from "../dns/agent/settings.ts";
import { fetchText } from "../lib/clients/http.ts";
import { NetError } from "../lib/error.ts";
import { validateJson } from "../lib/formats/schema.ts";
import { readLastLines } from "../lib/storage/text-file.ts";
import { cgroupName } from "./cgroup.ts";
import { spawnDaemon } from "./daemon.ts";
import { inNamespace, type LabContext } from "./lab.ts";
import { type LabLayout, type NodeLayout, nodeLayout } from "./layout.ts";
import { MAX_STEP_MS } from "./limit.ts";
import type { LabNode, LabOverlay } from "./topology.ts";

const REQUEST = { proxy: "never", timeoutMs: 5000, maxBytes: 16 << 20 } as const;
const POLL_MS = 100;
/** The DNS server address on every host: the first entry of `dns_addresses`. */
const RESOLVER = DNS_SETTINGS.dns_addresses.fallback.split(",")[0] ?? "";
const PROGRAMS = ["dockerd", "docker", "containerd", "runc"];

/**
 * A script that runs as PID 1 in new mount and PID namespaces until dockerd exits. `$1` is the lab host's Docker
 * directory and `$2` is its DNS server.
 * The script hides /run and /etc/docker to isolate dockerd from the machine's own Docker and containerd. It mounts the
 * lab host's links under /sys, where Docker 28 reads bridge state. Writes to /etc and /opt are discarded.
 * Without --no-mtab, `mount` would create /run/mount on the machine.
 */
const DOCKER_HOST_SCRIPT = `
set -e
mount() { command mount --no-mtab "$@"; }
mkdir -p "$1/plugins" "$1/run"
mount -t tmpfs -o mode=755 docker-host "$1/run"
mkdir -p "$1/run/host" "$1/run/docker/plugins" "$1/run/layers"
mount --bind "$1" "$1/run/host"
mount --bind "$1/plugins" "$1/run/docker/plugins"
for name in etc opt; do
  mkdir -p "$1/run/layers/$name/upper" "$1/run/layers/$name/work"
  mount -t overlay -o "lowerdir=/$name,upperdir=$1/run/layers/$name/upper,workdir=$1/run/layers/$name/work" host "/$name"
done
rm -rf /etc/docker /etc/resolv.conf
echo "nameserver $2" >/etc/resolv.conf
mount --rbind "$1/run" /run
mkdir /run/sys
mount -t sysfs host /run/sys
for directory in class/net devices/virtual/net; do mount --bind "/run/sys/$directory" "/sys/$directory"; done
shift 2
dockerd "$@" &
wait
`;

/** Throws a NetError `unavailable` unless Docker engines can be started here. */
export function requireDocker(): void {
  const missing = PROGRAMS.filter((program) => Bun.which(program) === null);
  if (missing.length === 0) return;
  throw new NetError("unavailable", {
    tried: "start a Docker engine on every host",
    reason: `these programs are not installed: ${missing.join(", ")}`,
    remedy: "install Docker; the Debian package is docker.io, and Debian 13 also needs docker-cli",
  });
}

/** Returns the agent settings for a host that runs Docker. */
export function dockerSettings({ docker }: NodeLayout): Readonly<Record<string, string>> {
  return {
    docker: "on",
    docker_tasks: "on",
    docker_socket: engineSocket(docker),
    docker_plugin_socket: `${docker}/plugins/dcos.sock`,
    docker_dir: `${docker}/state`,
  };
}

/** Returns the API socket path within a host's Docker directory. */
function engineSocket(docker: string): string {
  return `${docker}/engine.sock`;
}

/** Returns environment variables that point the Docker CLI at the host's engine. */
export function dockerEnvironment(host: NodeLayout): Record<string, string> {
  return { DOCKER_HOST: `unix://${engineSocket(host.docker)}` };
}

/**
 * Starts a detached Docker engine in each host's network namespace, with private data, sockets, mounts and PIDs. Waits
 * until the agents have created a Docker network for every overlay.
 */
export async function startEngines(
  context: LabContext,
  layout: LabLayout,
  nodes: readonly LabNode[],
  overlays: readonly LabOverlay[],
  signal: AbortSignal,
): Promise<void> {
  const networks = overlays.map(({ name }) => name);
  const layouts = nodes.map(({ name }) => nodeLayout(layout, name));
  await Promise.all(layouts.map((paths) => startEngine(context, layout, paths, networks, signal)));
  context.out.note(`Docker is running on every host, with networks: ${networks.join(" ")}`);
}

async function startEngine(
  context: LabContext,
  layout: LabLayout,
  paths: NodeLayout,
  networks: readonly string[],
  signal: AbortSignal,
): Promise<void> {
  const { kernel, files } = context;
  files.makeDirectory(paths.docker);
  const options = [
    ...["--host=unix:///run/host/engine.sock", "--data-root=/run/host/data"],
    ...["--exec-opt=native.cgroupdriver=cgroupfs", `--cgroup-parent=${cgroupName(layout, paths.name)}`],
  ];
  const command = [
    ...["unshare", "--mount", "--pid", "--fork", "--mount-proc", "--kill-child"],
    ...["sh", "-c", DOCKER_HOST_SCRIPT, "docker-host", paths.docker, RESOLVER, ...options],
  ];
  const log = `${paths.docker}/dockerd.log`;
  const pid = await inNamespace(kernel, paths.netns, (host) => spawnDaemon(host, command, log));
  await waitForEngine(paths, identifyProcess(pid), networks, signal);
}

async function waitForEngine(
  paths: NodeLayout,
  engine: ProcessId | undefined,
  networks: readonly string[],
  signal: AbortSignal,
): Promise<void> {
  const start = performance.now();
  while (engine !== undefined && isAlive(engine) && performance.now() - start < MAX_STEP_MS) {
    signal.throwIfAborted();
    const present = await fetchNetworkNames(engineSocket(paths.docker));
    if (present !== undefined && networks.every((name) => present.includes(name))) return;
    await Bun.sleep(POLL_MS);
  }
  const logTail = (readLastLines(`${paths.docker}/dockerd.log`, 3) ?? []).join(" | ");
  throw new NetError("unavailable", {
    tried: `start the Docker engine of host ${paths.name}`,
    reason: `the overlay networks were not created; last log lines: ${logTail}`,
    remedy: "run `dcos-net preflight` to check this machine's requirements",
  });
}

/** Returns the engine's network names, or undefined if it does not respond. */
async function fetchNetworkNames(unix: string): Promise<readonly string[] | undefined> {
  try {
    const { text } = await fetchText("http://docker/networks", { ...REQUEST, unix });
    return validateJson(v.array(v.object({ Name: v.string() })), text, Error).map(({ Name }) => Name);
  } catch {
    return undefined;
  }
}
