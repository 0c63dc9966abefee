import { hasUncheckedFields } from "../../history/migrations/podman.ts";
import { readArray, readString } from "../../lib/formats/lenient-json.ts";
import { defaultRouteFor, overlayNameOption, type PodmanNetwork, parseFlag } from "./network.ts";

/** The default metric of all routes in Podman's bridge driver. */
const PODMAN_METRIC = 100;

/**
 * Returns the container's routes in CNI format: those of the network's CNI configuration, changed by the `metric` and
 * `no_default_route` options, and the static routes.
 */
export function buildRoutes(network: PodmanNetwork, cni: Readonly<Record<string, unknown>>): readonly unknown[] {
  const given = readArray(cni["ipam"], "routes");
  // A route that was ignored until now could divert traffic that works, or fail the container's start.
  if (hasUncheckedFields(network)) return given;
  const { metric, no_default_route: noDefault = "false" } = network.options ?? {};
  // An overlay keeps its own metric, which ranks it against the container's other networks.
  const ownMetric = overlayNameOption(network) === undefined ? PODMAN_METRIC : undefined;
  const priority = metric === undefined ? ownMetric : Number(metric);
  const hasDefault = parseFlag(noDefault) !== true;
  const statics = (network.routes ?? []).map(({ destination: dst, gateway: gw, metric }) => ({
    dst,
    gw,
    priority: metric ?? PODMAN_METRIC,
  }));
  if (hasDefault && priority === undefined) return [...given, ...statics];
  const destinations = given.map((route) => readString(route, "dst") ?? "");
  const defaults = destinations.filter(isDefault);
  const others = given.filter((_, index) => !isDefault(destinations[index] ?? ""));
  // An open overlay reaches the other hosts through its default route, which may now be absent or lose to another.
  const overlayRanges = (others.length > 0 ? [] : readArray(cni, "ipMasqExclude"))
    .map(String)
    .filter((range) => defaults.includes(defaultRouteFor(range)))
    .filter((range) => statics.every(({ dst }) => dst !== range));
  return [
    ...others,
    ...overlayRanges.map((dst) => ({ dst, priority })),
    ...(hasDefault ? defaults.map((dst) => ({ dst, priority })) : []),
    ...statics,
  ];
}

function isDefault(destination: string): boolean {
  return destination === defaultRouteFor(destination);
}
