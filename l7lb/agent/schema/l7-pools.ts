import { listOf } from "../../../agent/config/kinds.ts";

/** The settings for Edge-LB pools. */
export const L7_POOL_SETTINGS = {
  l7_pool_roles: listOf(
    "Mesos roles",
    /^(?:\*|[\w./-]+)$/,
    "Pool roles that this node serves, such as slave_public. If set, the node applies each pool's role, constraints and count. If empty, the node serves every pool.",
  ),
  l7_pool_attributes: listOf(
    "NAME:VALUE pairs",
    /^[\w./-]+:[\w./-]+$/,
    "Attributes of this node for pool constraints, such as zone:east.",
  ),
};
