import type { RollbackContext, RollbackEffect } from "../../agent/rollback/effects.ts";
import { balancerResources } from "./resources.ts";

export function listRollbackEffects(context: RollbackContext): RollbackEffect[] {
  return balancerResources(context).map(({ pool }) => ({
    loss: `the layer 7 load balancer of pool ${pool}: HAProxy stops`,
  }));
}
