import type { Cancel } from "../../lib/clock.ts";
import type { Kernel } from "../kernel.ts";
import { NETLINK_NETFILTER, Netlink } from "../netlink/netlink.ts";
import { encodeBatchFrame, encodeTable, TABLE_IS_OWNED } from "../nft/batch.ts";
import { HOOKS } from "./hooks.ts";
import { addChain, addRule } from "./rules/commands.ts";
import { hasStatus } from "./rules/statements.ts";
import type { Table } from "./rules/syntax.ts";

/** Some saved rulesets contain `dcos_nat`, and would fail to load if this table had that name. */
const TABLE: Table = { family: "inet", name: "dcos_nat_anchor" };

/**
 * The kernel tracks and translates open connections only while some table has rules that need it. Adds a table that
 * keeps both enabled through `flush ruleset`, until it is canceled or the process ends. `nft -f` rejects a whole file
 * that names this table, so add it only on request, or while a protected table has the same effect.
 */
export function openNatAnchor(kernel: Pick<Kernel, "enter">): Cancel {
  const contents = [
    addChain(TABLE, "translation", HOOKS.natAnchor.input),
    // No packet reaches this rule. Its existence keeps connection tracking enabled.
    addChain(TABLE, "tracking"),
    addRule(TABLE, "tracking", [hasStatus("dnat")]),
  ];
  const requests = [encodeTable(TABLE.family, TABLE.name, TABLE_IS_OWNED), ...contents.map((each) => each.toRequest())];
  const socket = kernel.enter(() => Netlink.open(NETLINK_NETFILTER));
  try {
    socket.transaction(requests, encodeBatchFrame());
    return () => socket.close();
  } catch (error) {
    socket.close();
    throw error;
  }
}
