import { type Document, readDocument } from "../../../lib/formats/document.ts";
import { DocumentError } from "../../../lib/formats/encoding.ts";
import { ShapeError } from "../../../lib/formats/shape.ts";
import type { Task } from "../../task.ts";
import type { LocalAgent } from "../agent.ts";
import { parseTaskDefinitions, type RefusedTask } from "./definition.ts";

/** An error in a task file. */
export interface FileProblem {
  /** Line and column are 1-based. */
  readonly line: number;
  readonly column: number;
  /** Key path, such as `tasks[3].ports[0].protocol`. Empty for syntax errors and whole-file errors. */
  readonly key: string;
  readonly reason: string;
}

/** An error that invalidates one task. */
export interface TaskProblem extends FileProblem, Omit<RefusedTask, "error"> {}

export type FileContent =
  { readonly tasks: readonly Task[]; readonly refused: readonly TaskProblem[] } | { readonly problem: FileProblem };

/** Returns the file's valid tasks and per-task errors, or one error if the whole file is invalid. */
export function readDefinitions(bytes: Uint8Array, stem: string, agent: LocalAgent): FileContent {
  try {
    const document = readDocument(bytes, "yaml");
    try {
      const { tasks, refused } = parseTaskDefinitions(document.value, stem, agent);
      return { tasks, refused: refused.map((task) => toTaskProblem(task, document)) };
    } catch (cause) {
      if (!(cause instanceof ShapeError)) throw cause;
      return { problem: { ...document.positionOf(cause.at), key: cause.at, reason: cause.problem } };
    }
  } catch (cause) {
    if (!(cause instanceof DocumentError)) throw cause;
    return { problem: { ...cause.position, key: "", reason: cause.reason } };
  }
}

/** Looks the position up on demand, because only a few of a file's invalid tasks are reported. */
function toTaskProblem({ error, ...task }: RefusedTask, document: Document): TaskProblem {
  return {
    get line() {
      return document.positionOf(error.at).line;
    },
    get column() {
      return document.positionOf(error.at).column;
    },
    key: error.at,
    reason: error.problem,
    ...task,
  };
}
