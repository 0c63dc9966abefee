import { attributes, expression, textAttribute, u32 } from "../../nft/expression.ts";
import { type DirectStatement, directStatement } from "./syntax.ts";

// iptables rejects a whole table that has an nft conntrack match, so a rule in its tables must use its own extension.
// nft has no syntax for an extension, so all commands in the transaction must be direct.

/** The layout of struct xt_conntrack_mtinfo3, and its constants (linux/netfilter/xt_conntrack.h). */
const INFO = { revision: 3, bytes: 168, matchFlags: 146, stateMask: 150 } as const;
const MATCH_STATE = 1;
const STATES = { ESTABLISHED: 0x02, RELATED: 0x04, DNAT: 0x80 } as const;

/** Is `-m conntrack --ctstate`, which matches any of the states. */
export function hasIptablesState(...states: (keyof typeof STATES)[]): DirectStatement {
  const info = new Uint16Array(INFO.bytes / 2);
  info[INFO.matchFlags / 2] = MATCH_STATE;
  info[INFO.stateMask / 2] = states.reduce((sum, state) => sum | STATES[state], 0);
  return directStatement('xt match "conntrack"', () => [
    expression(
      "match",
      attributes(textAttribute(1, "conntrack"), u32(2, INFO.revision), (writer) =>
        writer.attribute(3, new Uint8Array(info.buffer)),
      ),
    ),
  ]);
}
