import type { Cancel } from "../../lib/clock.ts";
import { memoWeak } from "../../lib/collections/memo.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import type { ClusterDefinition } from "../definition/definition.ts";
import { type OverlaySpec, overlayKind, VTEP_KEY, type VtepSpec, vtepKind } from "../definition/kinds/overlay.ts";
import { settingKind } from "../definition/kinds/setting.ts";
import type { DefinitionReader } from "../definition/record-set.ts";
import { MAX_OVERLAYS } from "../networks/network-keys.ts";
import type { Tunnel } from "./fact-body.ts";
import { type OverlayNetwork, parseOverlayNetwork } from "./network.ts";
import { requireOverlaysFit } from "./overlay-entries.ts";
import { serializeNetwork } from "./stored.ts";

/** A change to the overlay configuration. An undefined spec removes the overlay. */
export interface NetworkChange {
  readonly vtep?: VtepSpec | undefined;
  readonly overlays: ReadonlyMap<string, OverlaySpec | undefined>;
}

export interface NetworkSpecs {
  readonly vtep: VtepSpec;
  readonly overlays: ReadonlyMap<string, OverlaySpec>;
}

export interface ResolvedNetwork {
  readonly network: OverlayNetwork;
  /** The records that cannot be applied, such as overlapping overlays from the two sides of a partition. */
  readonly conflicts: readonly { readonly overlay: string | undefined; readonly problem: string }[];
}

/**
 * Returns the configuration that the leader should apply. The result is the current configuration, `inForce`, with the
 * changes from the cluster definition applied.
 */
export function desiredNetwork(definition: DefinitionReader, inForce: OverlayNetwork): OverlayNetwork {
  return resolveNetwork(definition, inForce).network;
}

/** Returns the current tunnel settings, `inForce`, overridden by the VNI and port that an operator has set. */
export function desiredTunnel(definition: DefinitionReader, inForce: Tunnel): Tunnel {
  const read = (key: string, max: number): number | undefined => {
    const { value, seededAt } = definition.get(settingKind, key) ?? {};
    return seededAt === undefined && typeof value === "number" && value >= 1 && value <= max ? value : undefined;
  };
  return { vni: read("vxlan_vni", 0xff_ff_ff) ?? inForce.vni, port: read("vxlan_port", 0xff_ff) ?? inForce.port };
}

/** Calls `listener` whenever the result of {@link desiredNetwork} or {@link desiredTunnel} may have changed. */
export function subscribeToDesiredNetwork(definition: ClusterDefinition, listener: () => void): Cancel {
  const cancels = [
    definition.subscribe(overlayKind, listener),
    definition.subscribe(vtepKind, listener),
    definition.subscribe(settingKind, listener),
  ];
  return () => {
    for (const cancel of cancels) cancel();
  };
}

/** Applies all records to `inForce`. If the records conflict, the overlays that are already in effect win. */
export function resolveNetwork(definition: DefinitionReader, inForce: OverlayNetwork): ResolvedNetwork {
  const current = toSpecs(inForce).overlays;
  const vtep = definition.get(vtepKind, VTEP_KEY);
  const overlays = new Map<string, OverlaySpec | undefined>();
  for (const [name, { spec }] of [...definition.list(overlayKind)].sort(([a], [b]) => (a < b ? -1 : 1))) {
    const before = current.get(name);
    // The leader removes only overlays that are already disabled.
    const next = spec ?? (before?.enabled === true ? { ...before, enabled: false } : undefined);
    if (!Bun.deepEquals(next, before)) overlays.set(name, next);
  }
  if (overlays.size === 0 && (vtep === undefined || Bun.deepEquals(vtep, toSpecs(inForce).vtep))) {
    return { network: inForce, conflicts: [] };
  }
  try {
    return { network: changeNetwork(inForce, { vtep, overlays }), conflicts: [] };
  } catch {
    return applySeparately(inForce, { vtep, overlays });
  }
}

function applySeparately(inForce: OverlayNetwork, { vtep, overlays }: NetworkChange): ResolvedNetwork {
  let network = inForce;
  const conflicts: ResolvedNetwork["conflicts"][number][] = [];
  const apply = (overlay: string | undefined, change: NetworkChange): void => {
    try {
      network = changeNetwork(network, change);
    } catch (error) {
      conflicts.push({ overlay, problem: (error instanceof NetError && error.reason) || messageOf(error) });
    }
  };
  apply(undefined, { vtep, overlays: new Map() });
  for (const name of new Set([...inForce.overlays.map((overlay) => overlay.name), ...overlays.keys()])) {
    if (overlays.has(name)) apply(name, { overlays: new Map([[name, overlays.get(name)]]) });
  }
  return { network, conflicts };
}

/** Throws a NetError `invalid` if the result is not a valid configuration, or `exhausted` if it is too large. */
export function changeNetwork(
  network: OverlayNetwork,
  change: NetworkChange,
  tried = "change the overlays",
): OverlayNetwork {
  const current = toSpecs(network);
  const specs = new Map([...current.overlays, ...change.overlays]);
  const overlays = [...specs].flatMap(([name, spec]) => (spec === undefined ? [] : { name, ...spec }));
  if (overlays.length > MAX_OVERLAYS) {
    const reason = `a cluster can have at most ${MAX_OVERLAYS} networks`;
    throw new NetError("exhausted", { tried, reason, remedy: "remove unused networks; see `dcos-net network ls`" });
  }
  const changed = parseOverlayNetwork({ ...(change.vtep ?? current.vtep), overlays }, "the overlay configuration");
  requireOverlaysFit(changed.overlays, tried);
  return changed;
}

/** Splits a configuration into the canonical values of its records. */
export const toSpecs = memoWeak((network: OverlayNetwork): NetworkSpecs => {
  const { overlays, ...vtep } = serializeNetwork(network) as VtepSpec & {
    overlays: (OverlaySpec & { name: string })[];
  };
  return { vtep, overlays: new Map(overlays.map(({ name, ...spec }) => [name, spec])) };
});

export function storeNetworkChange(definition: ClusterDefinition, { vtep, overlays }: NetworkChange): void {
  if (vtep !== undefined) definition.put(vtepKind, VTEP_KEY, vtep);
  for (const [name, spec] of overlays) definition.put(overlayKind, name, spec === undefined ? {} : { spec });
}
