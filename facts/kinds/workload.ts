import { keyOfRecord, type WorkloadReport } from "../../inventory/record.ts";
import { abridgeTasks, recordShape } from "../../inventory/record-shape.ts";
import { chooseWorkload } from "../choose.ts";
import type { KindDefinition } from "../kind.ts";
import { LIMIT } from "../limit.ts";

/** A container or host process. Key: the workload's ID. Owner: its node, and each Mesos master that observes it. */
export type WorkloadFact = WorkloadReport;

export const workloads: KindDefinition<WorkloadFact> = {
  kind: "workload",
  order: 4,
  maxBytes: LIMIT.workloadBytes,
  body: recordShape,
  toWire: abridgeTasks,
  keyOf: keyOfRecord,
  choose: chooseWorkload,
};
