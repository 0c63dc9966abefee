import type { Row } from "./row.ts";
import { AGENT_ROWS } from "./rows/agent.ts";
import { CONTAINER_ROWS } from "./rows/containers.ts";
import { FIREWALL_ROWS } from "./rows/firewall.ts";
import { HOST_ROWS } from "./rows/host.ts";
import { NODE_ROWS } from "./rows/node.ts";
import { PATH_ROWS } from "./rows/paths.ts";
import { SOURCE_ROWS } from "./rows/sources.ts";
import { TOLD_ROWS } from "./rows/told.ts";

/** The diagnosis rules that apply to every node. Optional features add their own. */
export const CORE_ROWS: readonly Row[] = [
  ...AGENT_ROWS,
  ...HOST_ROWS,
  ...NODE_ROWS,
  ...FIREWALL_ROWS,
  ...TOLD_ROWS,
  ...PATH_ROWS,
  ...CONTAINER_ROWS,
  ...SOURCE_ROWS,
];

/** Finding kinds that prevent a node from participating in the cluster if their severity is `failing`. */
export const TAKING_PART: ReadonlySet<string> = new Set([...AGENT_ROWS, ...NODE_ROWS].map(({ kind }) => kind));
