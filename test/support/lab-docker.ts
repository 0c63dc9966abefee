import type { ClusterLab } from "./cluster-lab.ts";
import { imageScript } from "./peer-image.ts";

const IMAGE = "busybox:test";

let started = 0;

/** Starts one idle container on a host of a lab with `--docker`. Returns the path of its network namespace. */
export async function runDockerContainer(lab: ClusterLab, host: number, ...options: string[]): Promise<string> {
  const tar = lab.path(host, "rootfs.tar");
  await Bun.$`sh -ec ${imageScript(lab.path(host, "rootfs"), tar)}`.quiet();
  await lab.onHost(host, "docker", "import", tar, IMAGE);
  // Docker runs in a separate PID namespace, so identify the container by its unique sleep duration.
  const seconds = `${process.pid}000${started++}`;
  await lab.onHost(host, "docker", "run", "--detach", ...options, IMAGE, "sleep", seconds);
  return `/proc/${(await Bun.$`pgrep -fx ${`sleep ${seconds}`}`.text()).trim()}/ns/net`;
}
