import { readTableOutline } from "../../../agent/cleanup/feature-tables.ts";
import type { RollbackContext, RollbackEffect } from "../../../agent/rollback/effects.ts";
import { DOCKER_PORTS } from "../../../firewall/docker-gateway.ts";

export function listRollbackEffects({ kernel }: RollbackContext): RollbackEffect[] {
  if (readTableOutline(kernel, DOCKER_PORTS.family, DOCKER_PORTS.name) === undefined) return [];
  const blocker =
    "the earlier release cannot serve the published ports of running Compose projects and closed networks; run `docker compose stop` in each project and stop other such containers, and start them after the rollback";
  return [{ blocker }];
}
