import type { Files } from "../storage/files.ts";

export interface ProcessStat {
  /** `R` running, `S` sleeping, `D` disk wait, or `T` or `t` stopped. */
  readonly state: string;
  /** The start time in clock ticks since boot, which tells processes with the same PID apart. */
  readonly start: string;
}

/** Parses the text of /proc/<pid>/stat (proc_pid_stat(5)). Returns undefined if the process has exited. */
export function parseProcessStat(text: string): ProcessStat | undefined {
  // The second field is the program's name in parentheses and may itself hold spaces and parentheses.
  const fields = text.slice(text.lastIndexOf(")") + 2).split(" ");
  const [state, start] = [fields[0], fields[19]];
  return state === undefined || "ZX".includes(state) || start === undefined ? undefined : { state, start };
}

/** Returns undefined if the process has exited or is in another PID namespace. */
export function readProcessStat(files: Pick<Files, "read">, pid: number): ProcessStat | undefined {
  return parseProcessStat(new TextDecoder().decode(files.read(`/proc/${pid}/stat`)));
}
