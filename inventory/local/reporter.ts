import type { Changes } from "../../lib/collections/delta.ts";
import type { NetError } from "../../lib/error.ts";
import type { SubscriberOwner } from "../../lib/scheduling/subscribers.ts";
import type { NodeTable } from "../merged/site.ts";
import type { WorkloadReport } from "../record.ts";
import type { Report } from "../report-order.ts";
import type { RegisteredTask } from "../task.ts";
import type { Inventory } from "../workload.ts";
import type { TaskReports } from "./task-reports.ts";
import type { LocalWorkloads } from "./workloads.ts";

/** The node that reports its workloads. These are the parts of `NodeFacts` that this directory needs. */
export interface Reporter {
  readonly id: string;
  readonly publisher: RecordPublisher;
  readonly view: ClusterView;
}

/** See `Publisher`. */
export interface RecordPublisher {
  readonly tasks: TaskReports;
  readonly workloads: LocalWorkloads;
  readonly waiting: number;
  readonly problem: NetError | undefined;
  flush(): void;
}

/** See `FactView`. */
export interface ClusterView {
  snapshot(): { readonly inventory: Inventory; readonly nodes: NodeTable };
  subscribe(
    reader: (delta: { readonly registrations: Changes<RegisteredTask> }) => void,
    owner?: SubscriberOwner,
  ): () => void;
  ownedBy(owner: string, kind: "workload"): WorkloadReport[];
  taskReports(key: string): Report[];
  reportedByMasters(agent: string): Iterable<string>;
  listPollers(agent: string): string[];
  hasMasterStream(owner?: string): boolean;
  hasLiveMaster(): boolean;
  isCurrent(owner: string): boolean;
  setReach(settings: { readonly assumesRouted: boolean; readonly prefersOverlays: boolean }): void;
}
