import type { Hook } from "../../kernel/packet-path/hooks.ts";
import { INPUT_INDEX, OUTPUT_INDEX, SOURCE_TYPE } from "../../kernel/packet-path/rules/agent-fields.ts";
import { addToSet, translate } from "../../kernel/packet-path/rules/agent-statements.ts";
import { DESTINATION, OUTPUT_LINK, PROTOCOL } from "../../kernel/packet-path/rules/fields.ts";
import type { SetSpec } from "../../kernel/packet-path/rules/sets.ts";
import { inSet, is, leaveChain, masquerade } from "../../kernel/packet-path/rules/statements.ts";
import type { Rule } from "../../kernel/packet-path/rules/syntax.ts";
import type { Family } from "../../lib/address.ts";

/** The set of {@link MASQUERADE_RULES}. Each element pairs an interface with itself. */
export const LINKS_SET: SetSpec = { name: "links", key: ["iface_index", "iface_index"], dynamic: { size: 65_535 } };

/** The name is stored as the rule's comment, so drift detection need not parse rules. */
export interface NamedRule {
  readonly name: string;
  readonly rule: Rule;
}

export interface NamedChain {
  readonly name: string;
  readonly hook?: Hook;
  readonly rules: readonly NamedRule[];
}

/**
 * Postrouting NAT rules for load-balanced connections. The rules masquerade a connection if its replies could bypass
 * this node. By rule name, the cases are:
 * - `host`: a local process selected its source address before the backend was known.
 * - `link`, `turned`: the packet leaves through its input interface (hairpin), toward the client itself or a neighbor
 *   on its bridge. nft cannot compare interfaces, so the rules add `iif . iif` to a set and look up `iif . oif`.
 * - `bridged`: with net.bridge.bridge-nf-call-iptables, which Docker enables, a hairpin packet has no input interface.
 */
export const MASQUERADE_RULES: readonly NamedRule[] = [
  { name: "loopback", rule: [is(OUTPUT_LINK, "lo"), leaveChain] },
  { name: "host", rule: [is(SOURCE_TYPE, "local"), masquerade] },
  { name: "link", rule: [addToSet([INPUT_INDEX, INPUT_INDEX], LINKS_SET.name)] },
  { name: "turned", rule: [inSet([INPUT_INDEX, OUTPUT_INDEX], LINKS_SET.name), masquerade] },
  { name: "bridged", rule: [is(INPUT_INDEX, 0), masquerade] },
];

/**
 * Returns the input NAT statement for load-balanced UDP flows to a process on this node. It makes the node the client.
 * Many servers that listen on all addresses, including the userland proxy before Docker 28, let the kernel select the
 * source of a reply. A reply to a container would then come from its bridge's address, and would not match the flow.
 */
export function buildLocalUdpNat(family: Family): Rule {
  return [is(PROTOCOL, "udp"), translate("snat", family, DESTINATION)];
}
