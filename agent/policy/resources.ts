import type { Host } from "../../host/cleanup/host.ts";
import type { ManagedResource } from "../../host/cleanup/resource.ts";
import { hasTable } from "../../kernel/nft/table-reader.ts";
import { POLICY_TABLE } from "../../policy/table/objects.ts";

export function listPolicyResources({ kernel }: Pick<Host, "kernel">): ManagedResource[] {
  if (!hasTable(kernel, POLICY_TABLE)) return [];
  const table = `table inet ${POLICY_TABLE}`;
  return [{ what: table, remove: () => kernel.nftables.run([`delete ${table}`]) }];
}
