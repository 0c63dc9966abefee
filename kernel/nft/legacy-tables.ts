import { linuxFiles } from "../system/file.ts";
import { threadPath } from "../system/thread.ts";

/** Lists the tables of iptables-legacy in the calling thread's namespace. nftables cannot show their rules. */
export function listLegacyTables(): string[] {
  const read = (family: string) => new TextDecoder().decode(linuxFiles.read(threadPath(`net/${family}_tables_names`)));
  return ["ip", "ip6"].flatMap((family) => read(family).match(/\S+/g) ?? []);
}
