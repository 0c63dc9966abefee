import type { NodeL7 } from "../facts/kinds/node.ts";
import type { L7Settings } from "./settings.ts";

/** Returns the `l7` field of this node's node fact. The field is absent if the node serves no pools. */
export function buildL7Field(config: L7Settings): { readonly l7?: NodeL7 } {
  return config.l7 === "on" ? { l7: readNodeL7(config) } : {};
}

export function readNodeL7(config: L7Settings): NodeL7 {
  const split = (text: string): string[] => (text === "" ? [] : text.split(","));
  return {
    roles: split(config.l7_pool_roles),
    attributes: Object.fromEntries(split(config.l7_pool_attributes).map((pair) => pair.split(":"))),
    templates: config.l7_templates === "on",
  };
}
