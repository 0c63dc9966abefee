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

/** Lists what a hostname label loses in a release that needs a group label and a list of ACME names. */
export function listHostnameLosses({ config, release }: RollbackContext): RollbackEffect[] {
  if (config.l7 !== "on" || !isBefore(release, "0.5.0")) return [];
  const effects: RollbackEffect[] = [];
  if (config.l7_group_label === "optional")
    effects.push({ loss: "the routes of containers without HAPROXY_GROUP, except for Compose on a closed network" });
  if (config.l7_acme !== "" && parseAcmeNames(config.l7_acme_names).suffixes.includes(""))
    effects.push({ loss: "the certificates that only * in l7_acme_names selects; list their hostnames to keep them" });
  return effects;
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
