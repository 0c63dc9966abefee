import type { DiagnosisRule } from "../../agent/health/rule.ts";
import { StateSlot } from "../../agent/http/state-slot.ts";
import type { TaskLinks } from "../../inventory/local/task-links.ts";

export interface AttachmentObservations {
  /** The reason why the labels of attached Podman containers are not read. */
  readonly podmanNotice?: string | undefined;
  readonly outdatedFileTasks?: OutdatedFileTasks | undefined;
}

type OutdatedFileTasks = ReturnType<TaskLinks["listOutdatedFileTasks"]>;

export const OUTDATED_FILE_TASKS = new StateSlot<OutdatedFileTasks>("outdated file tasks");

export const ATTACHMENT_RULES: readonly DiagnosisRule<AttachmentObservations>[] = [
  {
    kind: "podman-labels-unread",
    severity: "notice",
    *find({ podmanNotice }) {
      if (podmanNotice === undefined) return;
      yield {
        object: "source podman",
        cause: podmanNotice,
        remedy:
          "to use labels for virtual IPs, routes and policies, enable and start podman.socket, or correct podman_socket and restart the agent",
      };
    },
  },
  {
    kind: "task-detached",
    severity: "notice",
    *find({ outdatedFileTasks = [] }) {
      for (const { name, address } of outdatedFileTasks)
        yield {
          object: `task ${name}`,
          cause: `a task file still has the task, but its container no longer has the address ${address}`,
          remedy:
            "start that container again, or remove the task from its file; to describe another container, add the task again afterward",
          impact: "the task has no names, traffic or policy rights",
        };
    },
  },
];
