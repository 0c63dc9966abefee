/** Entry point for loading nftables and conntrack lazily, because most CNI calls need neither. */

export { openNftables } from "./nft/libnftables.ts";
export { openConntrack } from "./packet-path/conntrack/client.ts";
