import { readdirSync, readFileSync } from "node:fs";

/** Returns the CPU time of a process's current threads, in nanoseconds. */
export function readCpuNs(pid: number): number {
  const threads = `/proc/${pid}/task`;
  const readThread = (id: string) => Number.parseInt(readFileSync(`${threads}/${id}/schedstat`, "utf8"), 10);
  return readdirSync(threads).reduce((total, id) => total + readThread(id), 0);
}
