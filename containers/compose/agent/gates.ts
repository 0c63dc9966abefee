import type { FeatureContext } from "../../../agent/feature.ts";
import type { ClusterSource } from "../../../cluster/source.ts";
import { type ContainerInspection, isRunning } from "../../../inventory/adapters/docker/container.ts";
import { COMPOSE_PROJECT, COMPOSE_SERVICE } from "../../../inventory/identity.ts";
import { isReachable } from "../../../inventory/reachable.ts";
import { isReplica } from "../../../inventory/workload.ts";
import { memoLast } from "../../../lib/collections/memo.ts";
import { messageOf } from "../../../lib/error.ts";
import { type Controller, startController } from "../../../lib/scheduling/controller.ts";
import { REST_MS } from "../../../lib/scheduling/rest.ts";
import { MAX_ITEMS, type ProjectState, type ProjectsReport } from "../api.ts";
import { answerDirectory, GATE_LABEL, type GateRequest, parseGateLabel } from "../gate-request.ts";
import { judgeDependency, type Verdict } from "../verdict.ts";

const POLL_MS = 500;
/** A gate can wait for days, and each check calls every node. This keeps the calls below 50 per second. */
const GAP_PER_NODE_MS = 20;
/** The first byte of an answer, and the start of its message. See gate-script.ts. */
const PREFIXES = { pass: "+starting", fail: "-failed", wait: "?waiting" } as const;
const MAX_REASON_LENGTH = 600;

export interface GateDependencies extends Pick<FeatureContext, "files" | "log" | "clock"> {
  readonly config: Pick<FeatureContext["config"], "run_dir">;
  readonly source: Pick<ClusterSource, "containers" | "facts">;
  readonly gather: (project: string) => Promise<ProjectsReport>;
}

interface RunningGate {
  /** The container's short ID, which is also its hostname and the name of its answer. */
  readonly id: string;
  readonly project: string;
  /** Undefined if the label is invalid. */
  readonly request: GateRequest | undefined;
}

/** Reports the state of their dependencies to this node's running gates. */
export function answerGates({ config, files, log, clock, source, gather }: GateDependencies): Controller {
  const directory = answerDirectory(config.run_dir);
  const list = memoLast(listRunningGates);
  let answered = new Set<string>();
  let nextCheckAt = 0;

  const answer = ({ id }: RunningGate, { outcome, reason }: Verdict): void => {
    const message = reason.replace(/\p{Cc}/gu, " ").slice(0, MAX_REASON_LENGTH);
    files.replace(`${directory}/${id}`, `${PREFIXES[outcome]}: ${message}\n${clock.monotonic()}\n`, 0o644);
  };
  const judge = ({ project, request }: RunningGate, report: ProjectsReport): Verdict => {
    if (request === undefined) return { outcome: "fail", reason: `the label ${GATE_LABEL} is invalid` };
    const candidates = report.unknown.length === 0 ? [] : [...source.facts.view.snapshot().inventory.containers()];
    const workloads = candidates
      .filter(({ labels }) => labels[COMPOSE_PROJECT] === project && labels[COMPOSE_SERVICE] === request.dependency)
      .filter((workload) => isReachable(workload) && isReplica(workload));
    return judgeDependency({ project, request, report, workloads });
  };
  const run = async (): Promise<void> => {
    const gates = list(source.containers());
    if (gates.length === 0 && answered.size === 0) return;
    const added = gates.filter(({ id }) => !answered.has(id));
    const ids = new Set(gates.map(({ id }) => id));
    files.makeDirectory(directory);
    for (const name of files.list(directory)) if (!ids.has(name)) files.remove(`${directory}/${name}`);
    // A gate gives up if it gets no answer at all, so it must not depend on a slow node for the first one.
    for (const gate of added) answer(gate, { outcome: "wait", reason: "querying the other nodes" });
    answered = ids;
    if (added.length === 0 && clock.monotonic() < nextCheckAt) return;
    const checks = [...Map.groupBy(gates, ({ project }) => project)].map(async ([project, group]) => {
      const report = await gather(project);
      nextCheckAt = clock.monotonic() + report.nodes.length * GAP_PER_NODE_MS;
      for (const gate of group) answer(gate, judge(gate, report));
    });
    await Promise.all(checks);
  };
  return startController(clock, {
    name: "gates",
    run,
    pace: [POLL_MS, REST_MS],
    minGapMs: POLL_MS,
    backoff: { first: POLL_MS, max: 10_000 },
    watch: () => list(source.containers()).length,
    isUnsettled: () => answered.size > 0,
    onFailure: (error) => log.warn("cannot answer the gates of Compose projects", { problem: messageOf(error) }),
  });
}

export function listWaits(
  containers: readonly ContainerInspection[],
  project: string,
): NonNullable<ProjectState["waits"]> {
  return listRunningGates(containers)
    .flatMap(({ request, ...gate }) =>
      request && gate.project === project ? { service: request.dependent, dependency: request.dependency } : [],
    )
    .slice(0, MAX_ITEMS);
}

function listRunningGates(containers: readonly ContainerInspection[]): RunningGate[] {
  return containers.filter(isRunning).flatMap(({ Id, Config }) => {
    const { [GATE_LABEL]: label, [COMPOSE_PROJECT]: project } = Config.Labels ?? {};
    if (label === undefined || project === undefined) return [];
    return { id: Id.slice(0, 12), project, request: parseGateLabel(label) };
  });
}
