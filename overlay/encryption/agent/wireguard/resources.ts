import { listTable } from "../../../../agent/cleanup/feature-tables.ts";
import type { Host } from "../../../../agent/cleanup/host.ts";
import type { ManagedResource } from "../../../../agent/cleanup/resource.ts";
import { ENCRYPTION_TABLE, WIREGUARD_DEVICE } from "../../model.ts";
import { listUplinkFilters } from "./barrier.ts";
import { WireguardDevice } from "./device.ts";
import { markerPath } from "./marker.ts";

/** Lists the managed resources of the encrypted tunnel. The overlay lists the routes. */
export function wireguardResources({ config, kernel, files }: Host): ManagedResource[] {
  const device = new WireguardDevice(kernel, files);
  const marker = markerPath(config.run_dir);
  return [
    ...(device.exists() ? [{ what: `link ${WIREGUARD_DEVICE}`, remove: () => device.remove() }] : []),
    ...listTable({ config, kernel }, ENCRYPTION_TABLE, { isProtection: true }),
    ...listUplinkFilters(kernel).map((barrier) => ({ ...barrier, isProtection: true })),
    ...(files.stat(marker) === undefined
      ? []
      : [{ what: marker, isProtection: true, remove: () => void files.remove(marker) }]),
  ];
}
