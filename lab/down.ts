import { readdirSync, readFileSync, rmSync } from "node:fs";
import { isAlive, listProcessesIn, netnsIdentity, terminateProcesses } from "../agent/host/process.ts";
import { readStatus } from "../agent/status/status-file.ts";
import { LAB_HOST_LINKS, LOCK_DIRECTORY } from "../firewall/lock-directory.ts";
import { ignoreErrno, NetError } from "../lib/error.ts";
import { removeCgroups } from "./cgroup.ts";
import { listHostLinks } from "./host-locks.ts";
import { type LabContext, listLabNames, withLabLock } from "./lab.ts";
import { type LabLayout, labLayout, nodeLayout } from "./layout.ts";

const GRACE_MS = 2000;

/** Counts of the resources that {@link labDown} removed. */
export interface LabCleanupResult {
  readonly processes: number;
  readonly namespaces: number;
}

/**
 * Removes a lab. Stops all processes in its namespaces, then deletes the namespaces, including their network state, and
 * the lab directory. Inspects actual state instead of records, so it also cleans up after interrupted commands. Throws
 * if the lab does not exist.
 */
export async function labDown(context: LabContext, name: string): Promise<LabCleanupResult> {
  const layout = labLayout(context.root, name);
  const present = listLabNames(context.root);
  if (!present.includes(name)) {
    const reason = present.length === 0 ? "no lab is up" : `no such lab (existing labs: ${present.join(", ")})`;
    const remedy = present.length === 0 ? "no cleanup is needed" : "select a lab with --lab";
    throw new NetError("not-found", { tried: `remove lab ${name}`, reason, remedy });
  }
  return withLabLock(context, layout, async () => {
    const namespaces = listMountsBelow(layout.dir);
    if (namespaces.length === 0) rejectHiddenLab(context, layout, name);
    const processes = await terminateLabProcesses(namespaces, name);
    await removeCgroups(context.files, layout);
    for (const link of listHostLinks(context.files, layout)) context.files.remove(link);
    for (const path of namespaces) context.kernel.deleteNetns(path);
    rmSync(layout.dir, { recursive: true, force: true });
    for (const directory of [context.root, LAB_HOST_LINKS, LOCK_DIRECTORY]) removeIfEmpty(context, directory);
    return { processes, namespaces: namespaces.length };
  });
}

/** A lab's namespaces are visible only in the mount namespace in which it was started. */
function rejectHiddenLab({ files }: LabContext, layout: LabLayout, name: string): void {
  const agent = readdirSync(layout.dir, { withFileTypes: true })
    .filter((entry) => entry.isDirectory())
    .flatMap((entry) => readStatus(files, nodeLayout(layout, entry.name).runDir)?.process ?? [])
    .find((candidate) => isAlive(candidate) && listMountsBelow(layout.dir, candidate.pid).length > 0);
  if (agent === undefined) return;
  const remedy = `run \`nsenter --mount --target ${agent.pid} dcos-net lab down --lab ${name}\``;
  throw new NetError("busy", { tried: `remove lab ${name}`, reason: "it runs in another mount namespace", remedy });
}

async function terminateLabProcesses(namespaces: readonly string[], name: string): Promise<number> {
  const identities = new Set(namespaces.flatMap((path) => netnsIdentity(path) ?? []));
  // An unmounted namespace file is a regular file and matches no process. Always exclude this process's namespace.
  identities.delete(netnsIdentity("/proc/self/ns/net") ?? "");
  const found = listProcessesIn(identities).length;
  if (await terminateProcesses(() => listProcessesIn(identities), GRACE_MS)) return found;
  const survivors = listProcessesIn(identities).map(({ pid }) => pid);
  throw new NetError("busy", {
    tried: `remove lab ${name}`,
    reason: `these processes did not exit: ${survivors.join(", ")}`,
    remedy: "kill the processes, then try again",
  });
}

/** Removes a shared directory unless another lab or an installation uses it, or it is a mount point. */
function removeIfEmpty({ files }: LabContext, directory: string): void {
  ignoreErrno(["ENOTEMPTY", "EBUSY"], () => files.removeDirectory(directory));
}

/**
 * Lists the mount points below a directory. The mount point is field 5 of /proc/self/mountinfo, a file that escapes
 * whitespace in octal (proc(5)).
 */
function listMountsBelow(dir: string, pid: number | "self" = "self"): string[] {
  const lines = readFileSync(`/proc/${pid}/mountinfo`, "utf8").split("\n");
  const paths = lines.map((line) => line.split(" ")[4] ?? "");
  const decoded = paths.map((path) =>
    path.replace(/\\([0-7]{3})/g, (_, octal: string) => String.fromCharCode(Number.parseInt(octal, 8))),
  );
  return decoded.filter((path) => path.startsWith(`${dir}/`));
}
