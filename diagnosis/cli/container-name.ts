import type { App } from "../../agent/feature.ts";
import { createDockerEngine } from "../../facts/sources/docker-engine.ts";
import { findCniNetns } from "../../l4lb/agent/container-netns.ts";
import { formatIp, tryParseIp } from "../../lib/address.ts";
import { systemClock } from "../../lib/clock.ts";
import { NetError } from "../../lib/error.ts";
import { runSliced } from "../../lib/time-slice.ts";
import { listAttachedContainers } from "../evidence/agent/containers.ts";

const DOCKER_TIMEOUT_MS = 3000;
/** Docker's syntax for names, which also covers IDs. */
const DOCKER_NAME = /^[a-zA-Z0-9][\w.-]*$/;

/**
 * Replaces a container's address with the path of its network namespace, and the name or ID of a running Docker
 * container with its process ID. Returns any other value of `--from` unchanged. Throws a NetError `not-found`.
 */
export async function resolveContainer(app: App, from: string): Promise<string> {
  const ip = tryParseIp(from);
  if (ip === undefined) return resolveDockerName(app, from);
  const containers = await runSliced(listAttachedContainers(app.kernel, []), systemClock);
  const found = containers.find(({ addresses }) => addresses.includes(formatIp(ip)));
  if (found !== undefined) return found.path;
  throw new NetError("not-found", {
    tried: `find container ${from}`,
    said: "no container on this node has this address",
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
