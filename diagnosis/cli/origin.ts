import { existsSync } from "node:fs";
import type { ApiOptions } from "../../agent/cli/api-option.ts";
import { findReplicas } from "../../agent/cli/workloads.ts";
import type { App } from "../../agent/feature.ts";
import { netnsIdentity } from "../../agent/host/process.ts";
import type { FoundWorkload } from "../../agent/http/workloads.ts";
import { containerName } from "../../inventory/adapters/docker/container.ts";
import { createDockerEngine } from "../../inventory/adapters/docker/engine.ts";
import { prefer } from "../../inventory/reachable.ts";
import { findContainerNetns, isProcessId, openContainerKernel } from "../../l4lb/agent/container-netns.ts";
import { formatIp, tryParseIp } from "../../lib/address.ts";
import { systemClock } from "../../lib/clock.ts";
import { asNetError, NetError } from "../../lib/error.ts";
import { formatList } from "../../lib/log.ts";
import { runSliced } from "../../lib/scheduling/time-slice.ts";
import { listAttachedContainers } from "../evidence/agent/containers.ts";
import { createHostOrigin, type TraceOrigin } from "../trace/origin.ts";
import { type ResolverFiles, readContainerFiles } from "../trace/resolver-files.ts";

const DOCKER_TIMEOUT_MS = 3000;
/** Docker's syntax for names, which also covers IDs. */
const DOCKER_NAME = /^[a-zA-Z0-9][\w.-]*$/;
const SHORT_ID_LENGTH = 12;
const OWN_NETNS = "/proc/self/ns/net";

export interface OriginOptions extends ApiOptions {
  readonly from?: string;
}

interface Container {
  /** The path of the network namespace. */
  readonly netns: string;
  /** Set if the name stands for several replicas. */
  readonly instance?: string;
}

/** Opens the container given by `--from`, or this node if `from` is undefined. Throws a NetError. */
export async function openOrigin(app: App, options: OriginOptions): Promise<TraceOrigin> {
  const { kernel } = app;
  const { from } = options;
  if (from === undefined) return createHostOrigin(kernel);
  const { netns, instance = from } = await findContainer(app, options, from);
  const inside = openContainerKernel(kernel, netns, from);

  let files: ResolverFiles | undefined;
  return {
    name: `container ${instance}`,
    kernel: inside,
    // A container with host networking sends from the node's addresses.
    isContainer: netnsIdentity(netns) !== netnsIdentity(OWN_NETNS),
    netns,
    get files() {
      files ??= readContainerFiles(netns);
      return files;
    },
    [Symbol.dispose]: () => inside.close(),
  };
}

/** The names that the host itself can resolve come first, because they must work while the agent is down. */
async function findContainer(app: App, options: ApiOptions, from: string): Promise<Container> {
  if (from.startsWith("/") || isProcessId(from)) return { netns: findContainerNetns(app.kernel, from) };
  const ip = tryParseIp(from);
  const netns = ip ? await findByAddress(app, [formatIp(ip)]) : findContainerNetns(app.kernel, from);
  if (netns !== undefined && existsSync(netns)) return { netns };
  const docker = ip ? undefined : await findInDocker(app, from);
  // Docker accepts an ID prefix of any length, and would take the service `db` for the container db41f3….
  if (docker !== undefined && (docker.name === from || from.length >= SHORT_ID_LENGTH)) return docker;
  const replicas = await findReplicas(app, options, from).catch(asNetError);
  if (!(replicas instanceof NetError)) return findLocalReplica(app, from, replicas);
  if (docker !== undefined) return docker;
  if (replicas.code === "invalid" || replicas.code === "not-found") throw replicas;
  throw notFoundError(
    from,
    `nothing on this host matches, and the query to the agent failed: ${replicas.reason ?? replicas.code}`,
    "specify the container's Docker name, address, process ID, network namespace path or full CNI container ID",
  );
}

async function findLocalReplica(app: App, from: string, replicas: readonly FoundWorkload[]): Promise<Container> {
  const local = replicas.filter(({ isLocal }) => isLocal);
  for (const replica of prefer(local, ({ state }) => state === "running")) {
    const netns = await findNetns(app, replica);
    if (netns !== undefined) return { netns, ...(replicas.length > 1 && { instance: replica.instance }) };
  }
  // A task file can describe another node's container, whose overlay address still identifies it.
  const addresses = replicas.flatMap((each) => each.addresses).filter(({ scope }) => scope === "overlay");
  const netns = await findByAddress(
    app,
    addresses.map(({ address }) => address),
  );
  if (netns !== undefined) return { netns };
  if (local.length > 0)
    throw notFoundError(
      from,
      "the workload belongs to this node, but no accessible network namespace has its address",
      "run the command as root, and check the workload with `dcos-net ps --all`",
    );
  const nodes = [...new Set(replicas.map(({ nodeName }) => nodeName))];
  throw notFoundError(
    from,
    `no container on this node has this ${tryParseIp(from) ? "address" : "name"}`,
    `run the command on ${nodes.length === 1 ? "its node," : "one of its nodes:"} ${formatList(nodes)}`,
  );
}

/** Prefers the addresses, because Docker's process IDs are wrong if the engine has its own PID namespace. */
async function findNetns(app: App, workload: FoundWorkload): Promise<string | undefined> {
  const { runtime, runtimeId, usesHostNetwork } = workload;
  const addresses = workload.addresses.map(({ address }) => address);
  const attached = await findByAddress(app, addresses);
  if (attached !== undefined) return attached;
  const docker = runtime === "docker" ? await findInDocker(app, runtimeId) : undefined;
  return docker?.netns ?? (usesHostNetwork ? OWN_NETNS : undefined);
}

async function findByAddress({ kernel }: App, wanted: readonly string[]): Promise<string | undefined> {
  if (wanted.length === 0) return undefined;
  const containers = await runSliced(listAttachedContainers(kernel, []), systemClock);
  return containers.find(({ addresses }) => addresses.some((address) => wanted.includes(address)))?.path;
}

/** Returns the running Docker container that has this name or ID prefix. */
async function findInDocker(app: App, word: string): Promise<(Container & { readonly name: string }) | undefined> {
  const socket = app.inspectSettings().config.docker_socket;
  if (!DOCKER_NAME.test(word) || app.files.stat(socket) === undefined) return undefined;
  try {
    const found = await createDockerEngine(socket, DOCKER_TIMEOUT_MS).inspect(word);
    const netns = `/proc/${found?.State.Pid ?? 0}/ns/net`;
    return found && existsSync(netns) ? { netns, name: containerName(found) } : undefined;
  } catch (error) {
    if (!(error instanceof NetError)) throw error;
    app.out.note(`note: ${error.message}`);
    return undefined;
  }
}

function notFoundError(from: string, reason: string, remedy: string): NetError {
  return new NetError("not-found", { tried: `find container ${JSON.stringify(from.slice(0, 100))}`, reason, remedy });
}
