import { REFUSALS, type Refusal } from "../../agent/contracts/refusals.ts";
import type { FeatureFindings } from "../../agent/feature.ts";
import { listUnplacedPools } from "../api/pool-nodes.ts";
import { endpointOf } from "../pool.ts";
import { explainOutage, listBackendEntries, type PoolReport, type ServerEntry } from "../report.ts";
import { BALANCER_RULES, type BalancerObservations, type ObservedBalancer } from "./rules/balancers.ts";
import { CERTIFICATE_RULES, type TlsObservations } from "./rules/certificates.ts";
import { POOL_RULES, type PoolObservations } from "./rules/pools.ts";
import { L7_STATE, TLS_STATE } from "./state.ts";

const MAX_PROBLEMS_PER_POOL = 5;
const MAX_HOSTNAMES = 20;

type FindRefusal = (server: ServerEntry) => Refusal | undefined;

export const L7_FINDINGS: FeatureFindings<TlsObservations & BalancerObservations & PoolObservations> = {
  rules: [...CERTIFICATE_RULES, ...BALANCER_RULES, ...POOL_RULES],
  observe(state) {
    const tls = TLS_STATE.read(state);
    const checksPlacement = L7_STATE.read(state) !== undefined && state.isSettled();
    const unplacedPools = checksPlacement ? listUnplacedPools(state.facts(), state.pools()) : [];
    const findRefusal: FindRefusal = ({ ip, port }) =>
      REFUSALS.read(state)?.find({ client: state.self.id, server: ip, port, protocol: "tcp" });
    return {
      ...(tls && { tls }),
      unplacedPools,
      balancers: [...(L7_STATE.read(state)?.pools() ?? [])].map((report) => ({
        ...(tls?.startProblem !== undefined && { problem: tls.startProblem }),
        ...observeBalancer(report, findRefusal),
      })),
    };
  },
};

export function observeBalancer(report: PoolReport, findRefusal: FindRefusal = () => undefined): ObservedBalancer {
  const { name, balancer, problems } = report;
  const backends = listBackendEntries(report);
  const outages = backends.flatMap((backend) => {
    const cause = explainOutage(backend);
    if (cause === undefined) return [];
    // If the policies admit HAProxy to any task, the outage has another cause.
    const [first, ...others] = backend.servers.filter(({ weight }) => weight > 0);
    const refusal = first && others.every(findRefusal) ? findRefusal(first) : undefined;
    const isDrained = backend.servers.some(({ reason }) => reason === "drained");
    const details = { ...(isDrained && { isDrained }), ...(refusal && { refusal }) };
    return [{ backend: backend.name, cause, hostnames: listHostnames(report, backend.name), ...details }];
  });
  const unreachable = backends.flatMap(({ name: backend, servers }) =>
    servers.flatMap((server) =>
      server.connectError !== undefined && server.weight > 0
        ? { backend, server, error: server.connectError, refusal: findRefusal(server) }
        : [],
    ),
  );
  const problem = balancer()?.failure;
  const refused = [...problems()].filter(({ isNote }) => isNote !== true);
  const omitted = [outages, unreachable, refused].reduce(
    (sum, { length }) => sum + Math.max(0, length - MAX_PROBLEMS_PER_POOL),
    0,
  );
  return {
    pool: name,
    ...(problem !== undefined && { problem }),
    outages: outages.sort(faultsFirst).slice(0, MAX_PROBLEMS_PER_POOL),
    unreachable: unreachable
      .sort(faultsFirst)
      .slice(0, MAX_PROBLEMS_PER_POOL)
      .map(({ backend, server, error, refusal }) => ({
        backend,
        task: server.task,
        endpoint: endpointOf(server),
        error,
        ...(refusal && { refusal }),
        hostnames: listHostnames(report, backend),
      })),
    ...(omitted > 0 && { omitted }),
    refused: refused
      .sort((a, b) => Number(b.isBlocked === true) - Number(a.isBlocked === true))
      .slice(0, MAX_PROBLEMS_PER_POOL)
      .map(({ object, at, problem: message, remedy, isBlocked }) => {
        return {
          object,
          cause: at === undefined ? message : `${at} ${message}`,
          remedy,
          ...(isBlocked && { isBlocked }),
        };
      }),
  };
}

function faultsFirst(a: { refusal?: Refusal | undefined }, b: typeof a): number {
  return Number(a.refusal !== undefined) - Number(b.refusal !== undefined);
}

function listHostnames({ pool, balancer }: PoolReport, backend: string): string[] {
  const { routes, frontends } = balancer()?.pool() ?? pool();
  const all = [...routes, ...frontends.flatMap(({ rules = [] }) => rules)];
  return [...new Set(all.flatMap((route) => (route.backend === backend ? (route.host ?? []) : [])))].slice(
    0,
    MAX_HOSTNAMES,
  );
}
