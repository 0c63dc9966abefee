import { fromWire, toWire } from "../../inventory/adapters/nomad/wire.ts";
import { keyOfTask } from "../../inventory/task.ts";
import { chooseTask, type TaskFact } from "../choose.ts";
import type { KindDefinition } from "../kind.ts";

export type { TaskFact };

export const tasks: KindDefinition<TaskFact> = {
  kind: "task",
  order: 4,
  body: fromWire,
  toWire,
  keyOf: keyOfTask,
  choose: chooseTask,
};
