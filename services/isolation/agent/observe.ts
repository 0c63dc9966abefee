import { isInDcosMode } from "../../../cluster/membership/protocol.ts";
import type { Overlay } from "../../../cluster/networks/cluster.ts";
import { overlayRange } from "../../../cluster/networks/subnet.ts";
import type { NodeView } from "../../../facts/view.ts";
import { formatVip } from "../../../l4lb/label.ts";
import { collectBackends, type VipRow } from "../../../l4lb/row.ts";
import { isSharedBackend } from "../../../l4lb/shared-backend.ts";
import { contains } from "../../../lib/address.ts";
import type { IsolationObservation } from "./rules.ts";

const MAX_MIXED_VIPS = 5;

/** Finds the gaps in the isolation of `isolated`, which lists the cluster's isolated overlays. */
export function observeIsolation(
  isolated: readonly Overlay[],
  nodes: Iterable<NodeView>,
  rows: Iterable<VipRow>,
): IsolationObservation {
  const dcosNodes = [...nodes].flatMap(({ fact: { body } }) => (isInDcosMode(body) ? body.name : []));
  const mixedVips = new Map<string, readonly string[]>();
  for (const row of rows) {
    const audiences = row.service.backends.length < 2 ? [] : listAudiences(isolated, row);
    if (audiences.length > 1) mixedVips.set(formatVip(row.vip), audiences.flatMap((name) => name ?? []).sort());
    if (mixedVips.size === MAX_MIXED_VIPS) break;
  }
  return {
    dcosNodes: dcosNodes.sort(),
    mixedVips: [...mixedVips].map(([vip, overlays]) => ({ vip, overlays })),
  };
}

/** Lists the overlays to which the row's backends are restricted. Undefined stands for an open backend. */
function listAudiences(isolated: readonly Overlay[], row: VipRow): (string | undefined)[] {
  const audiences = collectBackends(row).map((backend) => {
    const overlay = isolated.find((each) => {
      const range = overlayRange(each, backend.ip.family);
      return range !== undefined && contains(range.subnet, backend.ip);
    });
    return overlay === undefined || isSharedBackend(backend, row.service.protocol) ? undefined : overlay.name;
  });
  return [...new Set(audiences)];
}
