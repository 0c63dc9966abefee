import { expect } from "chai";
import { conflistFileName } from "../../overlay/cni-config.ts";
import { PLUGIN_MODES } from "../support/cni/server.ts";
import { casesByLevel } from "../support/level.ts";
import { nameServer, ROOTFS, ROOTFS_TAR, writeImage } from "../support/machine/image.ts";
import { Machine, PLUGIN_PATH, type RunResult } from "../support/machine/machine.ts";
import { describePeer, namedProgram, REFERENCE } from "../support/machine/needs.ts";
import { networkCases } from "../support/machine/networks.ts";
import { configurePodman } from "../support/machine/podman.ts";
import { type Container, PORT_MAPPINGS, type Runtime, runtimeCases } from "../support/machine/runtime.ts";
import { retry } from "../support/wait.ts";

const NERDCTL = namedProgram("NERDCTL");
const SOCKET = "/run/containerd/containerd.sock";

const CONFIG = `
version = 2
root = "/var/lib/containerd"
state = "/run/containerd"
disabled_plugins = ["io.containerd.grpc.v1.cri"]
[grpc]
address = "${SOCKET}"
`;

async function startContainerd(plugins: string): Promise<Machine> {
  const machine = await Machine.start(plugins);
  await machine.write("/etc/containerd/config.toml", CONFIG);
  await writeImage(machine);
  await machine.start([
    "sh",
    "-c",
    "echo started; exec containerd --config /etc/containerd/config.toml --log-level error",
  ]);
  await retry(() => ctr(machine, ["version"]));
  // The agent writes a Mesos configuration next to the conflist. Other runtimes must not load it.
  await machine.write("/etc/cni/net.d/peer.conf", '{"name": "peer", "type": "for-mesos"}');
  return machine;
}

async function openNerdctl(plugins: string, conflist: string): Promise<Runtime> {
  const machine = await startContainerd(plugins);
  await machine.write(`/etc/cni/net.d/${conflistFileName("peer")}`, conflist);
  // nerdctl needs this plugin for its default network, which it creates first.
  await machine.must(["cp", `${REFERENCE}/tuning`, PLUGIN_PATH]);
  const nerdctl = (...argv: readonly string[]) => machine.must([NERDCTL.path, "--cgroup-manager=cgroupfs", ...argv]);
  const inspect = async (name: string): Promise<Container> => {
    const [id = "", pid] = (await nerdctl("container", "inspect", "--format={{.ID}} {{.State.Pid}}", name)).split(" ");
    return { name, id: `default-${id}`, pid: Number(pid) };
  };
  return {
    machine,
    run: async (name, isPublished) => {
      const rootfs = `/run/test/${name}`;
      await machine.script(`rm -rf ${rootfs}; cp -a ${ROOTFS} ${rootfs}`);
      // Without a host address, nerdctl publishes the port only on IPv4.
      const ports = PORT_MAPPINGS.flatMap(({ hostPort, containerPort, protocol }) =>
        ["", "[::]:"].map((at) => `--publish=${at}${hostPort}:${containerPort}/${protocol}`),
      );
      const placementArguments = [
        "--network=peer",
        `--cgroup-parent=/${machine.cgroup}`,
        ...(isPublished ? ports : []),
      ];
      await nerdctl(
        "run",
        "--detach",
        `--name=${name}`,
        ...placementArguments,
        "--rootfs",
        rootfs,
        ...nameServer(name),
      );
      return inspect(name);
    },
    exec: ({ name }, argv) => nerdctl("exec", name, ...argv),
    restart: async ({ name }) => {
      await nerdctl("restart", "--time=0", name);
      return inspect(name);
    },
    remove: async ({ name }) => void (await nerdctl("rm", "--force", name)),
    stop: () => machine.stop(),
  };
}

