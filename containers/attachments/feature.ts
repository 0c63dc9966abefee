import { clusterFeature } from "../../agent/cluster/feature.ts";
import { AWAIT_ATTACHMENTS } from "../../agent/contracts/containers.ts";
import type { Feature } from "../../agent/feature.ts";
import { PODMAN_FRAMEWORK } from "../../inventory/adapters/file/podman-files.ts";
import { ATTACHMENT_RULES, OUTDATED_FILE_TASKS } from "./rules.ts";

/** Adds the containers that no runtime reports, and every container's published ports, to the inventory. */
export const attachmentsFeature: Feature = {
  name: "attachments",
  needs: [clusterFeature, "containers"],
  async start(context) {
    const { startAttachments } = await import("./start.ts");
    const { source } = context.get(clusterFeature);
    const reporter = startAttachments(context, source);
    return {
      state: {
        ...AWAIT_ATTACHMENTS.provide(() => (onPublished) => reporter.require(onPublished)),
        ...OUTDATED_FILE_TASKS.provide(() => source.taskLinks.listOutdatedFileTasks()),
      },
      stateChanged: () => reporter.requestIfWaiting(),
      stop: () => reporter.stop(),
    };
  },
  findings: {
    rules: ATTACHMENT_RULES,
    observe: (state) => ({
      podmanNotice: [...state.sources()].find(({ name }) => name === PODMAN_FRAMEWORK)?.notice,
      outdatedFileTasks: OUTDATED_FILE_TASKS.read(state),
    }),
  },
};
