import { readText } from "../../lib/storage/text-file.ts";

/** Lists the tables of iptables-legacy in the calling thread's namespace. nftables cannot show their rules. */
export function listLegacyTables(): string[] {
  return ["ip", "ip6"].flatMap(
    (family) => readText(`/proc/thread-self/net/${family}_tables_names`)?.match(/\S+/g) ?? [],
  );
}
