import type { Config } from "../../agent/config/config.ts";
import { nameTask } from "../../inventory/local/names.ts";
import { register } from "../../inventory/merged/registrations.ts";
import type { Task } from "../../inventory/task.ts";
import type { LocalCertificate } from "../../l7lb/api/certificate-query.ts";
import type { PoolEntry } from "../../l7lb/api/l7.ts";
import { parseGroups } from "../../l7lb/marathon-lb/port.ts";
import { listRequestedHostnames } from "../../l7lb/marathon-lb/service.ts";
import { resolveBalancedApplication } from "../../l7lb/marathon-lb/unit.ts";
import { type BackendEntry, explainOutage, isInService, type PoolProblem } from "../../l7lb/report.ts";
import { toWildcard } from "../../l7lb/tls/wildcard.ts";

/** A hostname that a label requests from this node. */
export interface Request {
  readonly hostname: string;
  /** The names of the applications, as in the pool's problems. */
  readonly applications: readonly string[];
}

export interface HostnameState {
  readonly hostname: string;
  readonly url: string;
  /** `planned` appears only in a dry run. `http-only` means that no certificate exists or will be ordered. */
  readonly state: "planned" | "serving" | "http-only" | "pending" | "failed";
  readonly problem?: string;
  readonly remedy?: string;
}

/** The local agent's reports, indexed so that assessing one hostname does not read those of the others. */
export interface Observation {
  readonly backendsByHostname: ReadonlyMap<string, readonly BackendEntry[]>;
  readonly errorsByApplication: ReadonlyMap<string, readonly PoolProblem[]>;
  readonly certificatesByName: ReadonlyMap<string, readonly LocalCertificate[]>;
}

export function indexObservation(
  { backends, problems }: Pick<PoolEntry, "backends" | "problems">,
  certificates: readonly LocalCertificate[],
): Observation {
  const backendsByHostname = new Map<string, BackendEntry[]>();
  for (const backend of backends)
    for (const hostname of listHostnames(backend)) backendsByHostname.getOrInsert(hostname, []).push(backend);
  const errors = problems.filter(({ isNote }) => !isNote);
  const used = certificates.filter(({ state }) => state !== "unused");
  return {
    backendsByHostname,
    errorsByApplication: Map.groupBy(errors, ({ object }) => object),
    certificatesByName: Map.groupBy(used, ({ name }) => name),
  };
}

export function listRequests(tasks: readonly Task[], config: Config): Request[] {
  const options = {
    groups: parseGroups(config.l7_groups),
    strict: config.l7_strict === "on",
  };
  const all = tasks
    .filter(({ state }) => state === "running")
    .flatMap((body) => listRequestedHostnames(body, options).map((hostname) => ({ hostname, body })));
  return [...Map.groupBy(all, ({ hostname }) => hostname)]
    .map(([hostname, group]) => ({ hostname, applications: group.map((task) => nameApplication(task.body)) }))
    .sort((a, b) => (a.hostname < b.hostname ? -1 : 1));
}

function nameApplication(task: Task): string {
  const body = { names: nameTask(task, undefined), tasks: [task] };
  return resolveBalancedApplication(register({ key: "", owner: "", version: 0, observedAt: 0, body }, task)).name;
}

function formatUrl(hostname: string, isTls: boolean, config: Config): string {
  const [scheme, port, standard] = isTls ? ["https", config.l7_https_port, 443] : ["http", config.l7_http_port, 80];
  return `${scheme}://${hostname}${port === standard ? "" : `:${port}`}/`;
}

export function planHostname(hostname: string, installed: ReadonlySet<string>, config: Config): HostnameState {
  const isCovered = config.l7_acme !== "" || installed.has(hostname) || installed.has(toWildcard(hostname));
  return { hostname, url: formatUrl(hostname, allowsTls(hostname, config) && isCovered, config), state: "planned" };
}

/** No certificate covers the label `*`, which matches any hostname. */
function allowsTls(hostname: string, config: Config): boolean {
  return config.l7_https_port !== 0 && hostname !== "*";
}

export function assessHostname(request: Request, observation: Observation, config: Config): HostnameState {
  const { hostname } = request;
  const certificate = selectCertificate(hostname, observation);
  const isTls = allowsTls(hostname, config) && (certificate ? certificate.source !== "none" : config.l7_acme !== "");
  const result = (state: HostnameState["state"], cause?: Pick<LocalCertificate, "problem" | "remedy">) => ({
    hostname,
    url: formatUrl(hostname, isTls, config),
    state,
    ...(cause?.problem !== undefined && { problem: cause.problem }),
    ...(cause?.remedy !== undefined && { remedy: cause.remedy }),
  });
  const backends = observation.backendsByHostname.get(hostname) ?? [];
  if (!backends.some(({ servers }) => servers.length > 0)) {
    const [error] = request.applications.flatMap((name) => observation.errorsByApplication.get(name)?.[0] ?? []);
    if (error === undefined) return result("pending", { problem: "the load balancer has no route to a task yet" });
    return result("failed", { problem: `${error.at ?? ""} ${error.problem}`.trim(), remedy: error.remedy });
  }
  if (certificate?.state === "failed" || certificate?.requiresHttps) return result("failed", certificate);
  const problem = explainUnready(backends);
  if (problem !== undefined) {
    return result("pending", { problem, remedy: `run \`dcos-net trace l7 ${formatUrl(hostname, false, config)}\`` });
  }
  if (!isTls) return result("http-only", certificate);
  if (certificate?.state === "valid") return result("serving");
  const remedy = "the agent keeps trying; check with `dcos-net certificate ls`";
  return result("pending", { problem: "the CA has not issued the certificate yet", remedy });
}

export function listHostnames({ reachedBy }: BackendEntry): Set<string> {
  return new Set(reachedBy.map((route) => route.replace(/\/.*/s, "")));
}

function explainUnready(backends: PoolEntry["backends"]): string | undefined {
  const loaded = backends.flatMap(({ servers }) =>
    servers.filter((each) => each.haproxy === "ok" && isInService(each)),
  );
  if (loaded.length === 0) return backends.map(explainOutage).find(Boolean) ?? "HAProxy has not loaded the route yet";
  // Without a health check, a task stays in service even if it or a policy refuses HAProxy.
  const errors = loaded.flatMap(({ connectError }) => connectError ?? []);
  return errors.length === loaded.length ? `HAProxy cannot connect to the task: ${errors[0]}` : undefined;
}

function selectCertificate(hostname: string, { certificatesByName }: Observation): LocalCertificate | undefined {
  const wildcards = certificatesByName.get(toWildcard(hostname))?.filter(({ source }) => source === "file");
  const covering = [...(wildcards ?? []), ...(certificatesByName.get(hostname) ?? [])];
  return covering.find(({ state }) => state === "valid") ?? covering[0];
}
