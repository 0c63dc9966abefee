import { isDcosMode } from "../../agent/config/dcos-mode.ts";
import type { RollbackContext, RollbackEffect } from "../../agent/rollback/effects.ts";
import { ManagedTable } from "../../kernel/packet-path/drift/managed-table.ts";
import { ISOLATION_TABLE } from "../../overlay/isolation.ts";

export function listRollbackEffects({ config, kernel: { nftables }, overlays }: RollbackContext): RollbackEffect[] {
  const effects: RollbackEffect[] = [];
  const names = overlays.flatMap(({ name, isolated }) => (isolated ? name : []));
  if (names.length > 0)
    effects.push({
      loss: `full isolation (${names.join(", ")}): virtual IPs, single-host networks and the underlay can reach isolated containers`,
    });
  // An earlier release cannot replace the table of a killed agent. Removing the table would suspend the isolation.
  const table = new ManagedTable(nftables, ISOLATION_TABLE);
  if (!isDcosMode(config) && table.exists()) {
    const what = `flush protection of table inet ${ISOLATION_TABLE}`;
    effects.push({ resource: { what, since: "0.3.0", remove: () => table.unprotect() } });
  }
  return effects;
}
