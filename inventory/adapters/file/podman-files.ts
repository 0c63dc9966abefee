/** The framework of Podman containers, which the netavark plugin registers by writing task files. */
export const PODMAN_FRAMEWORK = "podman";

const PODMAN_FILE = /^podman-[0-9a-f]{8}-[0-9a-f]+\.json$/;

/** File names include the boot ID, because a reboot removes containers without a teardown call. */
export function podmanFileName(bootId: string, containerId: string): string {
  return `${filePrefix(bootId)}${containerId.slice(0, 12)}.json`;
}

/** Returns undefined if task files are disabled. */
export function podmanFilePath(taskDir: string, bootId: string, containerId: string): string | undefined {
  return taskDir === "" ? undefined : `${taskDir}/${podmanFileName(bootId, containerId)}`;
}

/** Returns true if the file describes a Podman container that a reboot has ended. */
export function isPreviousBootFile(name: string, bootId: string): boolean {
  return PODMAN_FILE.test(name) && !name.startsWith(filePrefix(bootId));
}

function filePrefix(bootId: string): string {
  return `${PODMAN_FRAMEWORK}-${bootId.slice(0, 8)}-`;
}
