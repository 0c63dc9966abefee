import type { Cancel } from "../../lib/clock.ts";
import { hasErrno } from "../../lib/error.ts";
import { NETLINK_NETFILTER, Netlink } from "../netlink/netlink.ts";
import { encodeBatchFrame, encodeCommands, encodeTable, redirectRequest, TABLE_IS_OWNED } from "../nft/batch.ts";

/**
 * `nft -f` rejects a whole file that names a table which another process owns. nft drops the trailing space when it
 * parses its own listing, so a saved ruleset names another table, and that table disappears when nft exits.
 */
export const NAT_ANCHOR_TABLE = "dcos_nat ";

const CONTENTS = [
  // A NAT chain on any hook makes the kernel translate on all hooks. This hook sees the fewest connections.
  "add chain inet anchor translation { type nat hook input priority 100; }",
  // No packet reaches this rule. Its existence keeps connection tracking enabled.
  "add chain inet anchor tracking",
  "add rule inet anchor tracking ct status dnat",
];

/** Implements `Nftables.anchorNat` in the current namespace. */
export function openNatAnchor(): Cancel | undefined {
  const contents = encodeCommands(CONTENTS, () => undefined);
  if (contents === undefined) throw new Error("the NAT anchor cannot be encoded");
  const requests = [
    encodeTable("inet", NAT_ANCHOR_TABLE, TABLE_IS_OWNED),
    ...contents.map((request) => redirectRequest(request, NAT_ANCHOR_TABLE)),
  ];
  const socket = Netlink.open(NETLINK_NETFILTER);
  try {
    socket.transaction(requests, encodeBatchFrame());
    return () => socket.close();
  } catch (error) {
    socket.close();
    // Kernels before 5.12 reject the flag.
    if (hasErrno(error, "EINVAL") || hasErrno(error, "EOPNOTSUPP")) return undefined;
    throw error;
  }
}
