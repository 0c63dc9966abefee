import { formatList } from "../log.ts";

// The wording that all reports of refused traffic share.

const MAX_NAMES_SHOWN = 5;

/** Formats `policy NAME` or `policies NAME, NAME`. */
export function formatPolicyNames(names: readonly string[]): string {
  return `${names.length === 1 ? "policy" : "policies"} ${formatList(names, MAX_NAMES_SHOWN)}`;
}

/** Returns the command that lists the denials of the policies, in backticks. */
export function formatDenialsCommand([first, ...others]: readonly string[]): string {
  return `\`dcos-net policy denied${first === undefined || others.length > 0 ? "" : ` --policy ${first}`}\``;
}

export const NODE_PEER_HINT =
  'a load balancer connects from its node, so only an ingress rule with "from: nodes" admits it';
