import { BpfMap } from "../../../kernel/bpf/map.ts";
import { programInfoById } from "../../../kernel/bpf/program.ts";
import { invertTuple } from "../../../kernel/conntrack/linux.ts";
import type { Kernel } from "../../../kernel/kernel.ts";
import { FAMILIES, type Family } from "../../../lib/address.ts";
import { STOPPED, writeTerms } from "./control.ts";
import type { Leftovers } from "./datapath.ts";
import { decodeEntry, decodeKey, decodeLeavingTuple } from "./entries.ts";
import { findFilters } from "./filters.ts";
import { ENTRY, MAPS, type MapName } from "./layout.ts";
import { ShortcutMaps } from "./shortcut/maps.ts";

/**
 * Nothing is pinned: the filters keep their programs alive, and the programs their maps. Following these references
 * finds the state of this network namespace and no other.
 */
export function recoverLeftovers(kernel: Kernel): Leftovers {
  const filters = findFilters(kernel);
  const programIds = new Set(filters.map(({ programId }) => programId));
  const mapIds = new Set([...programIds].flatMap((id) => programInfoById(id)?.maps ?? []));
  using open = new DisposableStack();
  const openAll = (name: MapName): BpfMap[] =>
    [...mapIds].flatMap((id) => BpfMap.byId(id, MAPS[name]) ?? []).map((map) => open.adopt(map, () => map.close()));
  for (const control of openAll("control")) writeTerms(control, STOPPED);
  for (const terms of openAll("terms")) new ShortcutMaps(() => terms).stop();
  return {
    links: [...new Set(filters.map(({ link }) => link))],
    connections: FAMILIES.flatMap((family) => openAll(`flows${family}`).flatMap((map) => readConnections(family, map))),
  };
}

/** Either direction describes the whole connection, so one that was only half inserted or deleted is found too. */
function readConnections(family: Family, flows: BpfMap): Leftovers["connections"] {
  const { keys, values, count } = flows.dump();
  const connections = new Map<number, Leftovers["connections"][number]>();
  for (let index = 0; index < count; index++) {
    const value = values.subarray(index * ENTRY.bytes);
    const { id, isReply, ended } = decodeEntry(value, { generation: 0, nowNs: 0n });
    const arriving = decodeKey(family, keys.subarray(index * flows.spec.keyBytes));
    const opposite = invertTuple(decodeLeavingTuple(family, value));
    const [original, reply] = isReply ? [opposite, arriving] : [arriving, opposite];
    connections.set(id, { original, reply, wasReset: ended === "reset" || connections.get(id)?.wasReset === true });
  }
  return [...connections.values()];
}
