import { HOOKS } from "../../kernel/packet-path/hooks.ts";
import { MARKS } from "../../kernel/packet-path/identifiers.ts";
import { PORTS } from "../../kernel/packet-path/rules/agent-fields.ts";
import { hasDirection, hasMark, setMark } from "../../kernel/packet-path/rules/agent-statements.ts";
import { DESTINATION, OUTPUT_LINK } from "../../kernel/packet-path/rules/fields.ts";
import { accept, goto, is, masquerade } from "../../kernel/packet-path/rules/statements.ts";
import type { Command } from "../../kernel/packet-path/rules/syntax.ts";
import { FAMILIES } from "../../lib/address.ts";
import {
  addRangeSet,
  defineChain,
  type FilteredOverlay,
  ifInSet,
  listRanges,
  matchVip,
  REQUEST,
} from "../filter-commands.ts";
import { WIREGUARD_DEVICE } from "./model.ts";

/** Exists while the overlay's table sends the connections of virtual IPs through the tunnel. */
export const BACKEND_CHAIN = "mark_backend";

/**
 * Returns the chains that mark the requests to every backend of a virtual IP outside the overlays. The mark selects the
 * table that routes the other nodes' own addresses through WireGuard, and has no effect on other destinations. The
 * backend keeps its address, so a port that is bound to one address works, and its node needs no rules. The client gets
 * the tunnel address, which makes the replies use the tunnel too.
 */
export function buildBackendCommands(overlays: readonly FilteredOverlay[], port: number | undefined): Command[] {
  const mark = setMark(MARKS.tunnel);
  const entry = [[hasDirection("original"), goto(BACKEND_CHAIN)]];
  return [
    ...FAMILIES.map((family) => addRangeSet("tunneled", family, listRanges(family, overlays))),
    ...defineChain(BACKEND_CHAIN, [
      // Most packets in this chain are WireGuard's own.
      ...(port === undefined ? [] : [[is(PORTS.udp.source, port), is(PORTS.udp.destination, port), accept]]),
      ...ifInSet([DESTINATION], "tunneled", accept),
      ...matchVip(mark),
      ...ifInSet(REQUEST.service, "direct", mark),
    ]),
    ...defineChain("backend_prerouting", entry, HOOKS.forwardedBackends.prerouting),
    ...defineChain("backend_output", entry, HOOKS.hostBackends.output),
    ...defineChain(
      "backend_postrouting",
      [[hasMark(MARKS.tunnel), is(OUTPUT_LINK, WIREGUARD_DEVICE), masquerade]],
      HOOKS.tunneledClients.postrouting,
    ),
  ];
}
