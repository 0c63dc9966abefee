import type { DiagnosisRule } from "../agent/health/rule.ts";
import type { Observations } from "./observations.ts";
import { AGENT_RULES } from "./rules/agent.ts";
import { CAPACITY_RULES } from "./rules/capacity.ts";
import { CONTAINER_RULES } from "./rules/containers.ts";
import { FIREWALL_RULES } from "./rules/firewall.ts";
import { HOST_RULES } from "./rules/host.ts";
import { MASTER_RULES } from "./rules/masters.ts";
import { NODE_RULES } from "./rules/node.ts";
import { PATH_RULES } from "./rules/paths.ts";
import { RECEPTION_RULES } from "./rules/reception.ts";
import { REMOTE_RULES } from "./rules/remote.ts";
import { SOURCE_RULES } from "./rules/sources.ts";

/** The diagnosis rules that apply to every node. Optional features add their own. */
export const CORE_RULES: readonly DiagnosisRule<Observations>[] = [
  ...AGENT_RULES,
  ...HOST_RULES,
  ...RECEPTION_RULES,
  ...CAPACITY_RULES,
  ...NODE_RULES,
  ...MASTER_RULES,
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
