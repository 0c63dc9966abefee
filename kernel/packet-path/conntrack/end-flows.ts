import { FAMILIES, type Family, type Ip } from "../../../lib/address.ts";
import { hasErrno } from "../../../lib/error.ts";
import type { Conntrack, Flow, FlowDestination, FlowEnds } from "../../conntrack/conntrack.ts";
import type { Kernel } from "../../kernel.ts";

/**
 * Maximum number of destinations for which conntrack is queried individually. Above this limit, one unfiltered dump is
 * used. A filtered query takes a few milliseconds, whereas a dump takes a few milliseconds per thousand flows.
 */
const MAX_FILTERED_QUERIES = 4;
/** From this size on, decoding the whole conntrack table costs more than a second scan in the kernel. */
const MIN_FILTERED_FLOWS = 1000;
/** A kernel without nf_conntrack_netlink rejects every request with one of these errors. */
const UNSUPPORTED = ["EINVAL", "EOPNOTSUPP", "EPROTONOSUPPORT"];

/** The flows of one family, those with an original destination, or those whose client or server has an address. */
export type FlowScope =
  | { readonly family: Family }
  | { readonly destinations: readonly FlowDestination[] }
  | { readonly addresses: readonly Ip[] };

type FlowMatch = (flow: Flow) => boolean;

/** One pass over the conntrack table. */
interface Scan {
  readonly family: Family;
  readonly match: FlowMatch;
  readonly only?: FlowDestination;
}

/** Ends the matching flows in the scope. The next packet of each passes the NAT rules again. */
export function endFlows(conntrack: Conntrack, scope: FlowScope, isStale: FlowMatch = () => true): void {
  for (const { family, match, only } of planScans(scope, isStale)) conntrack.delete(family, match, only);
}

/** Like {@link endFlows}, but does not block. */
export async function endFlowsAsync(conntrack: Conntrack, scope: FlowScope, isStale: FlowMatch): Promise<void> {
  for (const { family, match, only } of planScans(scope, isStale)) await conntrack.deleteAsync(family, match, only);
}

/** Ends the matching flows that have neither NAT nor a reply, including those without ports. */
export function endUnansweredFlows(conntrack: Conntrack, family: Family, isStale: (ends: FlowEnds) => boolean): void {
  conntrack.deleteUnanswered(family, isStale);
}

/**
 * Ends all flows from and to addresses that are being released. An entry would otherwise keep translating and admitting
 * its packets for the next container with the address. Does nothing if the kernel cannot delete entries.
 */
export function endReleasedFlows(kernel: Kernel, addresses: readonly Ip[]): void {
  if (addresses.length === 0) return;
  const count = Number(kernel.sysctl("net/netfilter/nf_conntrack_count"));
  if (count === 0) return;
  const [source, ...others] = addresses.filter(({ family }) => family === 4);
  const isFiltered = count >= MIN_FILTERED_FLOWS && others.every(({ value }) => value === source?.value);
  try {
    for (const { family, match } of planScans({ addresses }, () => true)) {
      if (family === 6 || source === undefined || !isFiltered) kernel.conntrack.delete(family, match);
      else
        for (const direction of ["original", "reply"] as const)
          kernel.conntrack.delete(family, match, { direction, source });
    }
  } catch (error) {
    if (!UNSUPPORTED.some((errno) => hasErrno(error, errno))) throw error;
  }
}

function planScans(scope: FlowScope, isStale: FlowMatch): Scan[] {
  if ("family" in scope) return [{ family: scope.family, match: isStale }];
  return FAMILIES.flatMap((family) =>
    "addresses" in scope
      ? planAddressScans(family, scope.addresses, isStale)
      : planDestinationScans(family, scope.destinations, isStale),
  );
}

function planAddressScans(family: Family, addresses: readonly Ip[], isStale: FlowMatch): Scan[] {
  const values = new Set(addresses.flatMap((ip) => (ip.family === family ? ip.value : [])));
  const match: FlowMatch = (flow) =>
    (values.has(flow.source.value) || values.has(flow.replySource.value)) && isStale(flow);
  return values.size === 0 ? [] : [{ family, match }];
}

function planDestinationScans(family: Family, destinations: readonly FlowDestination[], isStale: FlowMatch): Scan[] {
  const own = destinations.filter(({ destination }) => destination.family === family);
  const byKey = new Map(own.map((each) => [identifyDestination(each), each]));
  const match: FlowMatch = (flow) => byKey.has(identifyDestination(flow)) && isStale(flow);
  if (byKey.size > MAX_FILTERED_QUERIES) return [{ family, match }];
  return Array.from(byKey.values(), (only) => ({ family, match, only }));
}

function identifyDestination({ protocol, destination, destinationPort }: FlowDestination): string {
  return `${protocol} ${destination.value} ${destinationPort}`;
}
