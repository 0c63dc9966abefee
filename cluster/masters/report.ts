import type { MastersReport } from "../allocation/operations.ts";
import { liveMasters, type MastersMember, nodeName } from "./context.ts";
import { type AllocationConflict, isRouted } from "./records.ts";

export function buildReport(member: MastersMember, conflicts: readonly AllocationConflict[]): MastersReport {
  const masters = liveMasters(member);
  const view = member.view.snapshot();
  return {
    hasMaster: masters.length > 0,
    ...(masters.length > 0 && masters.every(({ body }) => body.standby) && { areAllWaiting: true }),
    conflicts: conflicts.map(({ nodes: [first, second], addresses }) => {
      const [holder, node] = isRouted(view, second) && !isRouted(view, first) ? [second, first] : [first, second];
      return {
        node,
        name: nodeName(member, node),
        isAlive: member.isAlive(node),
        holder: nodeName(member, holder),
        addresses,
      };
    }),
  };
}
