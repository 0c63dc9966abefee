import type { Host } from "../../host/cleanup/host.ts";
import type { ManagedResource } from "../../host/cleanup/resource.ts";
import { removeTable } from "../../kernel/nft/protected-table.ts";
import { hasTable } from "../../kernel/nft/table-reader.ts";
import { POLICY_TABLE } from "../../policy/table/objects.ts";

export function listPolicyResources({ kernel }: Pick<Host, "kernel">): ManagedResource[] {
  if (!hasTable(kernel, POLICY_TABLE)) return [];
  return [
    {
      since: "0.3.0",
      what: `table inet ${POLICY_TABLE}`,
      isProtection: true,
      remove: () => removeTable(kernel.nftables, POLICY_TABLE),
    },
  ];
}
