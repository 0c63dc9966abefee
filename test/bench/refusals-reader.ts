import { readFileSync, writeFileSync } from "node:fs";
import { messageOf } from "../../lib/error.ts";

// Reads one file in a fresh process, so that the peak memory belongs to that file, and prints the cost as JSON.
// Usage: refusals-reader.ts READER FILE

export interface Cost {
  readonly cpuMs: number;
  readonly megabytes: number;
  /** The message, unless the file was accepted. */
  readonly refusal?: string;
}

type Read = (path: string) => unknown;

/** Each entry loads a reader, which throws if it refuses the file. */
const READERS = {
  async tasks(): Promise<Read> {
    const { readDefinitions } = await import("../../inventory/adapters/file/text.ts");
    return (path) => {
      const content = readDefinitions(readFileSync(path), "input", { id: "node-a", addresses: ["10.1.0.1"] });
      const problem = "problem" in content ? content.problem : content.refused[0];
      if (problem !== undefined) throw new Error(problem.reason);
    };
  },
  async policies(): Promise<Read> {
    const { readPolicyFiles } = await import("../../policy/cli/files.ts");
    return (path) => readPolicyFiles([path], () => {});
  },
  async settings(): Promise<Read> {
    const { readConfig } = await import("../../agent/config/config.ts");
    const { SCHEMA } = await import("../../cli/features.ts");
    return (file) => readConfig(SCHEMA, { text: readFileSync(file), file, env: {} });
  },
  async nodes(): Promise<Read> {
    const { readObject } = await import("../../cluster/networks/section.ts");
    return (path) => readObject(readFileSync(path), path);
  },
  async pool(): Promise<Read> {
    const { parseFileContent } = await import("../../lib/formats/document.ts");
    const { reviewDefinition } = await import("../../l7lb/edge-lb/review.ts");
    return (path) => {
      const { errors } = reviewDefinition(parseFileContent(readFileSync(path), path));
      if (errors.length > 0) throw new Error(JSON.stringify(errors));
    };
  },
  async compose(): Promise<Read> {
    const { parseModel } = await import("../../containers/compose/model.ts");
    return (path) => parseModel(readFileSync(path, "utf8"));
  },
  async cni(): Promise<Read> {
    const { parseConfig } = await import("../../cni/config.ts");
    return (path) => parseConfig(readFileSync(path));
  },
  async backup(): Promise<Read> {
    const { parseClusterBackup } = await import("../../cluster/backup/format.ts");
    return (path) => parseClusterBackup(readFileSync(path), path);
  },
  async api(): Promise<Read> {
    const { readJson } = await import("../../agent/http/body.ts");
    const options = { method: "POST", headers: { "Content-Type": "application/json" } };
    return (path) => readJson(new Request("http://localhost/", { ...options, body: readFileSync(path) }), "POST /");
  },
};

export type Reader = keyof typeof READERS;

function readPeakMegabytes(): number {
  return Number(/^VmHWM:\s*(\d+)/m.exec(readFileSync("/proc/self/status", "utf8"))?.[1]) / 1000;
}

const [reader, path = ""] = process.argv.slice(2);
const read = await READERS[reader as Reader]();
// Resets the peak to the current size. See proc_pid_clear_refs(5).
writeFileSync("/proc/self/clear_refs", "5");
const [memory, start] = [readPeakMegabytes(), process.cpuUsage()];
const refusal = await Promise.try(read, path).then(() => undefined, messageOf);
const { user, system } = process.cpuUsage(start);
console.log(JSON.stringify({ cpuMs: (user + system) / 1000, megabytes: readPeakMegabytes() - memory, refusal }));
