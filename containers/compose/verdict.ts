import type { Health } from "../../inventory/task.ts";
import { formatList } from "../../lib/log.ts";
import type { ContainerState, ProjectState, ProjectsReport } from "./api.ts";
import { describeState } from "./container-state.ts";
import type { GateRequest } from "./gate-request.ts";

/** Docker's exit status for a container that was running when its host or the daemon crashed. */
const LOST_EXIT_CODE = 255;

export interface Verdict {
  readonly outcome: "pass" | "fail" | "wait";
  readonly reason: string;
}

export interface VerdictInput {
  readonly project: string;
  readonly request: GateRequest;
  readonly report: ProjectsReport;
  /** The dependency's reachable containers in the inventory, which outlasts their node's agent. */
  readonly workloads: readonly { readonly node: string; readonly health: Health }[];
}

type Host = ProjectState & { readonly name: string };

/** Decides whether a service may start. Every replica of the dependency must meet the condition, as on one host. */
export function judgeDependency(input: VerdictInput): Verdict {
  const { project, request, report } = input;
  const own = report.nodes.find(({ self }) => self)?.projects.find((each) => each.project === project);
  const hosts = listHosts(report, project, request.dependency);
  if (hosts.length === 0) return judgeUnreported(input, own);
  const verdicts = hosts.flatMap((host) => judgeHost(host, request, own));
  const select = (outcome: Verdict["outcome"]) => verdicts.filter((each) => each.outcome === outcome);
  const outcome = (["fail", "wait"] as const).find((each) => select(each).length > 0) ?? "pass";
  return { outcome, reason: [...new Set(select(outcome).map(({ reason }) => reason))].join("; ") };
}

/** Returns the other nodes on which the service is placed, and those without a placement that have started it. */
function listHosts({ nodes }: ProjectsReport, project: string, service: string): Host[] {
  const states = nodes.flatMap(({ name, self, projects }) =>
    projects.flatMap((state) => (!self && state.project === project ? { ...state, name } : [])),
  );
  const placed = states.filter(({ here }) => here?.includes(service));
  const isStarted = ({ containers, services }: Host): boolean =>
    // A stopped container may be left from the time before the service was placed.
    services.some(({ name }) => name === service) ||
    (placed.length === 0 && containers.some((each) => each.service === service));
  return [...placed, ...states.filter((host) => host.here === undefined && isStarted(host))];
}

function judgeHost(host: Host, { dependency, condition }: GateRequest, own: ProjectState | undefined): Verdict[] {
  const subject = `${dependency} on ${host.name}`;
  const containers = host.containers.filter(({ service }) => service === dependency);
  if (containers.length === 0)
    return [{ outcome: "wait", reason: `${subject} has not been started; run Compose's up command there` }];
  const [ours, theirs] = [own, host].map((state) => state?.files.map(({ digest }) => digest) ?? []);
  const isComparable = [ours, theirs].every((digests) => digests?.length && !digests.includes(undefined));
  const filesDiffer = isComparable && String(ours) !== String(theirs);
  return containers.map((container) => {
    const outcome = judgeContainer(container, condition);
    const lacksCheck = condition === "service_healthy" && container.state === "running" && !container.health;
    const reason = `${subject}: ${lacksCheck ? "no health check" : describeState(container)}`;
    // The result of an earlier deployment says nothing about this one, and the host's next `up` replaces it. That
    // command can leave a running container alone, so its success counts.
    if (outcome === "wait" || (outcome === "pass" && container.state === "running")) return { outcome, reason };
    if (filesDiffer)
      return { outcome: "wait", reason: `${reason}, but the Compose files there differ from this host's` };
    if (container.isOutdated)
      return {
        outcome: "wait",
        reason: `${reason}, but the project has changed since; run Compose's up command there`,
      };
    return { outcome, reason };
  });
}

function judgeContainer(
  { state, health, exitCode }: ContainerState,
  condition: GateRequest["condition"],
): Verdict["outcome"] {
  if (state === "created") return exitCode === undefined ? "wait" : "fail";
  // On one host, `up` would start the container again.
  if (state === "stopped") return "wait";
  if (condition === "service_completed_successfully")
    return state !== "exited" ? "wait" : exitCode === 0 ? "pass" : "fail";
  if (state === "exited" && exitCode === LOST_EXIT_CODE) return "wait";
  if (condition === "service_started") return "pass";
  if (state === "restarting" || health === "starting") return "wait";
  return health === "healthy" ? "pass" : "fail";
}

/** Handles a dependency that none of the responding nodes has. */
function judgeUnreported({ request, report, workloads }: VerdictInput, own: ProjectState | undefined): Verdict {
  const { dependent, dependency, condition, isRequired } = request;
  const pass = (reason: string): Verdict => ({ outcome: "pass", reason });
  const silent = formatList(report.unknown.map(({ name }) => name));
  const running = workloads.filter(({ node }) => report.unknown.some(({ id }) => id === node));
  const isMet = ({ health }: (typeof running)[number]): boolean =>
    condition === "service_started" || (condition === "service_healthy" && health === "healthy");
  if (running.length > 0 && running.every(isMet))
    return pass(`${dependency} was running when its node's agent last reported`);
  const reason =
    report.unknown.length === 0
      ? `no node has ${dependency} in its placement`
      : `${dependency} may be on ${silent}, from which there is no report`;
  if (!isRequired) return pass(`${reason}, and it is optional`);
  // An `up` that has nothing to start must not hang because another host is down.
  if (report.unknown.length > 0 && own?.services.some(({ name }) => name === dependent))
    return pass(`${reason}, but ${dependent} is already running`);
  return { outcome: "wait", reason };
}
