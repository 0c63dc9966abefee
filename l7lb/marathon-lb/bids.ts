import type { Bid, Claim } from "../../inventory/claims/claim.ts";
import { DEFAULT_GROUP, type L7Labels } from "../../inventory/l7-labels.ts";
import { claimantOf, type RegisteredTask } from "../../inventory/task.ts";
import { memoWeak } from "../../lib/collections/memo.ts";
import type { Listener, Route } from "../pool.ts";
import { normalizePath } from "../request.ts";
import { isExposed, type Labels, parseGroups, readPort, readTaskLabels } from "./port.ts";

// Every node reads the claims in layer 7 labels, so that the order of claims is known before a load balancer starts.

type Request = Pick<Bid, "claim" | "weight">;

/** The hostnames and the service port of one task port, for these load balancer groups. */
interface Exposure {
  readonly groups: readonly string[];
  readonly routes: readonly Pick<Route, "host" | "path" | "weight">[];
  readonly listener: Pick<Listener, "address" | "port"> | undefined;
}

/** A port keeps its claims while an invalid label closes it, so that its traffic does not pass to another group. */
export function listL7Bids(task: RegisteredTask): Bid[] {
  if (task.body.l7 === undefined) return [];
  const claimant = claimantOf(task, true);
  const { labeled, ungrouped } = readRequests(task.body.l7);
  return [...labeled, ...(task.runtime === "mesos" ? [] : ungrouped)].map((request) => ({ ...request, claimant }));
}

/** Paths that differ only in case or in their escapes are one claim, because they can match the same requests. */
export function toRouteClaim({ host, path }: Pick<Route, "host" | "path">, scope: string): Claim {
  const normal = encodeURI(Buffer.from(normalizePath(path), "latin1").toString().toLowerCase());
  return { kind: "route", name: `${host}${normal}`, scope, target: host };
}

export function toPortClaim({ address, port }: Pick<Listener, "address" | "port">, scope: string): Claim {
  return { kind: "port", name: address === "" ? `${port}` : `${port} on ${address}`, scope, target: `:${port}` };
}

/** Outside Mesos, a hostname label is enough to select the default group. */
const readRequests = memoWeak((l7: L7Labels): Readonly<Record<"labeled" | "ungrouped", readonly Request[]>> => {
  const labels = readTaskLabels(l7);
  const exposures = [...listLabeledPorts(labels), ...listAutoPoolPorts(labels)];
  const hasHostname = exposures.some(({ routes }) => routes.length > 0);
  const needsDefault = hasHostname && exposures.every(({ groups }) => groups.length === 0);
  return {
    labeled: exposures.flatMap((each) => each.groups.flatMap((group) => toRequests(each, group))),
    ungrouped: needsDefault ? exposures.flatMap((each) => toRequests(each, DEFAULT_GROUP)) : [],
  };
});

function toRequests({ routes, listener }: Exposure, scope: string): Request[] {
  const requests = routes.map((route) => ({ claim: toRouteClaim(route, scope), weight: route.weight }));
  return listener === undefined ? requests : [...requests, { claim: toPortClaim(listener, scope) }];
}

function listLabeledPorts(labels: Labels): Exposure[] {
  const indexes = Object.keys(labels).flatMap((name) => /^HAPROXY_(\d{1,4})_(?:VHOST|PORT)$/.exec(name)?.[1] ?? []);
  const grouped = isExposed(labels) ? { HAPROXY_GROUP: labels["edgelb.template"] ?? "default", ...labels } : labels;
  return [...new Set(indexes)].flatMap((index) => {
    const invalid = new Set<string>();
    const port = readPort(grouped, Number(index), ({ label }) => void invalid.add(label));
    if (port.enabled === false) return [];
    const paths = port.paths.length === 0 ? ["/"] : port.paths;
    const hosts = invalid.has(`HAPROXY_${index}_PATH`) || port.mode === "tcp" ? [] : port.hosts;
    return {
      groups: port.groups,
      routes: hosts.flatMap((host) => paths.map((path) => ({ host, path, weight: port.weight }))),
      listener: port.port === undefined ? undefined : { address: port.address, port: port.port },
    };
  });
}

function listAutoPoolPorts(labels: Labels): Exposure[] {
  if (!isExposed(labels)) return [];
  // The parser needs most of the pool compiler, which few clusters use.
  const { readGroups } = require("../edge-lb/auto-pool-group.ts") as typeof import("../edge-lb/auto-pool-group.ts");
  const groups = parseGroups(labels["HAPROXY_GROUP"] ?? labels["edgelb.template"] ?? "default");
  return readGroups(labels).flatMap(({ protocol, port, rules, problems }): Exposure | [] => {
    if (port !== undefined) return { groups, routes: [], listener: { address: "", port } };
    if (!protocol.startsWith("HTTP") || problems.some(({ label }) => /\.frontend\.(?:rules|port)$/.test(label)))
      return [];
    const routes = rules.map(({ host = "*", pathBegin = "/" }) => ({ host, path: pathBegin, weight: 0 }));
    return { groups, routes, listener: undefined };
  });
}
