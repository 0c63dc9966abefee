import type { Overlay } from "../../../cluster/networks/cluster.ts";
import { type FlatKeys, sortAddresses } from "../../../cluster/networks/flat.ts";
import { formatIp, formatPrefix, isNetwork, type Prefix, tryParseIp, tryParsePrefix } from "../../../lib/address.ts";
import { NetError } from "../../../lib/error.ts";
import type { EnsureRequest, NetworkRequest, NetworkSpec } from "../../api/networks.ts";

type Request = Extract<NetworkRequest, { action: "create" | "update" }>;

const LAYOUT_KEYS = ["subnet", "gateway", "dynamic"] as const;

/**
 * Returns the keys of a flat network after the request, or undefined if the network is not flat. Only the static
 * addresses of an existing network can change, because Docker networks and containers depend on the rest.
 */
export function readFlatOptions(request: Request, before: Overlay | undefined, tried: string): FlatKeys | undefined {
  const { gateway = before?.gateway, dynamic = before?.dynamic, static: addresses = before?.static } = request;
  if (gateway === undefined && dynamic === undefined && addresses === undefined) return undefined;
  const invalid = [gateway ?? [], addresses ?? []].flat().find((text) => tryParseIp(text)?.family !== 4);
  if (invalid !== undefined)
    throw new NetError("invalid", { tried, reason: `${JSON.stringify(invalid)} is not an IPv4 address` });
  const range = dynamic === undefined ? undefined : tryParsePrefix(dynamic);
  if (dynamic !== undefined && (range?.ip.family !== 4 || !isNetwork(range))) {
    throw new NetError("invalid", {
      tried,
      reason: `${JSON.stringify(dynamic)} is not an IPv4 subnet without host bits`,
    });
  }
  if (before === undefined && request.subnet === undefined) {
    throw new NetError("invalid", {
      tried,
      reason: "gateway, dynamic and static require a subnet",
      remedy: "add --subnet",
    });
  }
  if (before !== undefined) requireSameLayout(request, before, tried);
  return {
    ...(gateway !== undefined && { gateway }),
    ...(range && { dynamic: formatPrefix(range) }),
    static: sortAddresses(addresses ?? []),
  };
}

function requireSameLayout(request: Request, { v4, gateway, dynamic }: Overlay, tried: string): void {
  const current = { subnet: v4 && formatPrefix(v4.subnet), gateway, dynamic };
  const isChanged = LAYOUT_KEYS.some((key) => (request[key] ?? current[key]) !== current[key]);
  if (gateway !== undefined && !isChanged) return;
  const reason =
    gateway === undefined
      ? "an existing network cannot become flat"
      : "the subnet, gateway and dynamic range of a flat network cannot change";
  throw new NetError("conflict", { tried, reason, remedy: "remove the network and create it again" });
}

/** Adds the default gateway, which is the first host address, as in Docker. */
export function completeFlatKeys(keys: FlatKeys, subnet: Prefix | undefined): FlatKeys {
  return { ...(subnet && { gateway: formatIp({ family: 4, value: subnet.ip.value + 1n }) }), ...keys };
}

/** Describes the first requested range or gateway that an existing network does not have. */
export function findFlatMismatch(network: NetworkSpec, request: EnsureRequest): string | undefined {
  // A request with a gateway describes the whole layout, so a missing dynamic range must match too.
  const keys = LAYOUT_KEYS.filter((each) => request.gateway !== undefined || request[each] !== undefined);
  const key = keys.find((each) => request[each] !== network[each]);
  return key && `the existing network has the ${key} setting ${network[key] ?? "none"}, not ${request[key] ?? "none"}`;
}
