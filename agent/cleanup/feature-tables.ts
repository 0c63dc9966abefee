import type { Kernel } from "../../kernel/kernel.ts";
import type { NftOutline } from "../../kernel/nft/nftables.ts";
import { ManagedTable } from "../../kernel/packet-path/drift/managed-table.ts";
import type { Table } from "../../kernel/packet-path/rules/syntax.ts";
import { profileOf } from "../../lib/dcos/profile.ts";
import { tryOr } from "../../lib/error.ts";
import type { Host } from "./host.ts";
import type { ManagedResource } from "./resource.ts";

type TableHost = Pick<Host, "config" | "kernel">;

export function hasTable({ config, kernel }: TableHost, name: string, family: Table["family"] = "inet"): boolean {
  return profileOf(config).nftables && new ManagedTable(kernel.nftables, name, { family }).exists();
}

/** Lists a table as a managed resource if it exists. */
export function listTable(
  host: TableHost,
  name: string,
  traits: Pick<ManagedResource, "isProtection"> = {},
  family: Table["family"] = "inet",
): ManagedResource[] {
  const remove = (): void => new ManagedTable(host.kernel.nftables, name, { family }).remove();
  return hasTable(host, name, family) ? [{ ...traits, what: `table ${family} ${name}`, remove }] : [];
}

/** Returns a table's structure, or undefined if the table does not exist or nftables is unavailable. */
export function readTableOutline(kernel: Kernel, family: string, table: string): NftOutline | undefined {
  return tryOr(() => kernel.nftables.outline(family, table), undefined);
}
