import { bootId, isAlive, type ProcessId, terminateProcesses } from "../../../agent/host/process.ts";
import { NetError, tryOr } from "../../../lib/error.ts";
import { replaceSmallJson } from "../../../lib/storage/errors.ts";
import type { Files } from "../../../lib/storage/files.ts";

/** Time for a process to answer its pending queries after SIGTERM. */
const GRACE_MS = 5000;

/** The variable through which a restarted process learns why its previous run ended. */
export const FAILURE_VARIABLE = "DNS_PROCESS_FAILURE";

/** A process and its successor overlap, so they alternate between two names for their tables in containers. */
export const SLOTS = ["a", "b"] as const;
export type Slot = (typeof SLOTS)[number];

/** Identifies the process that answers the node's DNS queries. Some saved files name only that process. */
export interface Registration extends ProcessId {
  readonly supervised?: Supervision;
  /** The privileged parent of the process. */
  readonly broker?: ProcessId;
  /** The kernel's ID of the boot, because the run directory need not be a tmpfs. */
  readonly boot?: string;
  /** Unix time in milliseconds of the last contact with an agent. Absent while an agent updates the records. */
  readonly staleSince?: number | undefined;
}

export interface Supervision {
  readonly supervisor: ProcessId;
  readonly slot: Slot;
  /** Changes with the executable, and with the settings that a running process cannot apply. */
  readonly identity: string;
}

export function processDirectory(runDir: string): string {
  return `${runDir}/dns`;
}

export function socketPath(runDir: string, supervisor: ProcessId): string {
  return `${processDirectory(runDir)}/${supervisor.pid}.sock`;
}

/** A broker holds the lock of its slot until it exits. */
export function slotLockPath(runDir: string, slot: Slot): string {
  return `${processDirectory(runDir)}/${slot}.lock`;
}

export function savedTablesPath(runDir: string): string {
  return `${processDirectory(runDir)}/tables`;
}

/** Returns the name of a process's nftables table in each container. */
export function containerTable(slot: Slot): string {
  return `dcos_names_${slot}`;
}

function registrationPath(runDir: string): string {
  return `${runDir}/dns-linger.json`;
}

export function register(files: Files, runDir: string, registration: Registration): void {
  replaceSmallJson(files, registrationPath(runDir), registration, 0o644);
}

/**
 * Returns the registered process, even if it has ended. A damaged file identifies no process. `StateFile` is not used,
 * because its validator would add to the memory of the DNS process.
 */
export function readRegistration(files: Files, runDir: string): Registration | undefined {
  return tryOr(() => {
    const found: Registration = JSON.parse(new TextDecoder().decode(files.read(registrationPath(runDir))));
    return listProcesses(found).every(({ pid }) => Number.isInteger(pid) && pid > 1) ? found : undefined;
  }, undefined);
}

/** Returns the DNS process if it is running, or if its supervisor is about to restart it. */
export function findDnsProcess(files: Files, runDir: string): Registration | undefined {
  const found = readRegistration(files, runDir);
  return found !== undefined && listProcesses(found).some(isAlive) ? found : undefined;
}

/** Returns true if a DNS process is running, or has ended since the boot without an orderly stop. */
export function isDnsInService(files: Files, runDir: string): boolean {
  return findDnsProcess(files, runDir) !== undefined || readRegistration(files, runDir)?.boot === bootId();
}

/** Ends a DNS process, its broker and its supervisor. Throws a NetError `busy` if one of them survives. */
export async function terminateDnsProcess(registration: Registration): Promise<void> {
  const listRunning = (): ProcessId[] => listProcesses(registration).filter(isAlive);
  const { supervised, pid } = registration;
  // The supervisor's process group includes a restarted process that has not registered yet.
  if (supervised !== undefined && listRunning().length > 0)
    for (const signal of ["SIGTERM", "SIGCONT"]) tryOr(() => process.kill(-supervised.supervisor.pid, signal), false);
  if (await terminateProcesses(listRunning, GRACE_MS)) return;
  throw new NetError("busy", {
    tried: `stop DNS process ${pid}`,
    reason: "the process is still running",
    remedy: "try again",
  });
}

/** Removes the registration and the saved tables. Call this function only if no process will serve any longer. */
export function unregister(files: Files, runDir: string): void {
  files.remove(registrationPath(runDir));
  files.remove(savedTablesPath(runDir));
}

/** Ends the DNS process if there is one, and removes its files. */
export async function removeDnsProcess(files: Files, runDir: string): Promise<void> {
  const found = findDnsProcess(files, runDir);
  if (found !== undefined) await terminateDnsProcess(found);
  unregister(files, runDir);
  const directory = processDirectory(runDir);
  for (const name of files.list(directory)) files.remove(`${directory}/${name}`);
  files.removeDirectory(directory);
}

function listProcesses({ pid, start, supervised, broker }: Registration): ProcessId[] {
  return [...(supervised ? [supervised.supervisor] : []), ...(broker ? [broker] : []), { pid, start }];
}
