import type { MastersReport } from "../allocation/operations.ts";
import type { Appointment } from "../definition/kinds/leadership.ts";
import { supportsDefinition } from "../definition/support.ts";
import { liveMasters, type MastersMember, nodeName } from "./context.ts";
import { type AllocationConflict, isRouted } from "./records.ts";

export function buildReport(
  member: MastersMember,
  appointment: Appointment | undefined,
  conflicts: readonly AllocationConflict[],
): MastersReport {
  const masters = liveMasters(member);
  // An older release cannot read the appointment, so it never steps down.
  const replaced = appointment?.store === "file" ? masters.filter(({ body }) => !supportsDefinition(body)) : [];
  const view = member.view.snapshot();
  return {
    hasMaster: masters.length > replaced.length,
    ...(masters.length > 0 && masters.every(({ body }) => body.standby) && { areAllWaiting: true }),
    replacedMasters: replaced.map(({ body }) => body.name),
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
