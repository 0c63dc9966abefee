import { list, type Setting } from "./kinds.ts";

const MAX_ENTRIES = 32;

/** A comma-separated list whose entries must match `pattern`. */
function listOf(entries: string, pattern: RegExp, doc: string): Setting<string> {
  const setting = list("", doc, 1000);
  return {
    ...setting,
    article: "a",
    type: `list of up to ${MAX_ENTRIES} ${entries}`,
    accept(value) {
      const found = setting.accept(value);
      if (found === undefined || found === "") return found;
      const all = found.split(",").map((entry) => entry.trim());
      return all.length <= MAX_ENTRIES && all.every((entry) => pattern.test(entry)) ? all.join(",") : undefined;
    },
  };
}

/** The settings that select the Edge-LB pools of a node. */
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
} as const satisfies Readonly<Record<string, Setting>>;
