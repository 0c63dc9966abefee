import { type ApiOptions, queryAgent } from "../../agent/cli/api-option.ts";
import type { App } from "../../agent/feature.ts";
import { netnsIdentity } from "../../agent/host/process.ts";
import { createDockerEngine } from "../../inventory/adapters/docker/engine.ts";
import { findCniNetns, findContainerNetns, openContainerKernel } from "../../l4lb/agent/container-netns.ts";
import { formatIp, tryParseIp } from "../../lib/address.ts";
import { systemClock } from "../../lib/clock.ts";
import { NetError } from "../../lib/error.ts";
import { runSliced } from "../../lib/scheduling/time-slice.ts";
import { listAttachedContainers } from "../evidence/agent/containers.ts";
import { createHostOrigin, type TraceOrigin } from "../trace/origin.ts";
import { findWorkloadAddresses } from "../trace/policy.ts";
import { type ResolverFiles, readContainerFiles } from "../trace/resolver-files.ts";

const DOCKER_TIMEOUT_MS = 3000;
/** Docker's syntax for names, which also covers IDs. */
const DOCKER_NAME = /^[a-zA-Z0-9][\w.-]*$/;

export interface OriginOptions extends ApiOptions {
  readonly from?: string;
}

/** Opens the container given by `--from`, or this node if `from` is undefined. Throws a NetError `not-found`. */
export async function openOrigin(app: App, options: OriginOptions): Promise<TraceOrigin> {
  const { kernel } = app;
  const { from } = options;
  if (from === undefined) return createHostOrigin(kernel);
  const container = await resolveContainer(app, options, from);
  const inside = openContainerKernel(kernel, container);
  const netns = findContainerNetns(kernel, container);

  let files: ResolverFiles | undefined;
  return {
    name: `container ${from}`,
    kernel: inside,
    // A container with host networking sends from the node's addresses.
    isContainer: netnsIdentity(netns) !== netnsIdentity("/proc/self/ns/net"),
    netns,
    get files() {
      files ??= readContainerFiles(netns);
      return files;
    },
    [Symbol.dispose]: () => inside.close(),
  };
}

/**
 * Replaces a container's address or its `NAME.FRAMEWORK` with the path of its network namespace, and the name or ID of
 * a running Docker container with its process ID. Returns any other value of `--from` unchanged. Throws a NetError
 * `not-found`.
 */
async function resolveContainer(app: App, options: ApiOptions, from: string): Promise<string> {
  const ip = tryParseIp(from);
  const resolved = ip === undefined ? await resolveDockerName(app, from) : from;
  if (ip === undefined && !/^[^/].*\./.test(resolved)) return resolved;
  const wanted = ip ? [formatIp(ip)] : await findWorkloadAddresses((path) => queryAgent(app, options, path), from);
  if (wanted.length === 0) return from;
  const containers = await runSliced(listAttachedContainers(app.kernel, []), systemClock);
  const found = containers.find(({ addresses }) => addresses.some((address) => wanted.includes(address)));
  if (found !== undefined) return found.path;
  throw new NetError("not-found", {
    tried: `find container ${from}`,
    said: `no container on this node has this ${ip ? "address" : "name"}`,
    remedy: "run the command as root on the container's node",
  });
}

async function resolveDockerName(app: App, from: string): Promise<string> {
  if (/^\d+$/.test(from) || !DOCKER_NAME.test(from) || findCniNetns(app.kernel, from) !== undefined) return from;
  const socket = app.inspectSettings().config.docker_socket;
  if (app.files.stat(socket) === undefined) return from;
  try {
    const pid = (await createDockerEngine(socket, DOCKER_TIMEOUT_MS).inspect(from))?.State.Pid ?? 0;
    return pid > 0 ? String(pid) : from;
  } catch (error) {
    if (!(error instanceof NetError)) throw error;
    app.out.note(`note: ${error.message}`);
    return from;
  }
}
