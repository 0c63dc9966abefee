import { closeSync, existsSync, openSync, readdirSync, rmSync } from "node:fs";
import {
  identifyProcess,
  listProcessesIn,
  netnsIdentity,
  type ProcessId,
  terminateProcesses,
} from "../agent/host/process.ts";
import { formatIp, parsePrefix } from "../lib/address.ts";
import { NetError } from "../lib/error.ts";
import type { Files } from "../lib/storage/files.ts";
import { conflistFileName } from "../overlay/cni-config.ts";
import { waitForDrain } from "./drain.ts";
import { inNamespace, type Lab, type LabContext, withLabLock } from "./lab.ts";
import { type ContainerLayout, containerLayout, type LabLayout, type NodeLayout, nodeLayout } from "./layout.ts";
import { attach, buildPluginConfigs, detach, type PortMapping, type RuntimeRecord } from "./runtime.ts";
import { markTaskKilling, removeTaskFile, writeTaskFile } from "./task-file.ts";

const IFNAME = "eth0";
const GRACE_MS = 2000;
/** Time for requests in progress to finish after all hosts have drained a container. */
const FINISH_MS = 1500;
const PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/**
 * A container's JSON record. It is written before the container is created, so that an interrupted start can be cleaned
 * up.
 */
export interface ContainerRecord {
  readonly version: 1;
  readonly name: string;
  readonly node: string;
  readonly overlay: string;
  readonly command: readonly string[];
  readonly publish: readonly PortMapping[];
  /** The container's virtual IP labels, in the form `<name or address>:<port>`. */
  readonly vips: readonly string[];
  readonly attachment: RuntimeRecord;
  /** Absent while the container is being created. */
  readonly addresses?: readonly string[];
  readonly process?: ProcessId;
}

export interface RunOptions {
  readonly name: string;
  readonly node: NodeLayout;
  /** The task name. */
  readonly task: string;
  readonly overlay: string;
  readonly command: readonly string[];
  readonly publish: readonly PortMapping[];
  readonly vips: readonly string[];
  /** Task labels for the layer 7 load balancer. */
  readonly labels: Readonly<Record<string, string>>;
  /** If true, the command uses the terminal instead of the container's log file. */
  readonly attach: boolean;
}

export interface RunningContainer {
  readonly record: ContainerRecord;
  /** Resolves to the command's exit status. */
  readonly exited: Promise<number>;
}

/**
 * Starts a container. Creates a namespace, attaches it with the CNI configuration from the host's agent, and runs the
 * command in a new session. Rolls back on failure.
 */
export async function runContainer(context: LabContext, lab: Lab, options: RunOptions): Promise<RunningContainer> {
  return withLabLock(context, lab.layout, async () => {
    rejectDuplicateName(context.files, lab, options.name);
    const paths = containerLayout(options.node, options.name);
    const record = buildRecord(context.files, options, paths);
    context.files.makeDirectory(paths.dir);
    writeRecord(context.files, paths, record);
    try {
      return await createContainer(context, lab, options, paths, record);
    } catch (error) {
      await removeContainer(context, lab.layout, record);
      throw error;
    }
  });
}

function buildRecord(files: Files, options: RunOptions, paths: ContainerLayout): ContainerRecord {
  const { name, node, overlay, command, publish, vips } = options;
  const source = `${node.cniDir}/${conflistFileName(overlay)}`;
  const conflist = files.read(source);
  if (conflist === undefined) {
    const names = readdirSync(node.cniDir).flatMap((file) => /^(.*)-net\.conflist$/.exec(file)?.[1] ?? []);
    throw new NetError("not-found", {
      tried: `attach ${name} to overlay ${overlay}`,
      reason: `no such overlay on host ${node.name} (overlays: ${names.join(", ") || "none"})`,
      remedy: "select an existing overlay with --overlay",
    });
  }
  const plugins = buildPluginConfigs(new TextDecoder().decode(conflist), source, publish, node.cniLog);
  const attachment = { containerId: name, netns: paths.netns, ifname: IFNAME, plugins };
  return { version: 1, name, node: node.name, overlay, command, publish, vips, attachment };
}

async function createContainer(
  { kernel, files }: LabContext,
  lab: Lab,
  options: RunOptions,
  paths: ContainerLayout,
  planned: ContainerRecord,
): Promise<RunningContainer> {
  const program = findProgram(options.command, lab.layout);
  kernel.createNetns(paths.netns);
  const result = await inNamespace(kernel, options.node.netns, (host) =>
    attach({ kernel: host, bin: lab.layout.bin }, planned.attachment),
  );
  const addresses = (result.ips ?? []).map(({ address }) => formatIp(parsePrefix(address).ip));
  const log = openSync(paths.output, "a", 0o644);
  try {
    const output = options.attach ? "inherit" : log;
    const child = await inNamespace(kernel, paths.netns, (container) => {
      container.apply([{ do: "link.set", dev: "lo", set: { up: true } }]);
      return container.enter(() =>
        Bun.spawn([program, ...options.command.slice(1)], {
          cwd: "/",
          env: containerEnvironment(lab.layout, options.name),
          stdio: [options.attach ? "inherit" : "ignore", output, output],
          // Only processes in the terminal's session can read from it.
          detached: !options.attach,
        }),
      );
    });
    if (!options.attach) child.unref();
    const started = identifyProcess(child.pid);
    const task = {
      container: options.name,
      name: options.task,
      addresses,
      publish: options.publish,
      vips: options.vips,
      labels: options.labels,
    };
    writeTaskFile(files, options.node.tasks, task);
    const record = { ...planned, addresses, ...(started === undefined ? {} : { process: started }) };
    writeRecord(files, paths, record);
    return { record, exited: child.exited };
  } finally {
    closeSync(log);
  }
}

