import type { RollbackContext, RollbackEffect } from "../../agent/rollback/effects.ts";
import { poolKind } from "../../cluster/definition/kinds/pool.ts";
import { isBefore } from "../../lib/releases.ts";
import { parseAcmeNames } from "../acme/names.ts";
import { balancerResources } from "./resources.ts";

export function listRollbackEffects(context: RollbackContext): RollbackEffect[] {
  return balancerResources(context).map(({ pool }) => ({
    loss: `the layer 7 load balancer of pool ${pool}: HAProxy stops`,
  }));
}

export function listAcmeLosses({ config, release }: RollbackContext): RollbackEffect[] {
  const selectsAll = config.l7_acme !== "" && parseAcmeNames(config.l7_acme_names).suffixes.includes("");
  if (!selectsAll || !isBefore(release, "0.5.0")) return [];
  return [{ loss: "the certificates that only * in l7_acme_names selects; list their hostnames to keep them" }];
}

/** Lists what layer 7 loses without the cluster definition. */
export function listDefinitionLosses({ config, definition }: RollbackContext): RollbackEffect[] {
  if (config.cluster_secret_file === "") return [];
  const effects: RollbackEffect[] = [];
  const placed = [...definition.list(poolKind)].flatMap(([name, { nodes }]) => (nodes === undefined ? [] : name));
  if (config.l7 === "on" && placed.length > 0) effects.push({ loss: `the placement of pools (${placed.join(", ")})` });
  if (config.l7_acme !== "")
    effects.push({ loss: "the exchange of certificate keys with nodes that run a later release" });
  return effects;
}
