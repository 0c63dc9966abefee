import { readFileSync, readlinkSync } from "node:fs";
import { tryOr } from "../../lib/error.ts";

/** The /proc/PID entries that determine how a process resolves interface names, paths and PIDs. */
const NAMESPACE_LINKS = ["ns/net", "ns/mnt", "ns/pid", "root"];

/**
 * Returns the namespaces and root directory of a process, or undefined if the process has exited or is outside this PID
 * namespace.
 */
export function readNamespaces(pid: number): readonly string[] | undefined {
  return tryOr(() => NAMESPACE_LINKS.map((name) => readlinkSync(`/proc/${pid}/${name}`)), undefined);
}

/**
 * Compares the namespaces of a process with `own`, the CNI server's namespaces. Returns `mount` if only the mount
 * namespace differs. A process that has exited counts as `different`.
 */
export function compareNamespaces(pid: number, own: readonly string[] | undefined): "same" | "mount" | "different" {
  const namespaces = readNamespaces(pid);
  if (namespaces === undefined) return "different";
  const differences = NAMESPACE_LINKS.filter((_, index) => namespaces[index] !== own?.[index]).join();
  if (differences === "") return "same";
  return differences === "ns/mnt" ? "mount" : "different";
}

/** Returns the cgroup path of a process, which contains the name of its systemd unit. */
export function readCgroup(pid: number): string {
  return tryOr(
    () => /^\d+:(?:name=systemd)?:([!-~]{1,200})/m.exec(readFileSync(`/proc/${pid}/cgroup`, "utf8"))?.[1] ?? "unknown",
    "unknown",
  );
}
