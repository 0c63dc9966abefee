import { type ContainerInspection, containerName, isOneOff } from "../../../inventory/adapters/docker/container.ts";
import { createDockerEngine } from "../../../inventory/adapters/docker/engine.ts";
import { identifyContainer } from "../../../inventory/adapters/docker/labels.ts";
import { describePodmanSocket } from "../../../inventory/adapters/podman/socket.ts";
import { type Identity, listIgnoredNames, OWN_LABELS } from "../../../inventory/identity.ts";
import { isVipLabel } from "../../../inventory/port-labels.ts";
import { shortenId, type Workload } from "../../../inventory/workload.ts";
import { memoWeak } from "../../../lib/collections/memo.ts";
import type { PolicyListBody } from "../../../policy/api/policies.ts";
import { parsePolicy } from "../../../policy/document.ts";
import type { Policy } from "../../../policy/model.ts";
import { formatSubject } from "../../../policy/selector.ts";
import { listSubjects } from "../../../policy/subjects.ts";
import type { UpgradeCheck, UpgradeContext } from "./check.ts";
import { listSelectionChanges } from "./selection-changes.ts";

// Only a container's own host can tell its labels from those of its image, so these checks cover only this host.

const ENGINE_TIMEOUT_MS = 10_000;
const SETTING = /^(?:HAPROXY_|L4LB_|edgelb\.|dcos\.)/;
const OUTCOMES = { matches: "starts to match", fallback: "is only a fallback for", none: "stops matching" } as const;

interface LocalContainer {
  readonly inspection: ContainerInspection;
  readonly identity: Identity;
  /** As the old agent reports it. */
  readonly workload: Workload;
}

export const CONTAINER_CHECKS: readonly UpgradeCheck[] = [
  {
    name: "containers that use the labels of their image",
    change: "a label that only the image supplies has no effect",
    stopsService: true,
    remedy: `recreate each container with the label ${OWN_LABELS}=NAME,NAME, which lists the labels to keep`,
    find: async (context) =>
      (await inspectTasks(context)).flatMap(({ inspection, identity: { ignored = {} } }) => {
        const names = listIgnoredNames(ignored).filter((name) => SETTING.test(name) || isVipLabel(name));
        return names.length === 0 ? [] : `${containerName(inspection)}: ${names.join(", ")}`;
      }),
  },
  {
    name: "containers of `compose run`",
    change: "a one-off container has no task name and receives no requests",
    stopsService: false,
    remedy: "start the containers that must serve requests with `compose up`",
    find: async (context) =>
      (await inspectTasks(context)).flatMap(({ inspection }) =>
        isOneOff(inspection) ? containerName(inspection) : [],
      ),
  },
  {
    name: "policies that match renamed containers or image labels",
    change: "a policy also selects a container by its names without labels, and a peer ignores the image's labels",
    stopsService: false,
    remedy: "check that the rules admit each container's clients, and select the container by `service`",
    async find(context) {
      const policies = await queryPolicies(context);
      if (policies.length === 0) return [];
      const { inventory } = await context.view();
      const subjects = (await inspectContainers(context)).flatMap(({ workload, identity: { labels = {}, ignored } }) =>
        listSubjects(inventory, { ...workload, labels, ignored }),
      );
      const lines = listSelectionChanges(policies, subjects).map(
        ({ policy, path, subject, now }) => `${path} of policy ${policy} ${OUTCOMES[now]} ${formatSubject(subject)}`,
      );
      return [...new Set(lines)].sort();
    },
  },
];

export async function queryPolicies(context: UpgradeContext): Promise<Policy[]> {
  const body = (await context.query("/v1/policies")) as PolicyListBody | undefined;
  return body?.policies.map(({ document }) => parsePolicy(document)) ?? [];
}

async function inspectTasks(context: UpgradeContext): Promise<LocalContainer[]> {
  return (await inspectContainers(context)).filter(({ workload }) => workload.tasks.length > 0);
}

export const inspectContainers = memoWeak(async ({ config, node, view }: UpgradeContext): Promise<LocalContainer[]> => {
  if (config.docker_tasks === "off") return [];
  const local = (await view()).inventory.values().filter((workload) => workload.node === node);
  const byId = new Map(local.map((workload) => [shortenId(workload.runtimeId), workload]));
  const found = new Map<string, LocalContainer>();
  for (const path of [config.docker_socket, config.podman_socket]) {
    if (!(await describePodmanSocket(path, path).isListening())) continue;
    const engine = createDockerEngine(path, ENGINE_TIMEOUT_MS);
    for (const id of await engine.list()) {
      const workload = byId.get(shortenId(id));
      const inspection = workload && (await engine.inspect(id));
      if (workload && inspection)
        found.set(id, { inspection, workload, identity: identifyContainer(inspection) ?? {} });
    }
  }
  return [...found.values()];
});
