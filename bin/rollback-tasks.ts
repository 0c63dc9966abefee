import { statSync } from "node:fs";
import { type Content, listObjects, type PlannedEdit, planEdit, removeNewerKeys } from "../agent/rollback/documents.ts";
import { PORT_KEY_RELEASES, TASK_KEY_RELEASES } from "../inventory/adapters/file/definition.ts";
import { isTaskFileName } from "../inventory/adapters/file/source.ts";
import { normalizeTask } from "../inventory/adapters/file/spelling.ts";
import { isObject } from "../lib/formats/object.ts";
import { isBefore, type Release } from "../lib/releases.ts";
import type { Files } from "../lib/storage/files.ts";

/** Removes the keys for which the release would reject a task. */
export function convertTaskFiles(files: Files, directory: string, release: Release): PlannedEdit[] {
  const paths = (directory === "" ? [] : files.list(directory))
    .filter(isTaskFileName)
    .map((name) => `${directory}/${name}`);
  return paths
    .filter((path) => statSync(path, { throwIfNoEntry: false })?.isFile())
    .flatMap((path) =>
      planEdit(files, path, ({ tasks }) => listObjects(tasks).flatMap((task) => convertTask(task, release))),
    )
    .map((edit) => ({ ...edit, needsStoppedAgent: true }));
}

/** Earlier releases accept only the canonical spelling of a scalar. */
function respell(task: Content): string[] {
  const normalized = normalizeTask(task);
  if (Bun.deepEquals(normalized, task)) return [];
  Object.assign(task, normalized);
  return ["reformat values"];
}

function convertTask(task: Content, release: Release): string[] {
  const changes = [
    ...respell(task),
    ...removeNewerKeys(task, TASK_KEY_RELEASES, release),
    ...listObjects(task["ports"]).flatMap((port) => removeNewerKeys(port, PORT_KEY_RELEASES, release)),
  ];
  const labels = isObject(task["labels"]) ? Object.entries(task["labels"]) : [];
  if (!isBefore(release, "0.3.0") || !labels.some(([, value]) => /[\n\t]/.test(String(value)))) return changes;
  // A template can contain an access rule, so the task must not be exposed without it.
  task["labels"] = Object.fromEntries(labels.filter(([name]) => !name.startsWith("HAPROXY_")));
  return [...changes, `remove the HAPROXY labels of task ${task["name"]}, which has a multi-line template`];
}
