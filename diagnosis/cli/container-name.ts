import type { App } from "../../agent/feature.ts";
import { createDockerEngine } from "../../facts/sources/docker-engine.ts";
import { findCniNetns } from "../../l4lb/agent/container-netns.ts";
import { NetError } from "../../lib/error.ts";

const DOCKER_TIMEOUT_MS = 3000;
/** Docker's syntax for names, which also covers IDs. */
const DOCKER_NAME = /^[a-zA-Z0-9][\w.-]*$/;

/**
 * Replaces the name or ID of a running Docker container with its process ID. Returns any other value of `--from`
 * unchanged.
 */
export async function resolveDockerName(app: App, from: string): Promise<string> {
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
