import type { FactView } from "../../facts/view.ts";
import { FileSource } from "../../inventory/adapters/file/source.ts";
import { watchDirectory } from "../../inventory/adapters/watch-directory.ts";
import { createPublishingSink } from "../../inventory/local/sink.ts";
import type { Services } from "../../lib/services.ts";
import { defaultAllocationRequest } from "../allocation/types.ts";
import { LocalFacts } from "../view/local-facts.ts";

export interface TaskViewOptions extends Pick<Services, "files" | "log" | "clock"> {
  /** Directory of task definitions. */
  readonly directory: string;
  readonly node: string;
  /** This node's canonical addresses in order of preference. */
  readonly addresses: readonly string[];
  readonly bootId: string;
}

export interface TaskView {
  readonly view: FactView;
  stop(): Promise<void>;
}

/** Creates a standalone view that contains only this node and the tasks from a directory of task files. */
export function createTaskView({ directory, node, addresses, bootId, files, log, clock }: TaskViewOptions): TaskView {
  const { view, publisher } = new LocalFacts({ id: node, clock, log });
  const allocationRequest = defaultAllocationRequest("master");
  const authority = { agents: [node] };
  publisher.put({
    kind: "node",
    key: node,
    body: { name: node, role: "agent", addresses, allocationRequest, versions: {}, authority },
  });
  publisher.flush();
  const agent = { id: node, addresses };
  const source = new FileSource({
    directory,
    agent,
    bootId,
    files,
    watch: watchDirectory,
    clock,
    random: Math.random,
  });
  source.start(createPublishingSink(publisher, (error) => log.warn("task refused", { error: error.message })));
  return { view, stop: () => source.stop() };
}
