import { BpfMap } from "../../../kernel/bpf/map.ts";
import { programInfoById } from "../../../kernel/bpf/program.ts";
import { invertTuple } from "../../../kernel/conntrack/linux.ts";
import type { Kernel } from "../../../kernel/kernel.ts";
import { FAMILIES, type Family } from "../../../lib/address.ts";
import { Terms } from "./control.ts";
import { EdgeTable } from "./edges/table.ts";
import { decodeEntry, decodeKey, decodeLeavingTuple } from "./entries.ts";
import { findFilters } from "./filters.ts";
import { ENTRY, MAPS, type MapName } from "./layout.ts";
import type { Connection } from "./model.ts";

/** What earlier runs have left in a network namespace. */
export interface Leftovers extends Disposable {
  readonly edges: readonly EdgeTable[];
  readonly connections: readonly (Connection & { readonly wasReset: boolean })[];
}

/**
 * Stops the attached programs, and takes their connections out of their maps. Nothing is pinned: the filters keep their
 * programs alive, and the programs their maps. Following these references finds the state of this namespace only.
 */
export function recoverLeftovers(kernel: Kernel): Leftovers {
  using open = new DisposableStack();
  const programIds = new Set(findFilters(kernel).map(({ programId }) => programId));
  // The maps of one run have the same control block.
  const runs = new Map<number, (name: MapName) => BpfMap | undefined>();
  for (const programId of programIds) {
    const mapIds = programInfoById(programId)?.maps ?? [];
    const openMap = (name: MapName): BpfMap | undefined =>
      mapIds.flatMap((id) => BpfMap.byId(id, MAPS[name]) ?? []).map((map) => open.adopt(map, () => map.close()))[0];
    const control = openMap("control");
    if (control !== undefined) new Terms(control).grant(0, 0);
    if (control !== undefined && openMap("edges4") !== undefined) runs.set(control.id, openMap);
  }
  const all = [...runs.values()].flatMap((openMap) => FAMILIES.map((family) => ({ family, openMap })));
  const edges = all.flatMap(({ family, openMap }) => {
    const [edgeMap, flowMap] = [openMap(`edges${family}`), openMap(`flows${family}`)];
    return edgeMap && flowMap ? new EdgeTable(family, edgeMap, flowMap) : [];
  });
  const connections = all.flatMap(({ family, openMap }) => {
    const map = openMap(`connections${family}`);
    return map === undefined ? [] : takeConnections(family, map);
  });
  const maps = open.move();
  return { edges, connections, [Symbol.dispose]: () => maps.dispose() };
}

/** Either direction describes the whole connection, so one that was only half inserted or deleted is found too. */
function takeConnections(family: Family, flows: BpfMap): Leftovers["connections"] {
  const { keys, values, count } = flows.dump();
  const connections = new Map<number, Leftovers["connections"][number]>();
  for (let index = 0; index < count; index++) {
    const value = values.subarray(index * ENTRY.bytes);
    const { id, isReply, ended } = decodeEntry(value);
    const arriving = decodeKey(family, keys.subarray(index * flows.spec.keyBytes));
    const opposite = invertTuple(decodeLeavingTuple(family, value));
    const [original, reply] = isReply ? [opposite, arriving] : [arriving, opposite];
    connections.set(id, { original, reply, wasReset: ended === "reset" || connections.get(id)?.wasReset === true });
  }
  flows.deleteMany(keys, count);
  return [...connections.values()];
}
