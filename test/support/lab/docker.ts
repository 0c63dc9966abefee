import { imageScript } from "../machine/image.ts";
import { retry } from "../wait.ts";
import type { ClusterLab } from "./cluster.ts";
import { LabState } from "./state.ts";

export const IMAGE = "busybox:test";

const imports = new LabState(() => new Map<number, Promise<void>>());
let containerCount = 0;

/** Starts one idle container on a host of a lab with `--docker`. Returns the path of its network namespace. */
export async function runDockerContainer(lab: ClusterLab, host: number, ...options: string[]): Promise<string> {
  await loadImage(lab, host);
  // Docker runs in a separate PID namespace, so identify the container by its unique sleep duration.
  const seconds = `${process.pid}${String(containerCount++).padStart(4, "0")}`;
  await lab.onHost(host, "docker", "run", "--detach", ...options, IMAGE, "sleep", seconds);
  // `docker run` can return before the container's first process has executed its command.
  const pid = await retry(() => Bun.$`pgrep -fx ${`sleep ${seconds}`}`.text());
  return `/proc/${pid.trim()}/ns/net`;
}

/** Makes {@link IMAGE} available on a host. */
export function loadImage(lab: ClusterLab, host: number): Promise<void> {
  return imports.get(lab).getOrInsertComputed(host, () => importImage(lab, host));
}

async function importImage(lab: ClusterLab, host: number): Promise<void> {
  const tar = lab.path(host, "rootfs.tar");
  await Bun.$`sh -ec ${imageScript(lab.path(host, "rootfs"), tar)}`.quiet();
  await lab.onHost(host, "docker", "import", tar, IMAGE);
}
