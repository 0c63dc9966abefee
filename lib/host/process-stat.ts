import { ignoreErrno } from "../error.ts";
import type { Files } from "../storage/files.ts";

export interface ProcessStat {
  /** `R` running, `S` sleeping, `D` disk wait, or `T` or `t` stopped. */
  readonly state: string;
  /** The start time in clock ticks since boot, which tells processes with the same PID apart. */
  readonly start: string;
}

/** Reads /proc/<pid>/stat (proc_pid_stat(5)). Returns undefined if the process has exited or is not visible. */
export function readProcessStat(files: Pick<Files, "read">, pid: number): ProcessStat | undefined {
  const text = new TextDecoder().decode(
    ignoreErrno(["ESRCH", "EACCES", "EPERM"], () => files.read(`/proc/${pid}/stat`)),
  );
  // The second field is the program's name in parentheses and may itself hold spaces and parentheses.
  const fields = text.slice(text.lastIndexOf(")") + 2).split(" ");
  const [state, start] = [fields[0], fields[19]];
  return state === undefined || "ZX".includes(state) || start === undefined ? undefined : { state, start };
}
