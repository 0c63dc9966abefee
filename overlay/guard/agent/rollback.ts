import { readTableOutline } from "../../../agent/cleanup/feature-tables.ts";
import { isDcosMode } from "../../../agent/config/dcos-mode.ts";
import type { RollbackContext, RollbackEffect } from "../../../agent/rollback/effects.ts";
import { ADDRESS_BINDING } from "../../../firewall/address-binding.ts";

export function listRollbackEffects({ config, kernel, overlays }: RollbackContext): RollbackEffect[] {
  if (isDcosMode(config)) return [];
  const effects: RollbackEffect[] = [];
  // A stopped agent may have removed the filter, so the setting decides.
  if (config.vxlan_filter !== "off" && overlays.length > 0)
    effects.push({ loss: "the VXLAN filter: hosts outside the cluster can send packets into the tunnel" });
  if (
    overlays.some(({ isolated }) => isolated) ||
    readTableOutline(kernel, ADDRESS_BINDING.family, ADDRESS_BINDING.name)
  )
    effects.push({ loss: "address binding: containers can forge their source addresses" });
  return effects;
}
