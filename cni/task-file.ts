import { parseObjectOrEmpty, readArray } from "../lib/formats/lenient-json.ts";
import { isObject } from "../lib/formats/object.ts";
import type { Files } from "../lib/storage/files.ts";

/** Removes addresses from the task file of a Podman container, and removes the file with its last address. */
export function withdrawTaskAddresses(files: Files, path: string, isWithdrawn: (address: string) => boolean): void {
  const bytes = files.read(path);
  if (bytes === undefined) return;
  const file = parseObjectOrEmpty(new TextDecoder().decode(bytes));
  const tasks = readArray(file, "tasks")
    .filter(isObject)
    .map((task) => ({
      ...task,
      addresses: readArray(task, "addresses").filter((text) => typeof text === "string" && !isWithdrawn(text)),
    }));
  if (tasks.every(({ addresses }) => addresses.length === 0)) files.remove(path);
  else files.replace(path, `${JSON.stringify({ ...file, tasks }, null, 2)}\n`, 0o644);
}
