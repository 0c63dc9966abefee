import { bridgeName } from "../../cluster/networks/subnet.ts";
import { addSet, changeElement, type DirectSet, toKeys } from "../../kernel/packet-path/rules/sets.ts";
import type { Command, Table } from "../../kernel/packet-path/rules/syntax.ts";
import { READY_SET } from "../../lib/net/network-guard.ts";

/**
 * Returns the commands with which an inet table declares that its rules cover the overlays. The mere existence of the
 * table would prove nothing, because a saved ruleset can restore an outdated table at boot.
 */
export function buildReadyCommands(name: string, overlays: readonly string[]): Command[] {
  const table: Table = { family: "inet", name };
  const set: DirectSet = { name: READY_SET, key: ["ifname"] };
  const bridges = new Set(overlays.flatMap((overlay) => [bridgeName("m", overlay), bridgeName("d", overlay)]));
  return [addSet(table, set), ...toKeys(bridges).map((key) => changeElement("create", table, set, { key }))];
}
