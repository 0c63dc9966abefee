import type { BareHost } from "../machine/bare-hosts.ts";
import { imageScript } from "../machine/image.ts";
import type { Machine } from "../machine/machine.ts";
import { configurePodman } from "../machine/podman.ts";
import { retry } from "../wait.ts";

export const WORK_DIR = "/run/here";

/** The CNI backend, as in docs/guides/podman.md. */
const PODMAN_NETWORK = '[network]\nnetwork_backend = "cni"\ncni_plugin_dirs = ["/opt/cni/bin", "/usr/lib/cni"]\n';

/** These hosts have no init system, so this script starts and signals the real agent as the packaged unit does. */
const SYSTEMCTL = `#!/bin/bash -e
if [ "\${!#}" = etcd ]; then
  mkdir -p /var/lib/etcd && chown etcd /var/lib/etcd
  setsid setpriv --reuid etcd env $(cat /etc/default/etcd) etcd &>/dev/null </dev/null &
  exit
fi
[ "\${!#}" = dcos-net-agent ]
running() { agent=$(cat /run/dcos-net/agent.pid 2>/dev/null) && [ -e "/proc/$agent" ]; }
stop() {
  running || return 0
  kill "$agent"
  while [ -e "/proc/$agent" ]; do sleep 0.1; done
}
start() {
  mkdir -p /var/log/dcos-net
  setsid dcos-net agent >>/var/log/dcos-net/agent.log 2>&1 </dev/null &
  until jq -e ".process.pid == $! and .lastSuccess" /run/dcos-net/status.json &>/dev/null; do kill -0 $!; sleep 0.3; done
}
case "\${*:1:$#-1}" in
  start | "enable --now") running || start ;;
  stop | "disable --now") stop ;;
  restart) stop; start ;;
  reload) kill -HUP "$(cat /run/dcos-net/agent.pid)" ;;
  *) echo "unsupported: systemctl $*" >&2; exit 2 ;;
esac
`;

export async function installSystemctl({ machine }: BareHost): Promise<void> {
  await machine.write("/run/ours/systemctl", SYSTEMCTL);
  await machine.must(["chmod", "+x", "/run/ours/systemctl"]);
}

/** Returns the script that builds the files of the image `busybox`, with the programs that the manual uses. */
export function busyboxScript(rootfs: string, tar: string): string {
  return imageScript(rootfs, tar).replace("httpd nc", "httpd wget nc sed ip chmod");
}

/** Gives a host the manual's prerequisites: Docker, Podman, the example images and `systemctl`. */
export async function prepareHost(host: BareHost): Promise<void> {
  const { machine } = host;
  await configurePodman(machine);
  // Cgroups outlive the machine's namespaces, so containers must use the parent cgroup that the machine removes.
  const podman = `#!/bin/sh
    verb=$1; shift
    [ "$verb" != run ] || set -- --cgroup-parent=/${machine.cgroup} "$@"
    exec ${Bun.which("podman")} "$verb" "$@"
  `;
  await machine.write("/run/ours/podman", podman);
  await installSystemctl(host);
  await machine.write("/etc/containers/containers.conf.d/dcos-net.conf", PODMAN_NETWORK);
  await machine.script(`
    ${busyboxScript("/run/rootfs", "/run/rootfs.tar")}
    sed -i '/^\\[network\\]/,/^\\[engine\\]/{/^\\[engine\\]/!d}' /etc/containers/containers.conf
    chmod +x /run/ours/podman
    rm -rf /etc/docker
    mkdir -p ${WORK_DIR}/hello
  `);
  await startDocker(machine);
  await machine.script(`
    docker import /run/rootfs.tar busybox; podman import --quiet /run/rootfs.tar docker.io/library/busybox
    docker import --change 'CMD ["httpd", "-f"]' /run/rootfs.tar httpd`);
}

export async function startDocker(machine: Machine): Promise<void> {
  const options = "--data-root=/run/docker-data --storage-driver=vfs --exec-opt native.cgroupdriver=cgroupfs";
  const command = `echo starts; exec dockerd ${options} --cgroup-parent=${machine.cgroup} >/run/dockerd.log 2>&1`;
  await machine.start(["sh", "-c", command]);
  await retry(() => machine.must(["docker", "version"]));
}

/** Writes an archive with the machine's Redis to standard output. The cache finds libraries outside /usr/lib. */
export const REDIS_FILES = `programs="$(command -v redis-server) $(command -v redis-cli)"
  tar --create --dereference --hard-dereference /etc/ld.so.cache $programs \\
    $(ldd $programs | grep -o '/[^ ]*[.]so[^ ]*' | sort -u)`;
/** As in the official image, protected mode is off. */
export const REDIS_COMMAND = 'CMD ["redis-server", "--protected-mode", "no"]';

export async function importRedis({ machine }: BareHost): Promise<void> {
  await machine.script(`${REDIS_FILES} | docker import --change '${REDIS_COMMAND}' - redis`);
}