async function openContainerd(plugins: string, bare: string, published: string): Promise<Runtime> {
  const machine = await startContainerd(plugins);
  const attempts = new Map<string, Promise<RunResult>>();
  return {
    machine,
    run: async (name, isPublished) => {
      // On each run, ctr reads the first file in the default directory. It has no option to publish ports.
      await machine.write(`/etc/cni/net.d/${conflistFileName("peer")}`, isPublished ? published : bare);
      const rootfs = `/run/test/${name}`;
      await machine.script(`rm -rf ${rootfs}; cp -a ${ROOTFS} ${rootfs}`);
      // Run attached, because a detached ctr does not call DEL when the container exits.
      const attempt = machine.run([
        "ctr",
        "run",
        "--rm",
        "--cni",
        "--cgroup",
        `/${machine.cgroup}/${name}`,
        "--env",
        "PATH=/bin",
        "--rootfs",
        rootfs,
        name,
        ...nameServer(name),
      ]);
      attempts.set(name, attempt);
      return Promise.race([retry(() => find(machine, name)), attempt.then(failed)]);
    },
    exec: (container, argv) =>
      ctr(machine, ["task", "exec", "--exec-id", `x${crypto.randomUUID()}`, container.name, ...argv]),
    restart: () => Promise.reject(new Error("ctr starts no container again with CNI")),
    remove: async (container) => {
      await ctr(machine, ["task", "kill", "--signal", "SIGKILL", container.name]);
      const ended = await attempts.get(container.name);
      if (ended?.stderr !== "") throw new Error(`ctr run said while removing: ${ended?.stderr}`);
    },
    stop: () => machine.stop(),
  };
}

function ctr(machine: Machine, argv: readonly string[]): Promise<string> {
  return machine.must(["ctr", "--address", SOCKET, ...argv]);
}

function failed({ code, stderr }: RunResult): never {
  throw new Error(`ctr run ended early with ${code}: ${stderr}`);
}

/** Returns the container once it is running and has an address. */
async function find(machine: Machine, name: string): Promise<Container> {
  const tasks = await ctr(machine, ["task", "list"]);
  const [, pid] = new RegExp(`^${name}\\s+(\\d+)\\s+RUNNING`, "m").exec(tasks) ?? [];
  if (pid === undefined) throw new Error(`no running task ${name} in: ${tasks}`);
  await machine.script(`nsenter --net=/proc/${pid}/ns/net ip -6 address show dev eth0 scope global | grep -q inet6`);
  return { name, id: `default-${name}`, pid: Number(pid) };
}

for (const { way, plugins } of casesByLevel(PLUGIN_MODES, (_, index) => index === 0)) {
  describePeer(`nerdctl (${way})`, { programs: ["containerd"], unavailable: NERDCTL.unavailable }, () => {
    const conflist = networkCases("1.0.0", false).at(-1)?.conflist ?? "";
    runtimeCases({ restarts: true, lateDel: true }, () => openNerdctl(plugins(), conflist));

    it("runs a Compose file with a published port on a dcos-net network", async () => {
      const { machine, stop } = await openNerdctl(plugins(), conflist);
      const web = { image: "localhost/peer:1", command: nameServer("web"), ports: ["8080:80"], stop_signal: "SIGKILL" };
      const project = { services: { web }, networks: { default: { name: "peer", external: true } } };
      const nerdctl = `${NERDCTL.path} --cgroup-manager=cgroupfs --snapshotter=native`;
      try {
        await machine.write("/run/test/compose.yaml", JSON.stringify(project));
        // nerdctl's own import needs a newer containerd than Debian 12 has.
        await configurePodman(machine);
        await machine.script(`cd /run/test; podman import ${ROOTFS_TAR} ${web.image}
          podman save ${web.image} | ctr image import --snapshotter=native -
          ${nerdctl} compose up --detach --pull=never`);
        expect(await retry(() => machine.must(["curl", "-sf", "http://127.0.0.1:8080/"]))).to.equal("web\n");
        await machine.script(`cd /run/test; ${nerdctl} compose down`);
      } finally {
        await stop();
      }
    });
  });

  describePeer(`containerd (${way})`, { programs: ["containerd", "ctr", "runc", "busybox", "curl"] }, () => {
    const published = networkCases("1.0.0", true);
    for (const [index, { title, conflist }] of networkCases("1.0.0", false).entries()) {
      describe(`with ${title}`, () => {
        runtimeCases({ restarts: false, lateDel: true }, () =>
          openContainerd(plugins(), conflist, published[index]?.conflist ?? conflist),
        );
      });
    }
  });
}