/** Returns the environment for lab commands. PATH starts with the lab's symlinks, so `dcos-net` is this executable. */
export function containerEnvironment(layout: LabLayout, name: string): Record<string, string> {
  const { PATH: path = PATH, HOME = "/", TERM = "dumb", LANG = "C.UTF-8" } = process.env;
  return { PATH: `${layout.bin}:${path}`, HOME, TERM, LANG, DCOS_NET_CONTAINER: name };
}

/** Resolves a command on the lab's PATH. Throws `not-found`. */
export function findProgram(command: readonly string[], layout: LabLayout): string {
  const [name = ""] = command;
  const found = Bun.which(name, { PATH: containerEnvironment(layout, "")["PATH"] ?? PATH });
  if (found !== null) return found;
  throw new NetError("not-found", {
    tried: `run ${JSON.stringify(name)}`,
    ...(name.includes("/")
      ? { reason: "no executable file exists at this path", remedy: "check the path and the file's permissions" }
      : { reason: "the command is not on PATH", remedy: "specify the full path" }),
  });
}

/**
 * Stops a container, even if it is only partially created, and releases its resources. A container that has virtual IPs
 * is drained first, as it would be under Mesos.
 */
export async function stopContainer(context: LabContext, lab: Lab, name: string): Promise<void> {
  await withLabLock(context, lab.layout, async () => {
    const record = findContainer(context.files, lab, name);
    const { tasks } = nodeLayout(lab.layout, record.node);
    if (record.vips.length > 0 && markTaskKilling(context.files, tasks, name)) {
      await waitForDrain(context, lab, record.addresses ?? []);
      await Bun.sleep(FINISH_MS);
    }
    await removeContainer(context, lab.layout, record);
  });
}

async function removeContainer(
  { kernel, files }: LabContext,
  layout: LabLayout,
  record: ContainerRecord,
): Promise<void> {
  const node = nodeLayout(layout, record.node);
  // Deregister the task before stopping it.
  removeTaskFile(files, node.tasks, record.name);
  const paths = containerLayout(node, record.name);
  const identity = netnsIdentity(paths.netns);
  const inside = new Set(identity === undefined ? [] : [identity]);
  if (!(await terminateProcesses(() => listProcessesIn(inside), GRACE_MS))) {
    throw new NetError("busy", {
      tried: `stop container ${record.name}`,
      reason: "the container's processes did not exit",
      remedy: "kill the processes, then try again",
    });
  }
  await inNamespace(kernel, node.netns, (host) => detach({ kernel: host, bin: layout.bin }, record.attachment));
  kernel.deleteNetns(paths.netns);
  rmSync(paths.dir, { recursive: true, force: true });
}

/** Lists a lab's containers, ordered by host and then by name. */
export function listContainers(files: Files, lab: Lab): ContainerRecord[] {
  return lab.nodes.flatMap((node) => {
    if (!existsSync(node.containers)) return [];
    return readdirSync(node.containers)
      .sort()
      .flatMap((name) => readRecord(files, containerLayout(node, name)) ?? []);
  });
}

/** Finds a container by name. Throws `not-found` with a list of existing containers. */
export function findContainer(files: Files, lab: Lab, name: string): ContainerRecord {
  const all = listContainers(files, lab);
  const found = all.find((record) => record.name === name);
  if (found !== undefined) return found;
  const names = all.map((record) => record.name).join(", ");
  throw new NetError("not-found", {
    tried: `find container ${name} of lab ${lab.layout.name}`,
    reason: names === "" ? "the lab has no containers" : `no such container (containers: ${names})`,
    remedy: "list containers with `dcos-net lab status`, or start one with `dcos-net lab run`",
  });
}

function rejectDuplicateName(files: Files, lab: Lab, name: string): void {
  const other = listContainers(files, lab).find((record) => record.name === name);
  if (other === undefined) return;
  throw new NetError("already-exists", {
    tried: `start container ${name}`,
    reason: `host ${other.node} already has a container with this name`,
    remedy: `stop it with \`dcos-net lab stop --name ${name}\`, or choose another name`,
  });
}

function readRecord(files: Files, paths: ContainerLayout): ContainerRecord | undefined {
  const bytes = files.read(paths.record);
  return bytes === undefined ? undefined : (JSON.parse(new TextDecoder().decode(bytes)) as ContainerRecord);
}

function writeRecord(files: Files, paths: ContainerLayout, record: ContainerRecord): void {
  files.replace(paths.record, `${JSON.stringify(record, null, 2)}\n`, 0o644);
}
