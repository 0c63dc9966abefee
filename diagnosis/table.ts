import type { DiagnosisRule } from "./row.ts";
import { AGENT_RULES } from "./rows/agent.ts";
import { CONTAINER_RULES } from "./rows/containers.ts";
import { FIREWALL_RULES } from "./rows/firewall.ts";
import { HOST_RULES } from "./rows/host.ts";
import { NODE_RULES } from "./rows/node.ts";
import { PATH_RULES } from "./rows/paths.ts";
import { SOURCE_RULES } from "./rows/sources.ts";
import { REMOTE_RULES } from "./rows/told.ts";

/** The diagnosis rules that apply to every node. Optional features add their own. */
export const CORE_RULES: readonly DiagnosisRule[] = [
  ...AGENT_RULES,
  ...HOST_RULES,
  ...NODE_RULES,
  ...FIREWALL_RULES,
  ...REMOTE_RULES,
  ...PATH_RULES,
  ...CONTAINER_RULES,
  ...SOURCE_RULES,
];

/** Finding kinds that prevent a node from participating in the cluster if their severity is `failing`. */
export const PARTICIPATION_KINDS: ReadonlySet<string> = new Set(
  [...AGENT_RULES, ...NODE_RULES].map(({ kind }) => kind),
);
